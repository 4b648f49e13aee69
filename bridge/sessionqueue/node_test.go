package sessionqueue

import (
	"bytes"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// testNode is a Node on an embedded NATS server. It has no background tasks: the test runs the sweeps, and decides
// which copies arrive.
type testNode struct {
	*Node
	t *testing.T
}

func newTestNode(t *testing.T, nodeConfig Config) testNode {
	t.Helper()
	return newTestNodeWithDurability(t, nodeConfig, config.DurabilityMemory)
}

func newTestNodeWithDurability(t *testing.T, nodeConfig Config, durability string) testNode {
	t.Helper()
	t.Parallel()
	b, log := brokertest.Start(t, durability), slog.New(slog.DiscardHandler)
	streams := stream.New(stream.Config{Broker: b, Logger: log, AuditLogger: log, PublishTimeout: poll.Timeout, OnDataLoss: func(string) {}})
	t.Cleanup(streams.Stop)
	nodeConfig.IsEnabled = true
	nodeConfig.Broker, nodeConfig.Streams, nodeConfig.Locker, nodeConfig.Logger = b, streams, cluster.NewLocker(b, streams, log), log
	n := testNode{New(nodeConfig), t}
	n.copies = make(chan *nats.Msg, maxWaitingCopies)
	if _, err := n.Stream(); err != nil {
		t.Fatal(err)
	}
	return n
}

var testLimits = Config{MaxLength: 100, MaxBytes: 1 << 20}

func routeOf(name string) router.Route {
	return router.Route{Pattern: router.Queues, Channel: name, Subject: router.SessionSubjectPrefix + name, IsSessionQueue: true}
}

func (n testNode) store(name string, bodies ...string) {
	n.t.Helper()
	for _, body := range bodies {
		if _, err := n.cfg.Broker.JS.Publish(n.t.Context(), routeOf(name).Subject, []byte(body)); err != nil {
			n.t.Fatal(err)
		}
	}
}

func (n testNode) mustSweep() {
	n.t.Helper()
	if err := n.sweep(); err != nil {
		n.t.Fatal(err)
	}
}

func (n testNode) expectLength(name string, want int) {
	n.t.Helper()
	if got, err := n.length(n.t.Context(), routeOf(name)); got != want || err != nil {
		n.t.Fatalf("queue %s has %d messages (error %v), want %d", name, got, err, want)
	}
}

// ack acks the deliveries, and waits until they have been removed.
func (n testNode) ack(deliveries ...stream.Delivery) {
	n.t.Helper()
	result := make(chan error, 1)
	done := stream.CallAfterNResults(len(deliveries), func(err error) { result <- err })
	for _, d := range deliveries {
		n.Ack(d, done)
	}
	if err := <-result; err != nil {
		n.t.Fatal(err)
	}
}

// passTime makes it appear that d has passed, during which the node was in contact with NATS.
func (n testNode) passTime(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.inContactSince, n.lastContactAt = n.inContactSince.Add(-d), time.Now()
	for _, q := range n.queues {
		q.lastUsedAt = q.lastUsedAt.Add(-d)
	}
}

// receiver accepts and records all messages.
type receiver struct {
	stream.Receiver
	t *testing.T

	mu         sync.Mutex
	bodies     []string
	deliveries []stream.Delivery
}

func (n testNode) subscribe(name string) (*receiver, *Subscription) {
	n.t.Helper()
	r := &receiver{t: n.t}
	options := message.DeliveryOptions{Version: frame.V12, Destination: "/queue/" + name}
	s, err := n.Subscribe(routeOf(name), rand.Text(), options, stream.AckTimeoutPolicy{CheckInterval: time.Hour}, r)
	if err != nil {
		n.t.Fatal(err)
	}
	return r, s
}

func (r *receiver) Credit(int) (messages, size int) { return 1_000, 1 << 20 }

func (r *receiver) DeliverQueue(frameTail []byte, d stream.Delivery) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, body, _ := bytes.Cut(frameTail, []byte("\n\n"))
	r.bodies, r.deliveries = append(r.bodies, string(body[:d.Size])), append(r.deliveries, d)
	return true
}

// expect waits until the receiver has received exactly the given bodies, and returns their deliveries.
func (r *receiver) expect(bodies ...string) (deliveries []stream.Delivery) {
	r.t.Helper()
	poll.Equal(r.t, "the delivered messages", func() (got, want any) {
		r.mu.Lock()
		defer r.mu.Unlock()
		deliveries = slices.Clone(r.deliveries)
		return slices.Clone(r.bodies), bodies
	})
	return deliveries
}

func numbers(count int) (bodies []string) {
	for i := range count {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}

func TestLostCopiesAreReadFromTheStream(t *testing.T) {
	n := newTestNode(t, testLimits)
	r, _ := n.subscribe("a")
	n.store("a", "1", "2", "3")
	n.handleCopy(<-n.copies)
	late := <-n.copies
	n.handleCopy(<-n.copies) // The third copy reveals the gap.
	r.expect("1", "2", "3")
	n.handleCopy(late)

	n.store("a", "4")
	<-n.copies
	n.mustSweep() // No later copy reveals this one.
	r.expect("1", "2", "3", "4")
}

func TestPurgeOfAckedMessagesKeepsUnackedOnes(t *testing.T) {
	n := newTestNode(t, testLimits)
	bodies := numbers(2*minPurgeCount + 2)
	n.store("other", "x")
	n.store("a", bodies...)
	r, s := n.subscribe("a")
	deliveries := r.expect(bodies...)
	n.store("a", "undelivered")

	// Keep the removal task from running until all acks have arrived.
	n.mu.Lock()
	n.runUnlocked(&s.queue.removal, func() {
		for _, d := range slices.Delete(slices.Clone(deliveries), minPurgeCount, minPurgeCount+1) {
			n.Ack(d, nil)
		}
	})
	n.mu.Unlock()
	n.awaitRemoval(t.Context(), s.queue)
	n.expectLength("a", 2)
	n.expectLength("other", 1)

	s.Stop(func() []stream.Delivery { return deliveries[minPurgeCount : minPurgeCount+1] })
	r, _ = n.subscribe("a")
	r.expect(bodies[minPurgeCount], "undelivered")
}

func TestOnlyAbandonedQueuesAreEmptied(t *testing.T) {
	n := newTestNode(t, testLimits)
	for _, name := range []string{"abandoned", "subscribed", "elsewhere", "left"} {
		n.store(name, "1")
	}
	n.subscribe("subscribed")
	_, s := n.subscribe("left")
	n.mustSweep()
	n.expectLength("abandoned", 1)

	n.passTime(abandonDelay)
	n.handleUsageNotice(&nats.Msg{Data: []byte("unknown elsewhere")})
	s.Stop(func() []stream.Delivery { return nil })
	n.mustSweep()
	n.expectLength("abandoned", 0)
	for _, name := range []string{"subscribed", "elsewhere", "left"} {
		n.expectLength(name, 1)
	}

	// After an outage, the other nodes get time to send their notices again.
	n.passTime(2 * abandonDelay)
	n.lastContactAt = time.Now().Add(-2 * maxContactGap)
	n.mustSweep()
	n.expectLength("elsewhere", 1)

	// The subscribers cannot return while the node refuses clients, and get the full time afterwards.
	for _, isReady := range []bool{false, true} {
		n.cfg.IsReady = func() bool { return isReady }
		n.mu.Lock()
		n.inContactSince = n.inContactSince.Add(-abandonDelay)
		n.mu.Unlock()
		n.mustSweep()
		n.expectLength("elsewhere", 1)
	}

	n.passTime(abandonDelay)
	n.mustSweep()
	n.mustSweep() // This one forgets the emptied queues.
	n.expectLength("subscribed", 1)
	if got := n.Stats(); got.Abandoned != 3 || len(n.queues) != 1 {
		t.Errorf("%d messages were abandoned and %d queues are known, want 3 and 1", got.Abandoned, len(n.queues))
	}
}

func TestAckFromDeletedStreamRemovesNothing(t *testing.T) {
	n := newTestNode(t, testLimits)
	n.store("a", "old")
	r, _ := n.subscribe("a")
	old := r.expect("old")
	if err := n.cfg.Broker.JS.DeleteStream(t.Context(), StreamName); err != nil {
		t.Fatal(err)
	}
	if _, err := n.cfg.Broker.JS.CreateStream(t.Context(), n.streamConfig()); err != nil { // As another node would.
		t.Fatal(err)
	}
	n.store("other", "has the old message's sequence")
	n.mustSweep()
	n.ack(old...)
	n.expectLength("other", 1)
	n.store("a", "new")
	n.handleCopy(<-n.copies)
	r.expect("old", "new")
}

// TestClockDifferencesDoNotResetQueues uses the times of a stream whose leaders have different clocks.
func TestClockDifferencesDoNotResetQueues(t *testing.T) {
	n, now := &Node{}, time.Now()
	n.recordCreationTime(now)
	n.recordCopy(1, now.Add(-time.Second))
	n.recordCopy(2, now.Add(-2*time.Second))
	n.recordCreationTime(now)
	n.recordCreationTime(time.Time{}) // The stream was not found.
	if n.epoch != 0 {
		t.Fatalf("the epoch is %d, want 0", n.epoch)
	}
	n.recordCopy(1, now.Add(time.Minute))
	n.recordCreationTime(now.Add(time.Minute))
	if n.epoch != 1 {
		t.Errorf("after the stream was recreated once, the epoch is %d", n.epoch)
	}
}

func TestDroppedMessagesDoNotStayRequeued(t *testing.T) {
	n := newTestNode(t, Config{MaxLength: 2, DropsOldest: true, MaxBytes: 1 << 20})
	r, s := n.subscribe("a")
	bodies := numbers(10)
	for i, body := range bodies {
		n.store("a", body)
		n.handleCopy(<-n.copies)
		n.Requeue(r.expect(bodies[:i+1]...)[i:], func(stream.Delivery) time.Duration { return time.Hour })
	}
	n.mustSweep()
	r.expect(append(bodies, "8", "9")...)
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(s.queue.unacked) != 2 || len(s.queue.requeued) != 0 {
		t.Errorf("%d messages are unacked and %d requeued, want 2 and 0", len(s.queue.unacked), len(s.queue.requeued))
	}
}

func TestNumberOfNamesIsLimited(t *testing.T) {
	n := newTestNode(t, Config{MaxLength: 100, MaxBytes: 2 * bytesPerName})
	expect := func(name string, want error) {
		t.Helper()
		n.mustSweep()
		if err := n.CheckName(routeOf(name).Subject); !errors.Is(err, want) {
			t.Fatalf("queue %s: got %v, want %v", name, err, want)
		}
	}
	n.subscribe("subscribed")
	n.store("a", "")
	expect("b", nil)
	n.store("b", "")
	expect("c", ErrFull)
	expect("a", nil)
	expect("subscribed", nil)
}

// TestAckOfDroppedMessage depends on the text with which a file store refuses to delete a missing message.
func TestAckOfDroppedMessage(t *testing.T) {
	n := newTestNodeWithDurability(t, Config{MaxLength: 1, DropsOldest: true, MaxBytes: 1 << 20}, config.DurabilityOS)
	r, _ := n.subscribe("a")
	n.store("a", "1")
	n.handleCopy(<-n.copies)
	dropped := r.expect("1")
	n.store("a", "2")
	n.ack(dropped...)
	n.expectLength("a", 1)
}
