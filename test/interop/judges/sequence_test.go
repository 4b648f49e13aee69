package judges_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/interop/judges"
)

const (
	clientCount      = 3
	movesPerSequence = 30
	// waitForTimers is a step that outlasts the delays and times to live in headerValues.
	waitForTimers = "wait 2500ms"
)

// generator writes one random sequence. It sees the responses to each move before it chooses the next one, so that it
// can acknowledge messages that have arrived. The same seed and responses give the same sequence.
//
// A sequence uses only a few rows and kinds of frames. They meet often, and a known difference ends few sequences.
type generator struct {
	*rand.Rand
	broker string
	// play runs some steps and returns their responses.
	play func(steps ...string) []response

	places      []place
	headers     []headerChoice
	persistence []string // The header of every SEND that has no other value from the table.
	moves       []func(*client)
	// allowsCompetition lets two consumers read from one queue at the same time. The later one has the ID rival<n>.
	allowsCompetition bool
	usesEscapes       bool
	ackMistake        string   // The mistake in some of the ACKs and NACKs, if any.
	replyTo           []string // The values of reply-to for some of the SENDs.
	exchange          exchange

	clients      [clientCount]client
	connCount    int
	hasTimers    bool // A message has had a delay or a time to live.
	frameCount   int
	replyAddress string // The placeholder for the reply-to header that arrived last.
}

// headerChoice is a row for a header that the frames of a sequence may have.
type headerChoice struct {
	compat.Rule
	fixedWords []string // If set, every frame to which the row applies has these headers.
}

// client is an application, which has at most one connection at a time.
type client struct {
	number        int
	conn, version string // conn is empty while the client is not connected.
	subscriptions []subscription
	unacked       []response
	abandoned     []response   // The messages that were unacknowledged when their subscription ended.
	lastAck       string       // The step of the last ACK or NACK.
	transaction   string       // The header that names the open transaction.
	durable       subscription // The durable subscription that the client has used last.
}

type subscription struct {
	id, destination, ackMode string
	place                    place
}

func newGenerator(broker string, seed int) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), broker: broker}
	rows := rowsOf(broker)
	g.useRow(rows[seed%len(rows)]) // Consecutive seeds cover all rows.
	for range g.IntN(3) {
		if row := pick(g, rows); row.Handling != compat.Refused {
			g.useRow(row)
		}
	}
	g.places = append(g.places, pick(g, commonPlaces[broker]))
	if g.oneIn(2) {
		g.persistence = []string{"persistent:true"}
	}
	g.allowsCompetition = g.oneIn(4)
	g.moves = []func(*client){g.send, g.send, g.send, g.send, g.subscribe, g.subscribe, g.ack, g.ack}
	for _, move := range []func(*client){g.nack, g.unsubscribe, g.disconnect, g.transact} {
		if g.oneIn(2) {
			g.moves = append(g.moves, move)
		}
	}
	if g.oneIn(3) {
		step := pick(g, carelessSteps)
		g.moves = append(g.moves, func(c *client) { g.sendCareless(c, step) })
	}
	g.chooseVariations()
	for i := range g.clients {
		g.clients[i].number = i
	}
	return g
}

// useRow adds a row of the compatibility table to the sequence, and a common place to which it applies.
func (g *generator) useRow(r row) {
	const createsQueue = compat.SendQueue | compat.SubscribeQueue
	scope := r.Scope
	switch {
	case r.isDestination:
		p := placeOf(r)
		g.places, scope = append(g.places, p), p.subscribeScope
	// RabbitMQ closes the connection unless all frames describe a queue in the same way.
	case compat.IsQueueArgument([]byte(r.Name)) && scope&createsQueue != 0:
		r.Scope |= createsQueue
		fallthrough
	case scope&compat.Subscribe != 0 && !g.oneIn(3):
		g.headers = append(g.headers, headerChoice{r.Rule, g.header(r.Rule)})
	default:
		g.headers = append(g.headers, headerChoice{Rule: r.Rule})
	}
	if places := filter(commonPlaces[g.broker], func(p place) bool { return (p.sendScope|p.subscribeScope)&scope != 0 }); len(places) > 0 {
		g.places = append(g.places, pick(g, places))
	}
}

// run plays the sequence. At the end, it reads what is left in the queues and durable subscriptions.
func (g *generator) run() {
	g.play("z connect", "z> SUBSCRIBE id:dead receipt:dead "+deadLetterSubscriptions[g.broker])
	for range movesPerSequence {
		c := &g.clients[min(g.IntN(clientCount), g.IntN(clientCount))]
		if c.conn == "" {
			g.connect(c)
		}
		if c.conn != "" {
			pick(g, g.moves)(c)
		}
	}
	for i := range g.clients {
		if c := &g.clients[i]; c.conn != "" {
			g.disconnect(c)
		}
	}
	for i := range g.clients {
		if c := &g.clients[i]; c.durable.id != "" {
			c.durable.ackMode = "auto"
			g.connect(c)
			g.attach(c, c.durable)
		}
	}
	g.headers = filter(g.headers, func(h headerChoice) bool { return h.Name != "selector" })
	var drained []string
	for _, p := range filter(g.places, place.isQueue) {
		for _, destination := range filter(p.subscribeTo, plainQueuePattern.MatchString) {
			if c := &g.clients[0]; !slices.Contains(drained, destination) {
				drained = append(drained, destination)
				g.connect(c)
				g.attach(c, subscription{fmt.Sprint("drain", len(drained)), destination, "auto", p})
			}
		}
	}
	g.play("wait 300ms")
}

// do plays steps, and updates the clients from the responses. It reports whether one of them was an ERROR.
func (g *generator) do(steps ...string) (isRefused bool) {
	for _, r := range g.play(steps...) {
		isRefused = isRefused || r.command == "ERROR"
		i := slices.IndexFunc(g.clients[:], func(c client) bool { return c.conn == r.conn })
		if i < 0 {
			continue
		}
		c := &g.clients[i]
		if r.command == "closed" {
			c.forgetConnection()
		}
		needsAck := func(s subscription) bool { return s.id == r.headers["subscription"] && s.ackMode != "auto" }
		if r.body != "" && slices.ContainsFunc(c.subscriptions, needsAck) {
			// A placeholder can name only the latest of the messages that have the same body.
			c.unacked = append(filter(c.unacked, func(m response) bool { return m.placeholder("") != r.placeholder("") }), r)
		}
		if r.headers["reply-to"] != "" {
			g.replyAddress = r.placeholder("reply-to")
		}
	}
	return isRefused
}

func (c *client) forgetSubscription(id string) {
	c.subscriptions = filter(c.subscriptions, func(s subscription) bool { return s.id != id })
	c.abandoned = append(c.abandoned, filter(c.unacked, func(m response) bool { return m.headers["subscription"] == id })...)
	c.unacked = filter(c.unacked, func(m response) bool { return m.headers["subscription"] != id })
}

func (c *client) forgetConnection() {
	*c = client{number: c.number, durable: c.durable, abandoned: append(c.abandoned, c.unacked...)}
}

// frame returns the step for a frame. It adds a receipt, and the sequence's headers for the situation. Of a repeated
// header, it keeps the first value.
func (g *generator) frame(c *client, situation compat.Scope, words ...string) string {
	for _, h := range filter(g.headers, func(h headerChoice) bool { return h.Scope&situation != 0 }) {
		if words = append(words, h.fixedWords...); h.fixedWords == nil && !g.oneIn(3) {
			words = append(words, g.header(h.Rule)...)
		}
	}
	if words[0] == "SEND" {
		words = append(words, g.persistence...)
	}
	g.frameCount++
	if situation != compat.Connect {
		words = append(words, "receipt:<n>")
	}
	step, names := c.conn+">", map[string]bool{}
	for _, word := range words {
		if name, _, _ := strings.Cut(word, ":"); !names[name] {
			step, names[name] = step+" "+conformance.QuoteWord(word), true
		}
	}
	return strings.ReplaceAll(step, "<n>", fmt.Sprint(g.frameCount))
}

// header returns a header for the row, followed by the headers without which it has no effect.
func (g *generator) header(r compat.Rule) []string {
	values := headerValues[r.Name]
	if values == nil || r.Values != nil {
		values = []string{r.Example}
	}
	if r.OffValue != "" && g.oneIn(5) {
		values = []string{r.OffValue}
	}
	return append([]string{r.Name + ":" + pick(g, values)}, companionHeaders[r.Name]...)
}

func (g *generator) connect(c *client) {
	if c.conn != "" || g.connCount == 'z'-'a' {
		return
	}
	versions := pick(g, [][]string{{"1.0"}, {"1.0"}, {"1.1"}, {"1.1"}, {"1.1", "1.0"}, {"1.2"}, {"1.2"}, {"1.0", "1.1", "1.2"}})
	c.conn, c.version = string(rune('a'+g.connCount)), slices.Max(versions)
	g.connCount++
	words := []string{"CONNECT", "login:guest", "passcode:guest"}
	if c.version != "1.0" || g.oneIn(2) {
		words = append(words, "accept-version:"+strings.Join(versions, ","))
	}
	if g.broker == judges.ActiveMQ {
		words = append(words, fmt.Sprint("client-id:${id}-", c.number))
	}
	g.do(g.frame(c, compat.Connect, words...))
}

func (g *generator) disconnect(c *client) {
	step := pick(g, []string{c.conn + " drop", g.frame(c, 0, "DISCONNECT")})
	c.forgetConnection()
	g.do(step)
}

func (g *generator) send(c *client) {
	p := pick(g, filter(g.places, func(p place) bool { return p.sendTo != nil }))
	destination, situation := pick(g, p.sendTo), p.sendScope
	if g.replyAddress != "" && g.oneIn(3) {
		destination, situation = g.replyAddress, 0
	}
	body := fmt.Sprint("m", g.frameCount+1)
	words := []string{"SEND", "destination:" + destination, "run:${id}", fmt.Sprint("a:", g.IntN(3))}
	if g.oneIn(2) {
		words = append(words, fmt.Sprint("content-length:", len(body)))
	}
	if g.usesEscapes && g.oneIn(2) {
		words = append(words, g.escapedHeader(c))
	}
	if g.replyTo != nil && g.oneIn(4) {
		words = append(words, "reply-to:"+pick(g, g.replyTo))
	}
	step := g.frame(c, situation, g.maybeInTransaction(c, words)...) + " | " + body
	if timerPattern.MatchString(step) {
		g.hasTimers = true
		g.do(step, waitForTimers)
	} else {
		g.do(step)
	}
}

func (g *generator) maybeInTransaction(c *client, words []string) []string {
	if c.transaction != "" && !g.oneIn(4) {
		return append(words, c.transaction)
	}
	return words
}

func (g *generator) transact(c *client) {
	if c.transaction == "" {
		c.transaction = fmt.Sprint("transaction:t", g.frameCount)
		g.do(g.frame(c, 0, "BEGIN", c.transaction))
		return
	}
	steps := []string{g.frame(c, 0, pick(g, []string{"COMMIT", "COMMIT", "ABORT"}), c.transaction)}
	if c.transaction = ""; g.hasTimers {
		steps = append(steps, waitForTimers)
	}
	g.do(steps...)
}

func (g *generator) subscribe(c *client) {
	p := pick(g, filter(g.places, func(p place) bool { return p.subscribeTo != nil }))
	s := subscription{fmt.Sprint("s", g.frameCount+1), pick(g, p.subscribeTo), pick(g, []string{"auto", "client", "client-individual"}), p}
	if p.subscribeScope == compat.SubscribeDurable {
		if s.id = fmt.Sprint("d", c.number); c.durable.id != "" && !g.oneIn(6) {
			s.destination, s.place = c.durable.destination, c.durable.place
		}
		if slices.ContainsFunc(c.subscriptions, func(other subscription) bool { return other.id == s.id }) {
			return
		}
		c.durable = s
	}
	for _, other := range g.clients {
		for _, rival := range filter(other.subscriptions, s.mayCompeteWith) {
			// When a connection closes, ActiveMQ passes the messages of one of its subscriptions to the next. With
			// ack:auto, they may be lost.
			if !g.allowsCompetition || other.number == c.number && (s.ackMode == "auto" || rival.ackMode == "auto") {
				return
			}
			s.id = fmt.Sprint("rival", g.frameCount+1)
		}
	}
	g.attach(c, s)
}

func (s subscription) mayCompeteWith(other subscription) bool {
	return s.place.isQueue() && other.place.isQueue() && (s.destination == other.destination ||
		!plainQueuePattern.MatchString(s.destination) || !plainQueuePattern.MatchString(other.destination))
}

// plainQueuePattern matches the usual name of a single queue.
var plainQueuePattern = regexp.MustCompile(`^/queue/[^*>,?]+$`)

func (g *generator) attach(c *client, s subscription) {
	if c.conn == "" {
		return
	}
	c.subscriptions = append(c.subscriptions, s)
	words := []string{"SUBSCRIBE", "id:" + s.id, "destination:" + s.destination, "ack:" + s.ackMode}
	if isRefused := g.do(g.frame(c, s.place.subscribeScope, append(words, s.place.headers...)...)); isRefused {
		c.forgetSubscription(s.id)
	}
}

func (g *generator) unsubscribe(c *client) {
	if len(c.subscriptions) == 0 {
		return
	}
	s := pick(g, c.subscriptions)
	words := []string{"UNSUBSCRIBE", "id:" + s.id}
	if g.oneIn(3) { // Delete a durable subscription.
		words = append(words, s.place.headers...)
	}
	if isRefused := g.do(g.frame(c, compat.Unsubscribe, words...)); !isRefused {
		c.forgetSubscription(s.id)
	}
}

func (g *generator) ack(c *client)  { g.settle(c, "ACK", 0) }
func (g *generator) nack(c *client) { g.settle(c, "NACK", compat.Nack) }

// settle sends an ACK or a NACK for one of the client's unacknowledged messages.
func (g *generator) settle(c *client, command string, situation compat.Scope) {
	if len(c.unacked) == 0 || command == "NACK" && c.version == "1.0" {
		return
	}
	i := g.IntN(len(c.unacked))
	m := c.unacked[i]
	if c.version == "1.0" && len(filter(c.unacked, func(other response) bool { return other.body == m.body })) > 1 {
		return // The frame could not say which subscription it means.
	}
	unackedBefore := c.unacked
	id := m.headers["subscription"]
	isCumulative := slices.ContainsFunc(c.subscriptions, func(s subscription) bool { return s.id == id && s.ackMode == "client" })
	earlier := filter(c.unacked[:i], func(other response) bool { return !isCumulative || other.headers["subscription"] != id })
	c.unacked = append(earlier, c.unacked[i+1:]...)
	if g.ackMistake == "" || g.ackMistake == lateAck || g.oneIn(3) {
		c.lastAck = g.frame(c, situation, g.maybeInTransaction(c, ackWords(c, command, m))...)
		g.do(c.lastAck)
	} else if !g.settleWrongly(c, command, m) && c.conn != "" {
		c.unacked = unackedBefore
	}
}

// ackWords returns the command, the ID of the message and, on STOMP 1.1, its subscription.
func ackWords(c *client, command string, m response) []string {
	return map[string][]string{
		"1.0": {command, "message-id:" + m.placeholder("message-id")},
		"1.1": {command, "message-id:" + m.placeholder("message-id"), "subscription:" + m.headers["subscription"]},
		"1.2": {command, "id:" + m.placeholder("ack")},
	}[c.version]
}

// sendCareless fills in the placeholders of one of carelessSteps, and plays it.
func (g *generator) sendCareless(c *client, step string) {
	if step == repeatedAck && c.lastAck != "" {
		g.do(strings.Replace(c.lastAck, "receipt:", "receipt:again", 1))
	} else if step != repeatedAck && len(c.subscriptions) > 0 {
		g.frameCount++
		s := pick(g, c.subscriptions)
		g.do(c.conn + strings.NewReplacer("<id>", s.id, "<destination>", s.destination, "<n>", fmt.Sprint(g.frameCount)).Replace(step))
	}
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func pick[T any](g *generator, choices []T) T { return choices[g.IntN(len(choices))] }

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}
