package queue_test

import (
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestNodesCreateQueueConcurrently checks that nodes with different settings can create and use one queue at the same
// time without overwriting each other's stream or consumer.
func TestNodesCreateQueueConcurrently(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartExternalNATS(t)
	var nodes []*bridgetest.ExternalNode
	for i := range 4 {
		nodes = append(nodes, bridgetest.NewExternalNode(t, srv, func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(int64(i+1) << 20) }))
	}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		var wg sync.WaitGroup
		for _, node := range nodes {
			wg.Go(func() {
				if err := node.Queues.Ensure(node.Route("/queue/"+name, router.Send), ""); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		wg.Wait()
	}
	createdAt := consumerCreatedAt(t, nodes[0], "a")
	maxBytes := queueMaxBytes(t, nodes[0], "a")
	for _, node := range nodes {
		consumer := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/a", consumer)
		if err := node.Send("/queue/a", "x"); err != nil {
			t.Error(err)
		}
		consumer.NextMessage(t)
		sub.Stop(consumer.TakeUnacked)
	}
	if got := consumerCreatedAt(t, nodes[0], "a"); !got.Equal(createdAt) {
		t.Error("the durable was recreated")
	}
	if got := queueMaxBytes(t, nodes[0], "a"); got != maxBytes {
		t.Errorf("the size of the queue: got %d, want the first one's %d", got, maxBytes)
	}
	// A node that starts later must discover the existing queues and leave their settings unchanged.
	newlyStartedNode := bridgetest.NewExternalNode(t, srv, func(cfg *bridge.Config) { cfg.Limits.Queues = 5 })
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		if err := newlyStartedNode.Send("/queue/"+name, "y"); err != nil {
			t.Errorf("SEND to a discovered queue: %v", err)
		}
	}
	if err := newlyStartedNode.Send("/queue/sixth", "y"); !errors.Is(err, queue.ErrLimit) {
		t.Errorf("one more queue: got %v, want %v", err, queue.ErrLimit)
	}
	if got := consumerCreatedAt(t, newlyStartedNode, "a"); !got.Equal(createdAt) {
		t.Error("the durable was recreated when a node started")
	}
}

// consumerCreatedAt returns when a queue's consumer was created, and checks that its state is not in memory.
func consumerCreatedAt(t *testing.T, node *bridgetest.ExternalNode, channel string) time.Time {
	t.Helper()
	c, err := node.JS.Consumer(t.Context(), queue.StreamName(channel), "stomp")
	if err != nil {
		t.Fatal(err)
	}
	if c.CachedInfo().Config.MemoryStorage {
		t.Error("the durable's state is in memory")
	}
	return c.CachedInfo().Created
}

func queueMaxBytes(t *testing.T, node *bridgetest.ExternalNode, channel string) int64 {
	t.Helper()
	st, err := node.JS.Stream(t.Context(), queue.StreamName(channel))
	if err != nil {
		t.Fatal(err)
	}
	return st.CachedInfo().Config.MaxBytes
}

// TestExistingStreamOrConsumerForQueue checks that an unsuitable existing stream or consumer is rejected, and that a
// suitable stream is used.
func TestExistingStreamOrConsumerForQueue(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	limitsRetentionStream := jetstream.StreamConfig{Name: queue.StreamName("limits"), Subjects: []string{"stomp.queue.limits"}}
	pushConsumerStream := jetstream.StreamConfig{Name: queue.StreamName("push"), Subjects: []string{"stomp.queue.push"}, Retention: jetstream.WorkQueuePolicy}
	workQueueStream := jetstream.StreamConfig{Name: queue.StreamName("plain"), Subjects: []string{"stomp.queue.plain"}, Retention: jetstream.WorkQueuePolicy, MaxMsgs: 7}
	for _, cfg := range []jetstream.StreamConfig{limitsRetentionStream, pushConsumerStream, workQueueStream} {
		if _, err := node.JS.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
	}
	legacyJS, err := node.Conn.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := legacyJS.AddConsumer(pushConsumerStream.Name, &nats.ConsumerConfig{Durable: "stomp", DeliverSubject: "d", AckPolicy: nats.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}
	for channel, want := range map[string]string{"limits": "does not use work queue retention", "push": "not a pull consumer"} {
		if err := node.Send("/queue/"+channel, "x"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", channel, err, want)
		}
	}
	// A queue created by a native client retains its limits, and gains the features that natstomp needs.
	node.MustSend("/queue/plain", "x")
	st, err := node.JS.Stream(t.Context(), workQueueStream.Name)
	if err != nil {
		t.Fatal(err)
	}
	if got := st.CachedInfo().Config; got.MaxMsgs != 7 || !got.AllowAtomicPublish || !got.AllowMsgTTL {
		t.Errorf("its settings: got %+v, want its own limit, batches and TTL", got)
	}
}

// TestQueueTooLargeForServer checks the error when the server cannot reserve a queue's storage.
func TestQueueTooLargeForServer(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(1 << 60) })
	if err := node.Send("/queue/huge", "x"); !errors.Is(err, stream.ErrNoStorage) {
		t.Errorf("got %v, want %v", err, stream.ErrNoStorage)
	}
}

// TestPullsResumeAfterOutage checks a queue subscription after an outage. The subscription must stay within its
// prefetch, and an ack sent during the outage must take effect. Messages that may have been delivered must be flagged
// as redelivered.
func TestPullsResumeAfterOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		consumer := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/resume", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		node.MustSend("/queue/resume", "1")
		if headerText, body := consumer.NextMessage(t); body != "1" || strings.Contains(headerText, "redelivered") {
			t.Errorf("got %q %q, want 1, delivered for the first time", headerText, body)
		}
		for _, body := range []string{"2", "3"} {
			if _, err := node.JS.Publish(t.Context(), "stomp.queue.resume", []byte(body)); err != nil {
				t.Fatal(err)
			}
		}
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		unacked := consumer.TakeUnacked()
		if err := node.Streams.Ack(unacked[0]); err != nil {
			t.Errorf("an ack during the outage: %v", err)
		}
		node.Proxy.Restore()
		sub.Wake()
		for _, want := range []string{"2", "3"} {
			headerText, body := consumer.NextMessage(t)
			if body != want || !strings.Contains(headerText, "redelivered:true\n") {
				t.Errorf("got %q %q, want %s with redelivered:true", headerText, body, want)
			}
			unacked := consumer.TakeUnacked()
			if len(unacked) != 1 {
				t.Errorf("%d messages at a time, want 1", len(unacked))
			}
			if err := node.Streams.Ack(unacked[0]); err != nil {
				t.Error(err)
			}
			sub.Wake()
		}
		node.WaitForStoredCount(queue.StreamName("resume"), 0)
		// A message sent after the outage is not flagged as redelivered.
		node.MustSend("/queue/resume", "4")
		if headerText, body := consumer.NextMessage(t); body != "4" || strings.Contains(headerText, "redelivered") {
			t.Errorf("got %q %q, want 4, delivered for the first time", headerText, body)
		}
	})
}

// TestConfirmedAckDuringOutage checks that acks are confirmed after a reconnect if they were sent during the outage or
// their response was lost.
func TestConfirmedAckDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		consumer := bridgetest.NewConsumer(10)
		sub := node.Subscribe("/queue/confirm", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		for range 2 {
			node.MustSend("/queue/confirm", "x")
			consumer.NextMessage(t)
		}
		unacked := consumer.TakeUnacked()
		results := make(chan error, 2)
		node.Proxy.DropResponses()
		node.Streams.AckWithConfirmation(unacked[:1], func(err error) { results <- err })
		node.WaitForStoredCount(queue.StreamName("confirm"), 1)
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		node.Streams.AckWithConfirmation(unacked[1:], func(err error) { results <- err })
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 2)
		node.WaitForStoredCount(queue.StreamName("confirm"), 0)
	})
}

// TestDeletedQueueConsumerIsRecreated checks that a subscription continues after a native client deletes the queue's
// consumer, and then its stream.
func TestDeletedQueueConsumerIsRecreated(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		stream := queue.StreamName("again")
		consumer := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/again", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		for i, remove := range []func() error{
			func() error { return nil },
			func() error { return node.JS.DeleteConsumer(t.Context(), stream, "stomp") },
			func() error { return node.JS.DeleteStream(t.Context(), stream) },
		} {
			bubble.Settle() // Streams and consumers are told apart by their creation time.
			if err := remove(); err != nil {
				t.Fatal(err)
			}
			if i == 2 {
				// Wait until the bridge has recreated the queue's JetStream consumer. A message stored before then
				// would be flagged as redelivered.
				node.WaitForOpenPulls("again", 1)
			}
			node.MustSend("/queue/again", strconv.Itoa(i))
			if headerText, body := consumer.NextMessage(t); body != strconv.Itoa(i) || i != 1 && strings.Contains(headerText, "redelivered") {
				t.Errorf("got %q %q, want %d", headerText, body, i)
			}
			results := make(chan error, 1)
			node.Streams.AckWithConfirmation(consumer.TakeUnacked(), func(err error) { results <- err })
			bridgetest.ExpectSuccesses(t, results, 1)
			sub.Wake()
		}
		if got := node.Stats().LostStreams; got != 1 {
			t.Errorf("%d lost streams, want 1", got)
		}
	})
}

// TestStreamMissingAtStartupIsReported checks that a stream is reported as lost if it existed at the last shutdown but
// is missing from the embedded store.
func TestStreamMissingAtStartupIsReported(t *testing.T) {
	t.Parallel()
	stream := queue.StreamName("was")
	log := &bridgetest.LogBuffer{}
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) {
		cfg.Watermarks.MaxDeliveredSeqByStream = map[string]uint64{stream: 7}
		cfg.Logger = log.Logger()
	})
	if got := log.String(); !strings.Contains(got, "level=ERROR") || !strings.Contains(got, stream) || node.Stats().LostStreams != 1 {
		t.Errorf("got %q and %d lost streams, want an ERROR that names the stream", got, node.Stats().LostStreams)
	}
	if err := node.Send("/queue/was", "x"); err != nil {
		t.Error(err)
	}
}
