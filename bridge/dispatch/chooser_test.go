package dispatch

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// testChooser drives a chooser as the dispatcher does, without NATS.
type testChooser struct {
	*chooser
	t               *testing.T
	evaluationCount int
}

func newTestChooser(t *testing.T) *testChooser {
	c := &testChooser{chooser: newChooser(), t: t}
	c.now = time.Unix(1_000, 0)
	return c
}

// newTestEntry returns a message with headers such as "color=red group=1 priority=2 last=1".
func newTestEntry(sequence uint64, headers string) *entry {
	m := &nats.Msg{Reply: fmt.Sprint("ack.", sequence), Header: nats.Header{}}
	for header := range strings.FieldsSeq(headers) {
		name, value, _ := strings.Cut(header, "=")
		m.Header.Set(name, value)
	}
	groupID, _ := strconv.ParseUint(m.Header.Get("group"), 10, 64)
	priority, _ := strconv.ParseUint(m.Header.Get("priority"), 10, 8)
	e := &entry{sequence: sequence, size: 100_000, groupID: groupID, priority: uint8(priority), closesGroup: m.Header.Get("last") != ""}
	e.content.Store(&content{m, message.NewHeaders(nil, m, message.Metadata{})})
	return e
}

// send adds one message for each list of headers, with consecutive sequences.
func (c *testChooser) send(firstSequence uint64, headerLists ...string) {
	for i, headers := range headerLists {
		c.add(newTestEntry(firstSequence+uint64(i), headers))
	}
}

func (c *testChooser) subscribe(id string, credit int, o Options, held ...uint64) {
	f, err := newFilter(&o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.join(id, &consumer{inbox: id, user: o.User, priority: o.Priority, isExclusive: o.IsExclusive, byteLimit: math.MaxUint64}, f, held)
	c.grant(id, credit)
}

func (c *testChooser) settleAndLeave(id string) {
	c.setHeld(c.consumers[id], c.consumers[id].sentCount, nil)
	c.leave(id)
}

func (c *testChooser) grant(id string, credit int) {
	k := c.consumers[id]
	k.countLimit = k.sentCount + uint64(credit)
	c.schedule(k)
}

func (c *testChooser) evaluate() {
	for f, entries := c.takeUnchecked(); f != nil; f, entries = c.takeUnchecked() {
		c.evaluationCount += len(entries)
		c.setMatches(f, slices.DeleteFunc(slices.Clone(entries), func(e *entry) bool { return e.isRemoved() || !f.match(e.content.Load()) }))
	}
}

// deliveries returns all deliveries that are possible now, in the form "a1 b2".
func (c *testChooser) deliveries() string {
	var deliveries []string
	for k, e, _ := c.next(); k != nil; k, e, _ = c.next() {
		deliveries = append(deliveries, fmt.Sprint(k.inbox, e.sequence))
	}
	return strings.Join(deliveries, " ")
}

func (c *testChooser) expect(want string) {
	c.t.Helper()
	c.evaluate()
	if got := c.deliveries(); got != want {
		c.t.Fatalf("delivered %q, want %q", got, want)
	}
}

func TestConsumersTakeTurnsAcrossSelectors(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 9, Options{})
	c.subscribe("b", 9, Options{Selector: "color = 'red'"})
	c.subscribe("c", 1, Options{})
	c.send(1, "color=red", "color=red", "color=red", "color=red", "color=blue", "color=blue", "color=red")
	c.expect("a1 b2 c3 a4 b7 a5 a6")
}

func TestUnwantedMessagesStay(t *testing.T) {
	c := newTestChooser(t)
	c.send(1, "n=1 group=1", "n=2 group=1", "n=3", "n=4")
	c.subscribe("a", 1, Options{Selector: "n = 2 OR n = 4"})
	c.expect("a2")
	if unwanted := c.entries(true); len(unwanted) != 2 || unwanted[0].sequence != 1 || unwanted[1].sequence != 3 {
		t.Fatalf("unwanted messages are %v, want 1 and 3", unwanted)
	}
	c.subscribe("b", 9, Options{})
	c.expect("b3 b4") // Message 1 waits until the owner of its group leaves.
	c.settleAndLeave("a")
	c.expect("b1")
}

func TestEqualitySelectorsAreLookedUp(t *testing.T) {
	c := newTestChooser(t)
	for i := range 1_000 {
		c.subscribe(fmt.Sprint(i, ":"), 9, Options{Selector: fmt.Sprintf([]string{"id = '%d'", "%d = id AND n > 0"}[i%2], i)})
	}
	c.send(1, "id=500", "id=7.0 n=1", "id=500.0", "other=1")
	if c.expect("7:2 500:1"); c.evaluationCount != 3 {
		t.Errorf("evaluated %d selectors, want 3", c.evaluationCount)
	}
}

// takeSlow starts the evaluation of a selector that does not finish at once.
func (c *testChooser) takeSlow() (*filter, []*entry) {
	f, entries := c.takeUnchecked()
	c.markSlow(f)
	return f, entries
}

func TestSlowSelectorDelaysOnlyItsConsumers(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 9, Options{Selector: "n > 0"})
	c.send(2, "n=1", "n=1")
	f, entries := c.takeSlow()
	c.send(1, "n=1")
	c.subscribe("b", 1, Options{Selector: ""})
	c.setMatches(f, entries)
	if got := c.deliveries(); got != "b1" { // Consumer a must not get message 2 before message 1 is evaluated.
		t.Fatalf("delivered %q", got)
	}
	c.expect("a2 a3")
}

func TestSlowSelectorKeepsItsConsumerPriority(t *testing.T) {
	for user, want := range map[string][2]string{"same": {"", "high1 low2"}, "other": {"low1 low2", ""}} {
		c := newTestChooser(t)
		c.subscribe("high", 9, Options{Selector: "n > 0", Priority: 1, User: "same"})
		c.subscribe("low", 9, Options{User: user})
		c.send(1, "n=1", "n=0")
		f, entries := c.takeSlow()
		c.expect(want[0])
		c.setMatches(f, entries[:1])
		c.expect(want[1])
	}
}

// TestSlowSelectorKeepsItsTurn ends the evaluations of two selectors in either order.
func TestSlowSelectorKeepsItsTurn(t *testing.T) {
	for firstToEnd, want := range [][2]string{{"a1", "b2 c3"}, {"", "a1 b2 c3"}} {
		c := newTestChooser(t)
		c.subscribe("a", 9, Options{Selector: "n > 0"})
		c.subscribe("b", 9, Options{Selector: "n < 2"})
		c.subscribe("c", 9, Options{})
		c.expect("")
		c.send(1, "n=1", "n=1", "n=1")
		a, entries := c.takeSlow()
		b, _ := c.takeSlow()
		c.expect("")
		filters := [2]*filter{a, b}
		c.setMatches(filters[firstToEnd], entries)
		c.expect(want[0])
		c.setMatches(filters[1-firstToEnd], entries)
		c.expect(want[1])
	}
}

func TestWaitingConsumerDoesNotDelayOtherUsers(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("slow", 9, Options{Selector: "n > 0", Priority: 1, User: "eve"})
	c.subscribe("eve", 9, Options{User: "eve"})
	c.subscribe("ann", 9, Options{User: "ann"})
	c.expect("")
	c.send(1, "n=0")
	c.takeSlow()
	c.expect("ann1")
}

func TestWaitingConsumerResumesAfterSlowConsumerLeaves(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("slow", 9, Options{Selector: "n > 0"})
	c.subscribe("a", 9, Options{})
	c.send(1, "n=1")
	f, _ := c.takeSlow()
	c.expect("")
	c.leave("slow")
	c.setMatches(f, nil)
	c.expect("a1")
}

func TestGroupWaitsForMessagesOfLostConsumer(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 2, Options{})
	c.send(1, "group=1", "group=1", "group=1", "group=2")
	c.expect("a1 a2")
	c.subscribe("b", 9, Options{})
	c.leave("a")
	c.expect("b4")
	c.send(2, "group=1")
	if c.expect(""); !slices.Equal(c.blockers(9), []uint64{1}) {
		t.Fatalf("blockers are %v, want message 1", c.blockers(9))
	}
	c.forgetMissing(func(r *record) bool { return r.sequence == 1 })
	c.expect("b2 b3")
}

func TestNewDispatcherRestoresOwners(t *testing.T) {
	for _, o := range []Options{{}, {IsExclusive: true}} {
		c := newTestChooser(t)
		c.subscribe("b", 9, o)
		c.send(2, "group=1")
		c.markStored(1, 1, c.now)
		c.expect("")
		c.subscribe("a", 9, o, 1)
		c.expect("a2")
	}
}

func TestMissingMessageExpires(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 9, Options{})
	c.send(2, "group=1")
	c.markStored(1, 1, c.now)
	c.prune(c.now.Add(time.Minute), time.Minute, math.MaxInt)
	c.expect("")
	c.prune(c.now.Add(time.Minute+1), time.Minute, math.MaxInt)
	c.expect("a2")
}

func TestRequeuedMessageComesFirst(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 2, Options{})
	c.send(1, "", "", "", "")
	c.expect("a1 a2")
	c.markRequeued(1, "ack.1")
	c.markRequeued(2, "an earlier delivery")
	c.grant("a", 2)
	c.expect("")
	c.send(1, "")
	c.expect("a1 a3")

	// If the nack is lost, the queue does not wait for the ack wait.
	c.markRequeued(3, "ack.3")
	c.grant("a", 1)
	c.expect("")
	c.prune(c.now.Add(requeueTimeout+1), time.Minute, math.MaxInt)
	c.expect("a4")
}

func TestConsumerKeepsItsPriorityWhileItWaitsForRequeuedMessage(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 2, Options{})
	c.send(1, "n=1", "n=2")
	c.expect("a1 a2")
	c.markRequeued(1, "ack.1")
	c.markRequeued(2, "ack.2")
	c.subscribe("high", 9, Options{Priority: 1})
	c.subscribe("low", 9, Options{Selector: "n = 1"})
	c.send(3, "n=3 priority=1") // This is the best message for high, but it has to wait for message 2.
	c.send(1, "n=1")
	c.expect("")
	c.send(2, "n=2")
	c.expect("high3 high1 high2")
	c.grant("high", 0)
	c.send(4, "n=1")
	c.expect("low4")
}

func TestSetAsideMessageHoldsUpOnlyNewSelectors(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 1, Options{Selector: "n = 1"})
	c.send(1, "n=2 group=1")
	c.evict(c.waiting[1], true)
	c.send(2, "n=1 group=1", "n=2 group=1")
	c.expect("a2")
	c.settleAndLeave("a")
	c.subscribe("b", 9, Options{})
	c.expect("")
	c.send(1, "n=2 group=1")
	c.expect("b1 b3")
}

func TestExclusiveQueueKeepsOrderAfterLostConsumer(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 1, Options{IsExclusive: true})
	c.send(1, "", "")
	c.expect("a1")
	c.leave("a")
	c.prune(c.now.Add(time.Minute), time.Minute, math.MaxInt)
	c.subscribe("b", 9, Options{IsExclusive: true})
	c.expect("")
	c.send(1, "")
	c.expect("b1 b2")
}

func TestIdleGroupsAreBounded(t *testing.T) {
	const groupCount = maxIdleGroups + 100
	c := newTestChooser(t)
	c.subscribe("a", math.MaxInt32, Options{})
	for i := uint64(1); i <= groupCount; i++ {
		c.send(i, fmt.Sprint("group=", i))
	}
	c.deliveries()
	c.setHeld(c.consumers["a"], groupCount, []uint64{1})
	c.prune(c.now, time.Minute, math.MaxInt)
	if len(c.groups) != maxIdleGroups+1 || c.groups[1] == nil || c.groups[2] != nil || c.groups[groupCount] == nil {
		t.Errorf("kept %d groups, want the busy one and the %d newest", len(c.groups), maxIdleGroups)
	}
}

// referenceModel makes the same choices as a chooser, by searching all consumers and messages each time.
type referenceModel struct {
	contents  map[uint64]*content // by sequence
	waiting   []*entry
	ranks     map[*entry]int
	consumers []*modelConsumer // in the order of their turns
	owners    map[uint64]*modelConsumer
	active    *modelConsumer
}

type modelConsumer struct {
	Options
	id     string
	credit int
	held   []*entry
}

func (m *referenceModel) add(e *entry) {
	m.ranks[e], m.contents[e.sequence] = -int(e.priority), e.content.Load()
	if i := slices.IndexFunc(m.waiting, func(other *entry) bool { return e.groupID != 0 && other.groupID == e.groupID }); i >= 0 {
		m.ranks[e] = m.ranks[m.waiting[i]]
	}
	i, _ := slices.BinarySearchFunc(m.waiting, e, func(a, b *entry) int { return cmp.Or(m.ranks[a]-m.ranks[b], cmp.Compare(a.sequence, b.sequence)) })
	m.waiting = slices.Insert(m.waiting, i, e)
}

func (m *referenceModel) byPriority() []*modelConsumer {
	return slices.SortedStableFunc(slices.Values(m.consumers), func(a, b *modelConsumer) int { return b.Priority - a.Priority })
}

// elect chooses the exclusive consumer, which takes over every group of which no message is held.
func (m *referenceModel) elect() {
	for _, k := range m.byPriority() {
		if k.IsExclusive && (m.active == nil || k.Priority > m.active.Priority) {
			m.active = k
		}
	}
	for groupID, owner := range m.owners {
		isHeld := slices.ContainsFunc(m.consumers, func(k *modelConsumer) bool {
			return slices.ContainsFunc(k.held, func(e *entry) bool { return e.groupID == groupID })
		})
		if m.active != nil && owner != m.active && !isHeld {
			delete(m.owners, groupID)
		}
	}
}

func (m *referenceModel) next() string {
	for _, k := range m.byPriority() {
		if k.credit == 0 || cmp.Or(m.active, k) != k {
			continue
		}
		f, _ := newFilter(&k.Options)
		i := slices.IndexFunc(m.waiting, func(e *entry) bool {
			return (e.groupID == 0 || cmp.Or(m.owners[e.groupID], k) == k) && (f.match == nil || f.match(m.contents[e.sequence]))
		})
		if i < 0 {
			continue
		}
		e := m.waiting[i]
		if m.owners[e.groupID] = k; e.closesGroup {
			delete(m.owners, e.groupID)
		}
		m.waiting, k.credit, k.held = slices.Delete(m.waiting, i, i+1), k.credit-1, append(k.held, e)
		m.consumers = append(slices.DeleteFunc(m.consumers, func(other *modelConsumer) bool { return other == k }), k)
		return fmt.Sprint(k.id, e.sequence)
	}
	return ""
}

// leave removes k, and requeues its messages in both the model and the chooser.
func (m *referenceModel) leave(c *testChooser, k *modelConsumer) {
	m.consumers = slices.DeleteFunc(m.consumers, func(other *modelConsumer) bool { return other == k })
	for groupID, owner := range m.owners {
		if owner == k {
			delete(m.owners, groupID)
		}
	}
	if m.active == k {
		m.active = nil
	}
	for _, e := range k.held {
		c.markRequeued(e.sequence, m.contents[e.sequence].Reply)
	}
	c.settleAndLeave(k.id)
	for _, e := range k.held {
		again := &entry{sequence: e.sequence, size: e.size, groupID: e.groupID, priority: e.priority, closesGroup: e.closesGroup}
		again.content.Store(m.contents[e.sequence])
		m.add(again)
		c.add(again)
	}
}

func TestChooserAgreesWithReferenceModel(t *testing.T) {
	selectors := []string{"", "", "n = 0", "n = 1", "n = '2'", "n > 0", "n < 2", "n = 1 AND priority = 1"}
	for seed := range uint64(20) {
		random, c := rand.New(rand.NewPCG(seed, 0)), newTestChooser(t)
		m := &referenceModel{contents: map[uint64]*content{}, ranks: map[*entry]int{}, owners: map[uint64]*modelConsumer{}}
		for step := range uint64(1_000) {
			var k *modelConsumer
			if len(m.consumers) > 0 {
				k = m.consumers[random.IntN(len(m.consumers))]
			}
			switch action := random.IntN(20); {
			case k == nil || action == 0 && len(m.consumers) < 6:
				k = &modelConsumer{id: fmt.Sprint(step, ":"), Options: Options{
					Selector: selectors[random.IntN(len(selectors))], Priority: random.IntN(4) / 3, IsExclusive: random.IntN(8) == 0,
				}}
				m.consumers = append(m.consumers, k)
				c.subscribe(k.id, 0, k.Options)
			case action == 1 && random.IntN(2) == 0:
				m.leave(c, k)
			case action < 5:
				k.held = nil
				c.setHeld(c.consumers[k.id], math.MaxUint64, nil)
				c.prune(c.now, time.Minute, math.MaxInt)
			case action < 12:
				k.credit = random.IntN(5)
				c.grant(k.id, k.credit)
			default:
				last := strings.Repeat(" last=1", random.IntN(8)/7)
				e := newTestEntry(step+1, fmt.Sprintf("n=%d group=%d priority=%d%s", random.IntN(4), max(random.IntN(8)-3, 0), random.IntN(3), last))
				m.add(e)
				c.add(e)
			}
			var want []string
			m.elect()
			for delivery := m.next(); delivery != ""; delivery = m.next() {
				want = append(want, delivery)
			}
			c.evaluate()
			if got := c.deliveries(); got != strings.Join(want, " ") {
				t.Fatalf("seed %d, step %d: delivered %q, want %q", seed, step, got, want)
			}
		}
		for _, k := range slices.Clone(m.consumers) {
			m.leave(c, k)
		}
		for _, e := range c.entries(false) {
			c.remove(e)
		}
		if c.prune(c.now, time.Minute, math.MaxInt); c.size() != 0 || len(c.index)+len(c.filters)+len(c.ready)+c.missingCount != 0 {
			t.Fatalf("seed %d: an empty chooser has %d bytes and state %+v", seed, c.size(), c.chooser)
		}
	}
}
