package bridge_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// fakeReader is a stream.OrderedReceiver that records its deliveries.
type fakeReader struct {
	receivedFrames chan string
	lossErrors     chan error

	mu            sync.Mutex
	messageCredit int // number of further messages that it accepts
	isClosed      bool
}

func newFakeReader(credit int) *fakeReader {
	return &fakeReader{receivedFrames: make(chan string, 100_000), lossErrors: make(chan error, 1), messageCredit: credit}
}

func (r *fakeReader) Credit(requestedMessageCount int) (maxMessages, maxBytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.messageCredit - requestedMessageCount, 1 << 20
}

func (r *fakeReader) DeliverStored(frameTail []byte, _ bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return false
	}
	r.messageCredit--
	r.receivedFrames <- string(frameTail)
	return true
}

func (r *fakeReader) NotifyFailure(err error) { r.lossErrors <- err }

func (r *fakeReader) addCredit(messages int) {
	r.mu.Lock()
	r.messageCredit += messages
	r.mu.Unlock()
}

func (r *fakeReader) nextMessage(t *testing.T) (headerText, body string) {
	t.Helper()
	select {
	case frameTail := <-r.receivedFrames:
		headerText, body, _ = strings.Cut(frameTail, "\n\n")
		return headerText, strings.TrimSuffix(body, "\x00\n")
	case <-time.After(poll.Timeout):
		t.Fatal("no message")
		return "", ""
	}
}

// expectBodies checks the bodies of the next messages.
func (r *fakeReader) expectBodies(t *testing.T, bodies ...string) {
	t.Helper()
	for i, want := range bodies {
		if _, got := r.nextMessage(t); got != want {
			t.Fatalf("message %d: got %q, want %q", i, got, want)
		}
	}
}

func (r *fakeReader) expectNoMore(t *testing.T) {
	t.Helper()
	if n := len(r.receivedFrames); n > 0 {
		t.Fatalf("got %d unexpected messages, the first is %q", n, <-r.receivedFrames)
	}
}

func (node *testNode) replay(destination string, startPosition stream.StartPosition, r stream.OrderedReceiver) *stream.OrderedReader {
	node.t.Helper()
	return node.replayUntil(destination, startPosition, stream.StopCondition{}, r)
}

func (node *testNode) replayUntil(destination string, startPosition stream.StartPosition, endPosition stream.StopCondition, r stream.OrderedReceiver) *stream.OrderedReader {
	node.t.Helper()
	route := node.route(destination, router.Subscribe)
	deliveryOpts := message.DeliveryOptions{Version: frame.V12}
	if !route.Wildcard {
		deliveryOpts.Destination = destination
	}
	sub, err := node.StoredTopics.Replay(storedtopic.ReplayRequest{
		Route: route, Start: startPosition, End: endPosition, DeliveryOptions: deliveryOpts, Receiver: r,
	})
	if err != nil {
		node.t.Fatal(err)
	}
	node.t.Cleanup(func() { sub.Stop(nil) })
	return sub
}

// mustSend sends the bodies in order and waits for the PubAck of each.
func (node *testNode) mustSend(destination string, bodies ...string) {
	node.t.Helper()
	for _, b := range bodies {
		if err := node.send(destination, b); err != nil {
			node.t.Fatal(err)
		}
	}
}

// numberedBodies returns the decimal numbers from first up to, but not including, end.
func numberedBodies(first, end int) []string {
	var bodies []string
	for i := first; i < end; i++ {
		bodies = append(bodies, fmt.Sprint(i))
	}
	return bodies
}

// storeConsumerNames returns the names of the consumers of the STORE stream.
func (node *testNode) storeConsumerNames() []string {
	node.t.Helper()
	st, err := node.js.Stream(node.t.Context(), "STORE")
	if err != nil {
		node.t.Fatal(err)
	}
	var names []string
	lister := st.ConsumerNames(node.t.Context())
	for name := range lister.Name() {
		names = append(names, name)
	}
	if lister.Err() != nil {
		node.t.Fatal(lister.Err())
	}
	return names
}

// deleteOrderedConsumers deletes the consumers of replays through the native client. Each replay must have no credit
// left, or have its pull open already. A pull that arrives during the deletion gets no response, and the replay then
// stalls until it misses three heartbeats.
func (node *testNode) deleteOrderedConsumers() {
	node.t.Helper()
	for _, name := range node.storeConsumerNames() {
		if strings.HasPrefix(name, "d_") {
			continue
		}
		if err := node.js.DeleteConsumer(node.t.Context(), "STORE", name); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
			node.t.Fatal(err)
		}
	}
}

// waitForPullOnStoreStream waits until the only consumer of the STORE stream has an open pull.
func (node *testNode) waitForPullOnStoreStream() {
	node.t.Helper()
	poll.True(node.t, "the pull", func() bool {
		names := node.storeConsumerNames()
		if len(names) != 1 {
			return false // The consumer of an earlier subscription is still being deleted.
		}
		c, err := node.js.Consumer(node.t.Context(), "STORE", names[0])
		return err == nil && c.CachedInfo().NumWaiting == 1
	})
}

func TestStoreSettings(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, func(cfg *bridge.Config) {
		cfg.Store.MaxAge, cfg.Store.MaxBytes = 30*time.Second, 1<<20
	})
	node.mustSend("/topic-store/a/b", "x")
	st, err := node.js.Stream(t.Context(), "STORE")
	if err != nil {
		t.Fatal(err)
	}
	c := st.CachedInfo().Config
	if c.Retention != jetstream.LimitsPolicy || c.Discard != jetstream.DiscardOld || c.MaxAge != 30*time.Second || c.MaxBytes != 1<<20 ||
		!slices.Equal(c.Subjects, []string{"stomp.store.>", "_natstomp.once.STORE.>"}) || c.Duplicates != 30*time.Second {
		t.Errorf("got %+v", c)
	}
}

func TestStoreDropsOldest(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, func(cfg *bridge.Config) { cfg.Store.MaxBytes = 8 << 10 })
	for i := range 50 {
		node.mustSend("/topic-store/a", fmt.Sprint(i, strings.Repeat(" x", 200)))
	}
	reader := newFakeReader(100)
	node.replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	_, firstBody := reader.nextMessage(t)
	if strings.HasPrefix(firstBody, "0 ") {
		t.Error("the oldest message was not dropped")
	}
	lastBody := firstBody
	poll.True(t, "the newest message", func() bool {
		if len(reader.receivedFrames) > 0 {
			_, lastBody = reader.nextMessage(t)
		}
		return strings.HasPrefix(lastBody, "49 ")
	})
}

// TestStoreSettingsAreUpdatedAtStartup checks that a restart applies new settings to the stream and preserves its
// messages.
func TestStoreSettingsAreUpdatedAtStartup(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	newNodeOnServer(t, srv, nil).mustSend("/topic-store/a", "x")
	node := newNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.Store.MaxAge = time.Hour })
	st, err := node.js.Stream(t.Context(), "STORE")
	if err != nil {
		t.Fatal(err)
	}
	if c := st.CachedInfo(); c.Config.MaxAge != time.Hour || c.State.Msgs != 1 {
		t.Errorf("got max age %v and %d messages, want 1h and 1", c.Config.MaxAge, c.State.Msgs)
	}
}

func TestForeignStoreIsNotModified(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	node := newNodeOnServer(t, srv, nil)
	if _, err := node.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "STORE", Subjects: []string{"goods.>"}}); err != nil {
		t.Fatal(err)
	}
	if err := node.send("/topic-store/a", "x"); !errors.Is(err, storedtopic.ErrForeignStore) {
		t.Errorf("got %v, want %v", err, storedtopic.ErrForeignStore)
	}
	newNodeOnServer(t, srv, nil).mustSend("/queue/fine", "x") // The foreign stream does not prevent a start.
	st, err := node.js.Stream(t.Context(), "STORE")
	if err != nil || !slices.Equal(st.CachedInfo().Config.Subjects, []string{"goods.>"}) {
		t.Errorf("the stream was changed: %+v, %v", st.CachedInfo().Config, err)
	}
}

func TestReplayContinuesAfterConsumerLoss(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.mustSend("/topic-store/a", numberedBodies(0, 300)...)
	reader := newFakeReader(100)
	sub := node.replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.expectBodies(t, numberedBodies(0, 100)...)
	node.deleteOrderedConsumers()
	for i := 100; i < 300; i += 50 {
		reader.addCredit(50)
		sub.Wake()
		reader.expectBodies(t, numberedBodies(i, i+50)...)
		node.deleteOrderedConsumers()
	}
	node.mustSend("/topic-store/a", "300")
	reader.addCredit(1)
	sub.Wake()
	reader.expectBodies(t, "300")
	reader.expectNoMore(t)
}

func TestStoppingReplayDeletesConsumer(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.mustSend("/topic-store/a", numberedBodies(0, 10)...)
	reader := newFakeReader(10)
	sub := node.replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.expectBodies(t, numberedBodies(0, 10)...)
	if got := len(node.storeConsumerNames()); got != 1 {
		t.Fatalf("consumers: got %d, want 1", got)
	}
	sub.Stop(nil)
	poll.True(t, "the consumer is deleted", func() bool { return len(node.storeConsumerNames()) == 0 })
}

// TestReplayFromNewMissesNoMessage checks that a replay of new messages receives a message that another connection
// publishes right after the SUBSCRIBE. This must also hold if the replay's JetStream consumer is deleted before the
// message is published.
func TestReplayFromNewMissesNoMessage(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.mustSend("/topic-store/a", "old")
	for i := range 50 {
		reader := newFakeReader(10)
		sub := node.replay("/topic-store/a", stream.StartPosition{}, reader)
		if i%2 == 1 {
			node.waitForPullOnStoreStream()
			node.deleteOrderedConsumers()
		}
		if _, err := node.js.Publish(t.Context(), "stomp.store.a", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
		reader.expectBodies(t, fmt.Sprint(i))
		sub.Stop(nil)
		reader.expectNoMore(t)
	}
}

func TestLastPerChannelAfterConsumerLoss(t *testing.T) {
	t.Parallel()
	const channelCount = 40
	node := newTestNode(t, nil)
	for round := range 3 {
		for c := range channelCount {
			node.mustSend(fmt.Sprintf("/topic-store/c/%d", c), fmt.Sprintf("%d-%d", c, round))
		}
	}
	for tensBeforeLoss := range 4 {
		reader := newFakeReader(10 * tensBeforeLoss)
		sub := node.replay("/topic-store/c/*", stream.StartPosition{Kind: stream.StartLastPerChannel}, reader)
		bodySuffixesByChannel := map[string]string{}
		receiveMessages := func(n int) {
			for range n {
				_, body := reader.nextMessage(t)
				channel, bodySuffix, _ := strings.Cut(body, "-")
				bodySuffixesByChannel[channel] += " " + bodySuffix
			}
		}
		receiveMessages(10 * tensBeforeLoss)
		// Send new messages to the first and the last channel. At this point the replay has not yet delivered the last
		// channel's older message.
		for _, suffix := range []string{"a", "b"} {
			node.mustSend("/topic-store/c/0", "0-"+suffix)
			node.mustSend("/topic-store/c/39", "39-"+suffix)
		}
		node.deleteOrderedConsumers()
		reader.addCredit(1_000)
		sub.Wake()
		for !strings.HasSuffix(bodySuffixesByChannel["39"], "b") || len(bodySuffixesByChannel) < channelCount {
			receiveMessages(1)
		}
		for c := range channelCount {
			got := bodySuffixesByChannel[fmt.Sprint(c)]
			want := " 2"
			if c == 0 || c == 39 {
				want = " a b"
				// Compare only the newest messages. The channel's older message may or may not have been delivered
				// before the JetStream consumer was deleted.
				got = got[max(0, len(got)-len(want)):]
			}
			if got != want {
				t.Errorf("lost after %d: channel %d: got%s, want%s", 10*tensBeforeLoss, c, got, want)
			}
		}
		sub.Stop(nil)
		reader.expectNoMore(t)
		node.mustSend("/topic-store/c/0", "0-2")
		node.mustSend("/topic-store/c/39", "39-2")
	}
}

// TestDeletedStoreIsRecreated checks that a replay continues on the new stream after a native client deletes the old
// one.
func TestDeletedStoreIsRecreated(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, nil)
	node.mustSend("/topic-store/a", "w", "x")
	reader := newFakeReader(10)
	sub := node.replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.expectBodies(t, "w", "x")
	node.waitForPullOnStoreStream()
	if err := node.js.DeleteStream(t.Context(), "STORE"); err != nil {
		t.Fatal(err)
	}
	node.mustSend("/topic-store/a", "y")
	reader.expectBodies(t, "y")
	sub.Stop(nil)
	poll.Equal(t, "lost streams", func() (got, want any) { return node.Stats().LostStreams, uint64(1) })
}

// TestStoreRecreatedDuringOutage checks that a replay continues at the first message of a stream that was recreated
// during an outage.
func TestStoreRecreatedDuringOutage(t *testing.T) {
	t.Parallel()
	srv := startExternalNATS(t)
	node := newExternalNode(t, srv, nil)
	node.mustSend("/topic-store/a", "v", "w")
	reader := newFakeReader(10)
	node.replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.expectBodies(t, "v", "w")
	node.proxy.Disconnect()
	if err := node.js.DeleteStream(t.Context(), "STORE"); err != nil {
		t.Fatal(err)
	}
	newExternalNode(t, srv, nil).mustSend("/topic-store/a", "x", "y", "z")
	node.proxy.Restore()
	reader.expectBodies(t, "x", "y", "z")
}

// TestReplayWaitsForCredit checks that no message is delivered without credit, and that none is lost while waiting.
func TestReplayWaitsForCredit(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.mustSend("/topic-store/a", numberedBodies(0, 20)...)
	reader := newFakeReader(5)
	sub := node.replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.expectBodies(t, numberedBodies(0, 5)...)
	poll.True(t, "the consumer has no open pull", func() bool {
		names := node.storeConsumerNames()
		c, err := node.js.Consumer(t.Context(), "STORE", names[0])
		return err == nil && c.CachedInfo().NumWaiting == 0 && c.CachedInfo().Delivered.Consumer == 5
	})
	reader.expectNoMore(t)
	reader.addCredit(100)
	sub.Wake()
	reader.expectBodies(t, numberedBodies(5, 20)...)
}
