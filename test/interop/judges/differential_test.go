package judges_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

const defaultSequenceCount = 300

var (
	brokersToCompare = flag.String("compare", "", "comma-separated list of the brokers for TestDifferential")
	firstSeed        = flag.Int("seed", 0, "the seed of the first sequence of TestDifferential")
	sequenceCount    = flag.Int("sequences", defaultSequenceCount, "the number of sequences of TestDifferential for each broker")
)

// pace says how long a comparison waits for messages. No frame proves that a broker has nothing more to deliver.
type pace struct {
	name string
	// idleTimeout is how long both brokers must be silent after they have processed a step.
	idleTimeout time.Duration
	// catchUpTimeout is how long one broker may take for a response that the other has sent.
	catchUpTimeout time.Duration
}

var (
	fastPace = pace{"fast", 40 * time.Millisecond, 2 * time.Second}
	slowPace = pace{"slow", 500 * time.Millisecond, 10 * time.Second}
)

// runID returns the value of ${id} for a sequence.
func (p pace) runID(seed int) string { return fmt.Sprintf("seed%d-%s", seed, p.name) }

// TestDifferential sends random sequences of frames to natstomp and to the broker whose profile it runs with. It fails
// if the clients see a difference that is not in knownKinds.
func TestDifferential(t *testing.T) {
	if *brokersToCompare == "" {
		t.Skip("only with -compare")
	}
	for broker := range strings.SplitSeq(*brokersToCompare, ",") {
		t.Run(broker, func(t *testing.T) {
			pool := testserver.NewPool[stoppableServer](t)
			var servers [2]judges.Server
			for i, name := range []string{broker, judges.Natstomp} {
				var err error
				servers[i], err = pool.Get(name, func(dir string) (stoppableServer, error) {
					args := []string{"--profile", broker, "--limits-queues", "100000"}
					if broker == judges.RabbitMQ {
						return startWithDefinitions(name, dir, args...)
					}
					return startServer(name, dir, true, args...)
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			compareSequences(t, broker, servers)
		})
	}
}

func compareSequences(t *testing.T, broker string, servers [2]judges.Server) {
	var mu sync.Mutex // Guards the counts.
	sequencesByKind, completeCount, stepCount := map[string]int{}, 0, 0
	for _, k := range knownKinds[broker] {
		sequencesByKind[k.name] = 0
	}
	t.Cleanup(func() {
		t.Logf("compared %d steps; %d sequences ran to their end; sequences by kind of difference:", stepCount, completeCount)
		for _, name := range slices.Sorted(maps.Keys(sequencesByKind)) {
			t.Logf("%5d %s", sequencesByKind[name], name)
		}
	})
	for seed := *firstSeed; seed < *firstSeed+*sequenceCount; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			c := compareSequence(t, broker, servers, seed, fastPace)
			if first := c; len(first.unknown) > 0 {
				// If both brokers were late with a delivery, the next step may have overtaken it on one of them.
				if c = compareSequence(t, broker, servers, seed, slowPace); len(c.unknown) == 0 {
					t.Logf("a difference did not occur again at a slower pace:\n%s", first)
					c.kinds["(only at the fast pace)"] = true
				}
			}
			if len(c.unknown) > 0 {
				t.Errorf("unknown difference; run it again with -compare %s -seed %d -sequences 1\n%s", broker, seed, c)
			}
			mu.Lock()
			defer mu.Unlock()
			for name := range c.kinds {
				sequencesByKind[name]++
			}
			if stepCount += len(c.session.Steps); !c.hasDiverged {
				completeCount++
			}
		})
	}
}

// comparison plays one sequence on both brokers in lockstep. In its arrays, the other broker comes before natstomp.
type comparison struct {
	t       *testing.T
	pace    pace
	session *judges.ScriptedSession
	players [2]*judges.Player
	// firstIDs holds the first message-id with which each body has arrived.
	firstIDs [2]map[string]string

	kinds   map[string]bool // The names of the known kinds of difference that have occurred.
	unknown []difference
	// hasDiverged ends the comparison, because the states of the brokers may no longer be the same.
	hasDiverged bool
}

var sharedPlacesMu sync.Mutex

func compareSequence(t *testing.T, broker string, servers [2]judges.Server, seed int, p pace) *comparison {
	session, err := judges.Parse("", fmt.Sprintf("# The random sequence %d.\n\nusers\nprofile: %s\ncompare: %s\n\n", seed, broker,
		"message message-id content-length timestamp expires priority redelivered receipt transaction original-destination destination escapes"))
	if err != nil {
		t.Fatal(err)
	}
	g := newGenerator(broker, seed)
	if slices.ContainsFunc(g.places, place.isShared) {
		sharedPlacesMu.Lock()
		defer sharedPlacesMu.Unlock()
	}
	c := &comparison{t: t, pace: p, session: session, kinds: map[string]bool{}, firstIDs: [2]map[string]string{{}, {}}}
	for i, server := range servers {
		c.players[i] = judges.NewPlayer(session, server, p.runID(seed))
		defer c.players[i].Close()
	}
	g.play = c.play
	g.run()
	return c
}

// play runs steps on both brokers, compares their responses, and returns those of the other broker.
func (c *comparison) play(lines ...string) []response {
	if c.hasDiverged {
		return nil
	}
	for _, line := range lines {
		if err := c.session.AddLine(line); err != nil {
			c.t.Fatal(err)
		}
	}
	steps := c.session.Steps[len(c.session.Steps)-len(lines):]
	var got [2][]response
	// While a connection closes, it does not matter which messages it still receives, but only whether they come back.
	isRelevant := func(r response) bool {
		return r.command != "MESSAGE" || r.conn != steps[0].ConnName || !isDisconnect(steps[0])
	}
	onBoth := func(action func(*judges.Player) []string) {
		var wg sync.WaitGroup
		for i, p := range c.players {
			wg.Go(func() {
				got[i] = append(got[i], filter(c.parseResponses(action(p)), isRelevant)...)
				slices.SortStableFunc(got[i], func(a, b response) int { return cmp.Compare(a.source(), b.source()) })
			})
		}
		wg.Wait()
	}
	waitUntilIdle := func(p *judges.Player) []string {
		return p.Collect(func([]string) (bool, time.Duration) { return false, c.pace.idleTimeout })
	}
	for _, st := range steps {
		onBoth(func(p *judges.Player) []string { return append(c.runStep(p, st), waitUntilIdle(p)...) })
	}
	deadline := time.Now().Add(c.pace.catchUpTimeout)
	for time.Now().Before(deadline) && slices.ContainsFunc(findDifferences(got), difference.mayBeLate) {
		onBoth(waitUntilIdle)
	}
	recorded := steps[len(steps)-1].Responses
	for i, name := range []string{c.session.Profile, judges.Natstomp} {
		for _, r := range got[i] {
			recorded[name] = append(recorded[name], r.line)
			// Each broker has its own IDs, but a client can notice whether the ID of a message changes.
			if id, firstIDs := r.headers["message-id"], c.firstIDs[i]; id != "" {
				firstIDs[r.body] = cmp.Or(firstIDs[r.body], id)
				r.headers["message-id"] = map[bool]string{true: "first", false: "another"}[firstIDs[r.body] == id || r.body == ""]
			}
		}
	}
	for _, d := range findDifferences(got) {
		c.classify(d, steps[0])
	}
	return got[0]
}

func isDisconnect(st *judges.Step) bool {
	return st.Action == "drop" || slices.Contains(st.Args, "DISCONNECT")
}

// runStep runs a step, and returns the responses that arrive until the broker has processed it. To learn when that is,
// and whether the connection is still open, it sends a probe with a receipt after the step.
func (c *comparison) runStep(p *judges.Player, st *judges.Step) []string {
	err := p.Run(st)
	if err == nil && (st.Action == "wait" || st.Action == "drop") {
		return nil
	}
	if err == nil && !isDisconnect(st) {
		err = p.Run(&judges.Step{ConnName: st.ConnName, Action: ">", Args: []string{"SEND", "destination:/topic/probe", "receipt:probe"}})
	}
	if err != nil {
		c.t.Errorf("%s: %v", st, err)
	}
	probeReceipt := st.ConnName + "< RECEIPT receipt-id:probe"
	return filter(p.Collect(func(got []string) (bool, time.Duration) {
		return slices.Contains(got, probeReceipt) || slices.Contains(got, st.ConnName+" closed"), 30 * time.Second
	}), func(line string) bool { return line != probeReceipt })
}

// classify finds the kind of a difference in the responses to a step.
func (c *comparison) classify(d difference, st *judges.Step) {
	d.step = st.String()
	var replyAddresses []string // Placeholders and their values, except for generated addresses.
	var holder response         // The last earlier delivery of the message.
	for _, earlier := range c.session.Steps {
		line := earlier.String()
		d.history += line + "\n"
		if holder.conn != "" && earlier.ConnName == holder.conn {
			id := holder.headers["subscription"]
			d.sinceDelivery += strings.NewReplacer("@"+id+".", "@holder.", "id:"+id+" ", "id:holder ").Replace(line) + "\n"
		}
		hasOwnCopy := false // Of several copies, that of the same subscription counts.
		for _, r := range c.parseResponses(earlier.Responses[c.session.Profile]) {
			if r.body != "" && r.body == d.message.body && earlier != st && !hasOwnCopy {
				holder, hasOwnCopy = r, r.source() == d.message.source()
			}
			if address := r.headers["reply-to"]; strings.Contains(address, "/") {
				replyAddresses = append(replyAddresses, r.placeholder("reply-to"), address)
			}
		}
		if m := d.message; earlier.ConnName == m.conn && strings.Contains(line, "> SUBSCRIBE id:"+m.headers["subscription"]+" ") {
			d.subscribe = line
		}
		if earlier.Body != "" && earlier.Body == d.message.body {
			d.send = strings.NewReplacer(replyAddresses...).Replace(line)
		}
	}
	i := slices.IndexFunc(knownKinds[c.session.Profile], func(k kind) bool { return k.matches(d) })
	if i < 0 {
		c.unknown, c.hasDiverged = append(c.unknown, d), c.hasDiverged || !d.isInHeader()
		return
	}
	k := knownKinds[c.session.Profile][i]
	c.kinds[k.name], c.hasDiverged = true, c.hasDiverged || !d.isInHeader() && !k.isHarmless
}

// String returns the unknown differences, and the sequence in the format of a session file.
func (c *comparison) String() string {
	var text string
	for _, d := range c.unknown {
		text += fmt.Sprintf("symptom: %s\n\tstep: %s\n\tsubscribe: %s\n\tsend: %s\n", d.symptom, d.step, d.subscribe, d.send)
	}
	return text + c.session.String()
}

// response is a parsed response line. Its command is "closed" for the end of a connection.
type response struct {
	line, conn, command, body string
	headers                   map[string]string
}

func (c *comparison) parseResponses(lines []string) []response {
	var responses []response
	for _, line := range lines {
		words, body, _, err := conformance.SplitLine(line)
		if err != nil {
			c.t.Errorf("%s: %v", line, err)
			continue
		}
		r := response{line: line, conn: line[:1], command: words[1], body: body, headers: map[string]string{}}
		for _, word := range words[2:] {
			if name, value, _ := strings.Cut(word, ":"); r.headers[name] == "" {
				r.headers[name] = value
			}
		}
		responses = append(responses, r)
	}
	return responses
}

// source returns the connection and subscription. Brokers keep the order of responses only within one source.
func (r response) source() string { return r.conn + " " + r.headers["subscription"] }

// placeholder returns the text that stands for a header of this MESSAGE in a step.
func (r response) placeholder(header string) string {
	return fmt.Sprintf("${%s.%s@%s.%s}", r.conn, r.body, r.headers["subscription"], header)
}

// difference is one thing that the clients of the two brokers see differently.
type difference struct {
	// symptom is one of the following. An arrow points from the other broker to natstomp.
	//   - "RECEIPT -> ERROR closed (text)": the responses other than MESSAGE, and the text of an ERROR.
	//   - "missing" or "extra": only the other broker, or only natstomp, has delivered the message.
	//   - "other consumer": both brokers have delivered the message, but to different subscriptions.
	//   - "order": a subscription has received the same messages in another order.
	//   - "header name: value -> none": a header of the message differs.
	symptom string
	message response
	// These are lines of the sequence: the step that has shown the difference, the SUBSCRIBE and SEND of the message,
	// and all steps so far.
	step, subscribe, send, history string
	// sinceDelivery has the steps of a connection after it has received the message. The ID of the receiving
	// subscription is replaced by "holder".
	sinceDelivery string
}

func (d difference) isInHeader() bool { return strings.HasPrefix(d.symptom, "header ") }

// mayBeLate reports whether the difference can go away when more responses arrive.
func (d difference) mayBeLate() bool { return !d.isInHeader() && d.symptom != "order" }

// findDifferences compares the responses of the two brokers, which are sorted by source. It returns only the most
// basic differences, because they cause others.
func findDifferences(got [2][]response) []difference {
	var outcomes [2][]string
	countsByBody := [2]map[string]int{{}, {}}
	var errorTexts [2]string
	var messages [2][]response
	for i, responses := range got {
		for _, r := range responses {
			if r.command == "MESSAGE" {
				messages[i] = append(messages[i], r)
				countsByBody[i][r.body]++
			} else {
				outcomes[i] = append(outcomes[i], r.command)
			}
			if r.command == "ERROR" {
				errorTexts[i] = " (" + r.headers["message"] + ")"
			}
		}
		if errorTexts[i] != "" { // RabbitMQ can send several ERRORs, and a RECEIPT too.
			outcomes[i] = append([]string{"ERROR"}, filter(outcomes[i], func(command string) bool { return command == "closed" })...)
		}
		slices.Sort(outcomes[i])
	}
	if !slices.Equal(outcomes[0], outcomes[1]) {
		describe := func(i int) string { return cmp.Or(strings.Join(outcomes[i], " "), "none") + errorTexts[i] }
		return []difference{{symptom: describe(0) + " -> " + describe(1)}}
	}
	var unmatched, others []difference
	for _, m := range messages[0] {
		i := slices.IndexFunc(messages[1], func(n response) bool { return n.source() == m.source() && n.body == m.body })
		if i < 0 {
			unmatched = append(unmatched, difference{symptom: "missing", message: m})
			continue
		}
		// A subscription to several queues has an order only within each of them.
		destination := m.headers["destination"]
		if slices.ContainsFunc(messages[1][:i], func(n response) bool {
			return n.headers["destination"] == destination || !strings.HasPrefix(destination, "/queue/")
		}) {
			others = append(others, difference{symptom: "order", message: m})
		}
		others = append(others, compareHeaders(m, messages[1][i])...)
		messages[1] = slices.Delete(messages[1], i, i+1)
	}
	for _, m := range messages[1] {
		unmatched = append(unmatched, difference{symptom: "extra", message: m})
	}
	if len(unmatched) == 0 {
		return others
	}
	for i, d := range unmatched {
		if countsByBody[0][d.message.body] == countsByBody[1][d.message.body] {
			unmatched[i].symptom = "other consumer"
		}
	}
	return unmatched
}

func compareHeaders(want, got response) []difference {
	both := maps.Clone(want.headers)
	maps.Copy(both, got.headers)
	var differences []difference
	for _, name := range slices.Sorted(maps.Keys(both)) {
		var values [2]string
		for i, m := range []response{want, got} {
			value, isPresent := m.headers[name]
			if values[i] = value; !isPresent {
				values[i] = "none"
			} else if name == "ack" {
				values[i] = "*"
			}
		}
		if values[0] != values[1] {
			differences = append(differences, difference{symptom: fmt.Sprintf("header %s: %s -> %s", name, values[0], values[1]), message: want})
		}
	}
	return differences
}
