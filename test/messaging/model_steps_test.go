package messaging_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// maxPriority is the highest message priority of the queues that have priorities.
const maxPriority = 3

// selector is the text of a selector, with a function that has the same meaning.
type selector struct {
	text    string
	matches func(*message) bool
}

var noSelector = selector{"", func(*message) bool { return true }}

// selectors overlap in many ways. None of them matches a message that has neither a color nor a size.
var selectors = []selector{
	{"color = 'red'", func(m *message) bool { return m.color == "red" }},
	{"color = 'green'", func(m *message) bool { return m.color == "green" }},
	{"'blue' = color", func(m *message) bool { return m.color == "blue" }},
	{"size = 2", func(m *message) bool { return m.size == 2 }},
	{"color = 'red' AND size > 1", func(m *message) bool { return m.color == "red" && m.size > 1 }},
	{"color = 'blue' OR size = 0", func(m *message) bool { return m.color == "blue" || m.size == 0 }},
	{"color IN ('red', 'green')", func(m *message) bool { return m.color == "red" || m.color == "green" }},
	{"color <> 'red'", func(m *message) bool { return m.color != "red" && m.color != "" }},
	{"color LIKE '%e_'", func(m *message) bool { return m.color == "red" || m.color == "green" }},
	{"size BETWEEN 1 AND 3", func(m *message) bool { return m.size >= 1 && m.size <= 3 }},
	{"size IS NOT NULL", func(m *message) bool { return m.size >= 0 }},
}

var colors = []string{"red", "green", "blue"}

func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func (r *run) chance(percent int) bool { return r.rand.IntN(100) < percent }

// takeStep lets a random client do something, and checks the resulting deliveries.
func (r *run) takeStep() {
	c := pick(r.rand, r.clients...)
	switch roll := r.rand.IntN(100); {
	case r.hasFailingConsumers && r.failAtRandom(c):
	case c.transaction != nil && roll < 30:
		r.endTransaction(c, pick(r.rand, "COMMIT", "COMMIT", "ABORT"))
	case c.transaction == nil && roll < 7:
		r.confirm(c, rig.Frame("BEGIN", "transaction", "t"))
		c.transaction = &transaction{}
	case c.consumer == nil && roll >= 85:
		r.subscribeAtRandom(c)
	case c.consumer != nil && roll >= 93:
		r.leaveAtRandom(c)
	case len(c.ackable()) > 0 && !r.isDisplacedOwner(c.consumer) && r.chance(65):
		r.acknowledgeAtRandom(c)
	case r.hasRoomInQueue():
		r.sendAtRandom(c)
	}
	r.finishStep()
}

// hasRoomInQueue keeps the queue shorter than the dispatcher's read-ahead. It also limits the messages that consumers
// may want. If they filled the window, they would block all other messages.
func (r *run) hasRoomInQueue() bool {
	selectableCount := 0
	for _, m := range r.queue.waiting {
		if m.color != "" {
			selectableCount++
		}
	}
	for _, c := range r.clients {
		if c.consumer != nil {
			selectableCount += len(c.consumer.unacked)
		}
		if c.transaction != nil {
			selectableCount += len(c.transaction.effects)
		}
	}
	return len(r.queue.waiting) < 200 && selectableCount < min(60, r.queue.window-maxBurst)
}

// newMessage returns a random message and its SEND frame. There are three kinds of groups:
//
//   - The messages of a "uniform" group have the same headers, and only these groups are closed. They are always
//     delivered in order, so the model can tell which owner came first, although it reads several connections.
//   - The messages of a "mixed" group match different selectors.
//   - The messages of a "ranked" group also differ in their priority.
func (r *run) newMessage(mayBeUniform bool) (*message, stompclient.Frame) {
	m := &message{body: "m" + strconv.Itoa(len(r.messages)+1), color: pick(r.rand, colors...), size: r.rand.IntN(5)}
	r.messages[m.body] = m
	priority := pick(r.rand, "", "high", "0", "1", "2", "3", "9")
	switch n, roll := r.rand.IntN(3), r.rand.IntN(100); {
	case r.chance(r.unmatchedPercent):
		m.color, m.size = "", -1
	case roll < 40 || r.staysPlain():
	case roll < 70 && mayBeUniform:
		m.group, m.color, m.size, priority = "uniform"+strconv.Itoa(n), colors[n], n, strconv.Itoa(n)
		m.closesGroup = !r.setsAside && !r.hasFailingConsumers && r.chance(25)
	case roll < 90:
		m.group, priority = "mixed"+strconv.Itoa(n), strconv.Itoa(n+1)
	default:
		m.group = "ranked"
	}
	if r.kind.hasPriorities {
		value, _ := strconv.Atoi(priority) // A missing or invalid priority counts as 0.
		m.minPriority, m.maxPriority = min(value, maxPriority), min(value, maxPriority)
		if m.group == "ranked" {
			m.minPriority, m.maxPriority = 0, maxPriority
		}
	}
	names := pick(r.rand, [2]string{"JMSXGroupID", "JMSXGroupSeq"}, [2]string{"_AMQ_GROUP_ID", "_AMQ_GROUP_SEQUENCE"})
	f := rig.Send(r.destination(), m.body)
	addHeader(&f, m.color != "", "color", m.color)
	addHeader(&f, m.size >= 0, "size", strconv.Itoa(m.size))
	addHeader(&f, priority != "", "priority", priority)
	addHeader(&f, m.group != "", names[0], m.group)
	addHeader(&f, m.closesGroup, names[1], "-1")
	return m, f
}

func addHeader(f *stompclient.Frame, condition bool, name, value string) {
	if condition {
		f.Headers = append(f.Headers, stompclient.Header{Name: name, Value: value})
	}
}

func (r *run) sendAtRandom(c *client) {
	m, f := r.newMessage(true)
	r.perform(c, "SEND", f, func() { r.queue.store(m) })
}

// perform sends a SEND, ACK or NACK. It applies the effect to the model at once, or at COMMIT if c is in a transaction.
func (r *run) perform(c *client, event string, f stompclient.Frame, effect func()) {
	if c.transaction != nil {
		addHeader(&f, true, "transaction", "t")
		r.confirm(c, f)
		c.transaction.effects = append(c.transaction.effects, effect, func() { r.count("committed " + f.Command) })
		return
	}
	if f.Command == "ACK" && r.chance(50) {
		r.send(c, f)
	} else {
		r.confirm(c, f)
	}
	effect()
	r.count(event)
}

func (r *run) endTransaction(c *client, command string) {
	r.confirm(c, rig.Frame(command, "transaction", "t"))
	if command == "COMMIT" {
		for _, effect := range c.transaction.effects {
			effect()
		}
	} else if len(c.transaction.effects) > 0 {
		r.count("ABORT")
	}
	c.transaction = nil
}

// ackable returns the unacked messages that the open transaction, if any, has not acked or nacked.
func (c *client) ackable() []*message {
	if c.consumer == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.consumer.unacked), func(m *message) bool {
		return c.transaction != nil && slices.Contains(c.transaction.acknowledged, m)
	})
}

func (r *run) acknowledgeAtRandom(c *client) {
	consumer, ackable := c.consumer, c.ackable()
	i := r.rand.IntN(len(ackable))
	messages := ackable[i : i+1]
	if consumer.ackMode == "client" {
		messages = ackable[:i+1]
	}
	kind := pick(r.rand, ack, ack, ack, ack, ack, ack, ack, nack, nack, nack, nack, nackDelayed, reject)
	// After a NACK with a delay or in a transaction, the order of a group is not certain. See newMessage.
	if (kind == nackDelayed || kind == nack && c.transaction != nil) &&
		slices.ContainsFunc(messages, func(m *message) bool { return strings.HasPrefix(m.group, "uniform") }) {
		kind = ack
	}
	command, _, _ := strings.Cut(kind, " ")
	f := rig.Frame(command, "id", c.ackIDs[ackable[i]])
	addHeader(&f, kind == nack, "x-delay", "0")
	addHeader(&f, kind == nackDelayed, "x-delay", strconv.Itoa(1+r.rand.IntN(5)))
	addHeader(&f, kind == reject, "requeue", "false")
	if c.transaction != nil {
		c.transaction.acknowledged = append(c.transaction.acknowledged, messages...)
	}
	r.perform(c, kind, f, func() { r.queue.acknowledge(consumer, kind, messages) })
}

func (r *run) subscribeAtRandom(c *client) {
	exclusiveCount := 0
	for _, other := range r.queue.consumers {
		if other.isExclusive {
			exclusiveCount++
		}
	}
	s := &consumer{
		selector: noSelector, prefetch: pick(r.rand, 1, 1, 2, 3, 5, 10),
		ackMode: pick(r.rand, "auto", "client", "client", "client-individual", "client-individual", "client-individual"),
	}
	if !r.staysPlain() {
		if r.setsAside || r.chance(80) {
			s.selector = pick(r.rand, selectors...)
		}
		s.priority = pick(r.rand, 0, 0, 0, -1, 1, 1000)
		s.isExclusive = r.kind.isExclusive || r.chance(r.kind.exclusivePercent)
	}
	// With three exclusive consumers, the server would be free to choose the successor of the active one.
	if s.isExclusive && exclusiveCount == 2 {
		return
	}
	if active := r.queue.active; s.isExclusive && (active == nil || s.priority > active.priority) {
		r.removeIdleOwners()
	}
	r.subscribe(c, s)
}

// removeIdleOwners prepares for a new active exclusive consumer. That consumer takes over a group when the owner holds
// none of the group's messages, but the dispatcher learns of ACKs only every few seconds. To keep the owners certain,
// each owner must either hold a message from each of its groups and stop acking (see isDisplacedOwner), or leave.
func (r *run) removeIdleOwners() {
	for {
		i := slices.IndexFunc(r.clients, func(c *client) bool {
			return c.consumer != nil && slices.ContainsFunc(r.queue.ownedGroups(c.consumer), func(group string) bool {
				return !slices.ContainsFunc(c.ackable(), func(m *message) bool { return m.group == group })
			})
		})
		if i < 0 {
			return
		}
		r.leave(r.clients[i], unsubscribe, nil)
		r.finishStep()
	}
}

// isDisplacedOwner reports whether c owns a group while another consumer is the active exclusive one.
func (r *run) isDisplacedOwner(c *consumer) bool {
	return r.queue.active != nil && r.queue.active != c && len(r.queue.ownedGroups(c)) > 0
}

func (r *run) subscribe(c *client, s *consumer) {
	s.name, s.node = c.name, c.node
	c.consumer, c.ackIDs = s, map[*message]string{}
	f := rig.Subscribe("s", r.destination(), "ack", s.ackMode, "prefetch-count", strconv.Itoa(s.prefetch))
	addHeader(&f, s.selector.text != "", "selector", s.selector.text)
	addHeader(&f, s.priority != 0, pick(r.rand, "x-priority", "activemq.priority"), strconv.Itoa(s.priority))
	addHeader(&f, s.isExclusive && !r.kind.isExclusive, pick(r.rand, "activemq.exclusive", "x-single-active-consumer"), "true")
	addHeader(&f, r.kind.sendsMaxPriority, "x-max-priority", strconv.Itoa(maxPriority))
	r.confirm(c, f)
	r.queue.subscribe(s)
}

// The ways to end a subscription.
const (
	unsubscribe = "UNSUBSCRIBE"
	disconnect  = "DISCONNECT"
	dropSocket  = "dropped socket"
)

// maxBurst is the highest number of messages that are sent while a consumer leaves.
const maxBurst = 6

// leaveAtRandom ends the subscription of c. Sometimes it sends messages just before, and does not wait for their
// delivery, so that they are in flight when the consumer leaves.
func (r *run) leaveAtRandom(c *client) {
	way := pick(r.rand, unsubscribe, disconnect, dropSocket)
	var inFlight []*message
	// With ack:auto, a dropped socket loses the messages in flight. If the consumer holds no message, the model
	// cannot tell whether one of them counts towards queues.max_returns.
	mayDrop := c.consumer.ackMode != "auto" && (!r.hasFailingConsumers || len(c.consumer.unacked) > 0)
	if r.chance(40) && r.hasRoomInQueue() && (way != dropSocket || mayDrop) {
		for i := r.rand.IntN(maxBurst); i >= 0; i-- {
			m, f := r.newMessage(false) // The order of these messages and the requeued ones is not certain.
			if i > 0 {
				r.send(c, f)
			} else {
				r.confirm(c, f)
			}
			r.queue.store(m)
			inFlight = append(inFlight, m)
		}
		r.queue.expectInFlight(inFlight)
		r.queue.markSetAside()
		r.count("leaving with messages in flight")
	}
	r.leave(c, way, inFlight)
}

func (r *run) leave(c *client, way string, inFlight []*message) {
	switch way {
	case unsubscribe:
		if c.transaction != nil {
			r.endTransaction(c, "ABORT") // Its COMMIT would fail if it has an ACK.
		}
		r.confirm(c, rig.Frame("UNSUBSCRIBE", "id", "s"))
	case disconnect:
		r.confirm(c, rig.Frame("DISCONNECT"))
		r.closeConn(c)
	case dropSocket:
		r.confirm(c, rig.Frame("BEGIN", "transaction", "last")) // The reset must not discard an earlier ACK.
		r.closeConn(c)
	}
	if _, err := r.acceptArrived(c); err != nil {
		r.fatalf("%v", err)
	}
	if len(c.consumer.unacked) > 0 {
		r.count(way + " with unacked messages")
		if way == dropSocket {
			r.queue.countLostConnection(c.consumer)
		}
	}
	r.queue.leave(c.consumer, inFlight)
	c.consumer = nil
}
