package storedtopic_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// deleteOrderedConsumers deletes the consumers of replays through the native client. Each replay must have no credit
// left, or have its pull open already. A pull that arrives during the deletion gets no response, and the replay then
// stalls until it misses three heartbeats.
func deleteOrderedConsumers(node *bridgetest.Node) {
	node.T.Helper()
	for _, name := range node.StoreConsumerNames() {
		if strings.HasPrefix(name, "d_") {
			continue
		}
		if err := node.JS.DeleteConsumer(node.T.Context(), "STORE", name); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
			node.T.Fatal(err)
		}
	}
}

// waitForPullOnStoreStream waits until the only consumer of the STORE stream has an open pull.
func waitForPullOnStoreStream(node *bridgetest.Node) {
	node.T.Helper()
	poll.True(node.T, "the pull", func() bool {
		names := node.StoreConsumerNames()
		if len(names) != 1 {
			return false // The consumer of an earlier subscription is still being deleted.
		}
		c, err := node.JS.Consumer(node.T.Context(), "STORE", names[0])
		return err == nil && c.CachedInfo().NumWaiting == 1
	})
}

func TestStoreSettings(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) {
		cfg.Store.MaxAge, cfg.Store.MaxBytes = 30*time.Second, 1<<20
	})
	node.MustSend("/topic-store/a/b", "x")
	st, err := node.JS.Stream(t.Context(), "STORE")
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
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.Store.MaxBytes = 8 << 10 })
	for i := range 50 {
		node.MustSend("/topic-store/a", fmt.Sprint(i, strings.Repeat(" x", 200)))
	}
	reader := bridgetest.NewReader(100)
	node.Replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	_, firstBody := reader.NextMessage(t)
	if strings.HasPrefix(firstBody, "0 ") {
		t.Error("the oldest message was not dropped")
	}
	lastBody := firstBody
	poll.True(t, "the newest message", func() bool {
		if len(reader.ReceivedFrames) > 0 {
			_, lastBody = reader.NextMessage(t)
		}
		return strings.HasPrefix(lastBody, "49 ")
	})
}

// TestStoreSettingsAreUpdatedAtStartup checks that a restart applies new settings to the stream and preserves its
// messages.
func TestStoreSettingsAreUpdatedAtStartup(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	bridgetest.NewNodeOnServer(t, srv, nil).MustSend("/topic-store/a", "x")
	node := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.Store.MaxAge = time.Hour })
	st, err := node.JS.Stream(t.Context(), "STORE")
	if err != nil {
		t.Fatal(err)
	}
	if c := st.CachedInfo(); c.Config.MaxAge != time.Hour || c.State.Msgs != 1 {
		t.Errorf("got max age %v and %d messages, want 1h and 1", c.Config.MaxAge, c.State.Msgs)
	}
}

func TestForeignStoreIsNotModified(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, nil)
	if _, err := node.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "STORE", Subjects: []string{"goods.>"}}); err != nil {
		t.Fatal(err)
	}
	if err := node.Send("/topic-store/a", "x"); !errors.Is(err, storedtopic.ErrForeignStore) {
		t.Errorf("got %v, want %v", err, storedtopic.ErrForeignStore)
	}
	bridgetest.NewNodeOnServer(t, srv, nil).MustSend("/queue/fine", "x") // The foreign stream does not prevent a start.
	st, err := node.JS.Stream(t.Context(), "STORE")
	if err != nil || !slices.Equal(st.CachedInfo().Config.Subjects, []string{"goods.>"}) {
		t.Errorf("the stream was changed: %+v, %v", st.CachedInfo().Config, err)
	}
}

func TestReplayContinuesAfterConsumerLoss(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/topic-store/a", bridgetest.NumberedBodies(0, 300)...)
	reader := bridgetest.NewReader(100)
	sub := node.Replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.ExpectBodies(t, bridgetest.NumberedBodies(0, 100)...)
	deleteOrderedConsumers(node)
	for i := 100; i < 300; i += 50 {
		reader.AddCredit(50)
		sub.Wake()
		reader.ExpectBodies(t, bridgetest.NumberedBodies(i, i+50)...)
		deleteOrderedConsumers(node)
	}
	node.MustSend("/topic-store/a", "300")
	reader.AddCredit(1)
	sub.Wake()
	reader.ExpectBodies(t, "300")
	reader.ExpectNoMore(t)
}

func TestStoppingReplayDeletesConsumer(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/topic-store/a", bridgetest.NumberedBodies(0, 10)...)
	reader := bridgetest.NewReader(10)
	sub := node.Replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.ExpectBodies(t, bridgetest.NumberedBodies(0, 10)...)
	if got := len(node.StoreConsumerNames()); got != 1 {
		t.Fatalf("consumers: got %d, want 1", got)
	}
	sub.Stop(nil)
	poll.True(t, "the consumer is deleted", func() bool { return len(node.StoreConsumerNames()) == 0 })
}

// TestReplayFromNewMissesNoMessage checks that a replay of new messages receives a message that another connection
// publishes right after the SUBSCRIBE. This must also hold if the replay's JetStream consumer is deleted before the
// message is published.
func TestReplayFromNewMissesNoMessage(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/topic-store/a", "old")
	for i := range tier.Pick(20, 50) {
		reader := bridgetest.NewReader(10)
		sub := node.Replay("/topic-store/a", stream.StartPosition{}, reader)
		if i%2 == 1 {
			waitForPullOnStoreStream(node)
			deleteOrderedConsumers(node)
		}
		if _, err := node.JS.Publish(t.Context(), "stomp.store.a", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
		reader.ExpectBodies(t, fmt.Sprint(i))
		sub.Stop(nil)
		reader.ExpectNoMore(t)
	}
}

func TestLastPerChannelAfterConsumerLoss(t *testing.T) {
	t.Parallel()
	const channelCount = 40
	node := bridgetest.NewNode(t, nil)
	for round := range 3 {
		for c := range channelCount {
			node.MustSend(fmt.Sprintf("/topic-store/c/%d", c), fmt.Sprintf("%d-%d", c, round))
		}
	}
	for tensBeforeLoss := range 4 {
		reader := bridgetest.NewReader(10 * tensBeforeLoss)
		sub := node.Replay("/topic-store/c/*", stream.StartPosition{Kind: stream.StartLastPerChannel}, reader)
		bodySuffixesByChannel := map[string]string{}
		receiveMessages := func(n int) {
			for range n {
				_, body := reader.NextMessage(t)
				channel, bodySuffix, _ := strings.Cut(body, "-")
				bodySuffixesByChannel[channel] += " " + bodySuffix
			}
		}
		receiveMessages(10 * tensBeforeLoss)
		// Send new messages to the first and the last channel. At this point the replay has not yet delivered the last
		// channel's older message.
		for _, suffix := range []string{"a", "b"} {
			node.MustSend("/topic-store/c/0", "0-"+suffix)
			node.MustSend("/topic-store/c/39", "39-"+suffix)
		}
		deleteOrderedConsumers(node)
		reader.AddCredit(1_000)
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
		reader.ExpectNoMore(t)
		node.MustSend("/topic-store/c/0", "0-2")
		node.MustSend("/topic-store/c/39", "39-2")
	}
}

// TestDeletedStoreIsRecreated checks that a replay continues on the new stream after a native client deletes the old
// one.
func TestDeletedStoreIsRecreated(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		node.MustSend("/topic-store/a", "w", "x")
		reader := bridgetest.NewReader(10)
		sub := node.Replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
		reader.ExpectBodies(t, "w", "x")
		waitForPullOnStoreStream(node)
		bubble.Settle() // Streams are told apart by their creation time.
		if err := node.JS.DeleteStream(t.Context(), "STORE"); err != nil {
			t.Fatal(err)
		}
		node.MustSend("/topic-store/a", "y")
		reader.ExpectBodies(t, "y")
		sub.Stop(nil)
		poll.Equal(t, "lost streams", func() (got, want any) { return node.Stats().LostStreams, uint64(1) })
	})
}

// TestStoreRecreatedDuringOutage checks that a replay continues at the first message of a stream that was recreated
// during an outage.
func TestStoreRecreatedDuringOutage(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartExternalNATS(t)
	node := bridgetest.NewExternalNode(t, srv, nil)
	node.MustSend("/topic-store/a", "v", "w")
	reader := bridgetest.NewReader(10)
	node.Replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.ExpectBodies(t, "v", "w")
	node.Proxy.Disconnect()
	if err := node.JS.DeleteStream(t.Context(), "STORE"); err != nil {
		t.Fatal(err)
	}
	bridgetest.NewExternalNode(t, srv, nil).MustSend("/topic-store/a", "x", "y", "z")
	node.Proxy.Restore()
	reader.ExpectBodies(t, "x", "y", "z")
}

// TestReplayWaitsForCredit checks that no message is delivered without credit, and that none is lost while waiting.
func TestReplayWaitsForCredit(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/topic-store/a", bridgetest.NumberedBodies(0, 20)...)
	reader := bridgetest.NewReader(5)
	sub := node.Replay("/topic-store/a", stream.StartPosition{Kind: stream.StartFirst}, reader)
	reader.ExpectBodies(t, bridgetest.NumberedBodies(0, 5)...)
	poll.True(t, "the consumer has no open pull", func() bool {
		names := node.StoreConsumerNames()
		c, err := node.JS.Consumer(t.Context(), "STORE", names[0])
		return err == nil && c.CachedInfo().NumWaiting == 0 && c.CachedInfo().Delivered.Consumer == 5
	})
	reader.ExpectNoMore(t)
	reader.AddCredit(100)
	sub.Wake()
	reader.ExpectBodies(t, bridgetest.NumberedBodies(5, 20)...)
}
