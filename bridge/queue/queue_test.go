package queue_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func TestStopRequeuesAllMessagesInOrder(t *testing.T) {
	t.Parallel()
	const messageCount = 300
	node := bridgetest.NewNode(t, nil)
	for i := range messageCount {
		node.MustSend("/queue/back", fmt.Sprint(i))
	}
	firstConsumer := bridgetest.NewConsumer(messageCount)
	sub := node.Subscribe("/queue/back", firstConsumer)
	firstConsumer.NextMessage(t) // Wait for one message only, so that Stop runs while the rest are in flight.
	firstConsumer.Close()
	sub.Stop(firstConsumer.TakeUnacked)

	secondConsumer := bridgetest.NewConsumer(messageCount)
	sub = node.Subscribe("/queue/back", secondConsumer)
	defer func() { sub.Stop(secondConsumer.TakeUnacked) }()
	for i := range messageCount {
		if _, got := secondConsumer.NextMessage(t); got != fmt.Sprint(i) {
			t.Fatalf("message %d after the requeue: got %q", i, got)
		}
	}
}

func TestMessageAbovePullByteLimitIsDelivered(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	largeBody := strings.Repeat("x", 3<<19) // Larger than the byte limit of a pull request, but below max_payload.
	for _, body := range []string{"before", largeBody, "after"} {
		node.MustSend("/queue/large", body)
	}
	consumer := bridgetest.NewConsumer(10)
	sub := node.Subscribe("/queue/large", consumer)
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	for _, want := range []string{"before", largeBody, "after"} {
		if _, got := consumer.NextMessage(t); got != want {
			t.Fatalf("got %d bytes, want %d", len(got), len(want))
		}
	}
}

func TestBatchIsAllOrNothing(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(4_000) })
	sendBatch := func(n, size int) error {
		var sends []bridge.Send
		for range n {
			sends = append(sends, bridge.Send{
				Route: node.Route("/queue/batch", router.Send),
				Body:  make([]byte, size),
			})
		}
		result := make(chan error, 1)
		node.SendBatch(sends, func(err error) { result <- err })
		return bridgetest.AwaitResult(t, "SendBatch", result)
	}
	storedCount := func() uint64 {
		t.Helper()
		st, err := node.JS.Stream(t.Context(), queue.StreamName("batch"))
		if err != nil {
			t.Fatal(err)
		}
		return st.CachedInfo().State.Msgs
	}
	if err := sendBatch(5, 10); err != nil {
		t.Fatal(err)
	}
	if got := storedCount(); got != 5 {
		t.Errorf("after a batch of 5: %d messages stored", got)
	}
	if err := sendBatch(5, 1_500); !errors.Is(err, stream.ErrQueueFull) {
		t.Errorf("a batch above the queue's size: got %v, want %v", err, stream.ErrQueueFull)
	}
	if got := storedCount(); got != 5 {
		t.Errorf("after a refused batch: %d messages stored, want 5", got)
	}
	if err := sendBatch(1, 10); err != nil {
		t.Errorf("a single message after a rejected batch: %v", err)
	}
}

// TestBatchWithAMarkerIsStoredOnce checks that a batch is stored only once per id. The first batch stores a marker
// message for its id, and a repeated batch is reported as a duplicate.
func TestBatchWithAMarkerIsStoredOnce(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	stream := queue.StreamName("once")
	for _, tt := range []struct {
		id              string
		wantDuplicate   bool
		wantStoredCount uint64 // including markers
	}{{"a", false, 3}, {"a", true, 3}, {"b", false, 6}, {"a", true, 6}} {
		sends := []bridge.Send{node.NewSend("/queue/once", "1", bridge.SendOptions{}), node.NewSend("/queue/once", "2", bridge.SendOptions{})}
		isDuplicate, c := false, make(chan error, 1)
		storeOnce(node, tt.id, sends, func(duplicate bool, err error) { isDuplicate = duplicate; c <- err })
		if err := bridgetest.AwaitResult(t, "storeOnce", c); isDuplicate != tt.wantDuplicate || (err != nil) != tt.wantDuplicate {
			t.Errorf("%s: duplicate is %t, want %t; %v", tt.id, isDuplicate, tt.wantDuplicate, err)
		}
		if got := node.StreamMessageCount(stream); got != tt.wantStoredCount {
			t.Errorf("%s: %d messages stored, want %d", tt.id, got, tt.wantStoredCount)
		}
	}
}

func TestQueueFull(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(2_000) })
	err := error(nil)
	for i := 0; err == nil && i < 10; i++ {
		err = node.Send("/queue/full", strings.Repeat("x", 500))
	}
	if !errors.Is(err, stream.ErrQueueFull) {
		t.Errorf("got %v, want %v", err, stream.ErrQueueFull)
	}
}

// TestQueueLimit checks that at the limit the least recently used empty queue is evicted, and that other queues are
// not.
func TestQueueLimit(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) {
		cfg.Limits.Queues = 4
		cfg.QueueSettings = func(channel string) queue.Settings { return queue.Settings{IsDeclared: channel == "kept"} }
	})
	consumer := bridgetest.NewConsumer(1)
	sub := node.Subscribe("/queue/used", consumer)
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	for _, q := range []string{"kept", "old", "new"} {
		if err := node.Queues.Ensure(node.Route("/queue/"+q, router.Send), ""); err != nil {
			t.Fatal(err)
		}
	}
	for _, q := range []string{"full", "fuller"} {
		if err := node.Send("/queue/"+q, "x"); err != nil {
			t.Fatalf("%s: %v", q, err)
		}
	}
	if queueExists(node, "old") || !queueExists(node, "new") {
		t.Errorf("old exists: %t, new exists: %t; want only old to be evicted", queueExists(node, "old"), queueExists(node, "new"))
	}
	if err := node.Send("/queue/fullest", "x"); err != nil {
		t.Error(err)
	}
	if err := node.Send("/queue/late", "x"); !errors.Is(err, queue.ErrLimit) {
		t.Errorf("one more: got %v, want %v", err, queue.ErrLimit)
	}
	for _, q := range []string{"kept", "used", "full", "fuller", "fullest"} {
		if !queueExists(node, q) {
			t.Errorf("queue %s was deleted", q)
		}
	}
}

// TestDeletedStreamIsRecreated checks that a queue's stream deleted by a native client is recreated at its next use,
// and that the loss is reported.
func TestDeletedStreamIsRecreated(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		log := &bridgetest.LogBuffer{}
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.Logger, cfg.AuditLogger = log.Logger(), log.Logger() })
		consumer := bridgetest.NewConsumer(100)
		sub := node.Subscribe("/queue/read", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		for i, q := range []string{"/queue/sent", "/queue/read"} {
			node.MustSend(q, "x")
			if i == 1 {
				consumer.NextMessage(t)
			}
			bubble.Settle() // Streams are told apart by their creation time.
			if err := node.JS.DeleteStream(t.Context(), queue.StreamName(q[len("/queue/"):])); err != nil {
				t.Fatal(err)
			}
			var results []<-chan error
			for n := range 20 {
				results = append(results, sendAsync(node, q, fmt.Sprint(n)))
			}
			for n, c := range results {
				if err := bridgetest.AwaitResult(t, "SEND", c); err != nil {
					t.Errorf("%s, message %d: %v", q, n, err)
				}
			}
			// Poll the counter, because the bridge may count the lost stream only after it has recreated the stream.
			poll.Equal(t, "lost streams", func() (got, want any) { return node.Stats().LostStreams, uint64(i + 1) })
		}
		// The sender and the subscription recreate the queue concurrently. A message that is stored before the queue's
		// consumer exists can be flagged as redelivered, so check the delivery count instead of the flag.
		for n := range 20 {
			if headerText, got := consumer.NextMessage(t); got != fmt.Sprint(n) || !strings.Contains(headerText, "\nx-delivery-count:1\n") {
				t.Errorf("message %d: got %q %q", n, headerText, got)
			}
		}
		for _, want := range []string{"recreating a stream that was deleted from NATS", "stream.lost"} {
			poll.True(t, want, func() bool { return strings.Count(log.String(), want) >= 2 })
			if got := strings.Count(log.String(), want); got != 2 {
				t.Errorf("%q is logged %d times, want 2:\n%s", want, got, log)
			}
		}
	})
}

// TestStreamDeletedWhileSending deletes a queue's stream while messages are in flight. JetStream then drops some
// messages without a response, but no SEND may fail, and all messages sent after the deletion must arrive.
//
// Their order is not guaranteed. A subscription on any node can recreate the stream after NATS has rejected one message
// and before NATS reads the next, which is then stored first.
func TestStreamDeletedWhileSending(t *testing.T) {
	t.Parallel()
	for _, hasSubscriber := range []bool{true, false} {
		t.Run(fmt.Sprintf("consumer %t", hasSubscriber), func(t *testing.T) {
			t.Parallel()
			checkStreamDeletedWhileSending(t, hasSubscriber)
		})
	}
}

func checkStreamDeletedWhileSending(t *testing.T, hasSubscriber bool) {
	const messages, deletionStart, deletionEnd = 3_000, 1_000, 2_000
	node := bridgetest.NewNode(t, nil)
	consumer := bridgetest.NewConsumer(2 * messages) // The deleted stream and the new one may both deliver a message.
	if hasSubscriber {
		sub := node.Subscribe("/queue/busy", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
	}
	results, deleted := make(chan error, messages), make(chan error, 1)
	missing := make(map[string]bool)
	for i := range messages {
		switch i {
		case deletionStart:
			go func() {
				deleted <- node.JS.DeleteStream(context.WithoutCancel(t.Context()), queue.StreamName("busy"))
			}()
		case deletionEnd:
			if err := bridgetest.AwaitResult(t, "DeleteStream", deleted); err != nil {
				t.Fatal(err)
			}
		}
		body := strconv.Itoa(i)
		if i >= deletionEnd {
			missing[body] = true
		}
		node.SendQueue(node.NewSend("/queue/busy", body, bridge.SendOptions{}), func(err error) { results <- err })
	}
	for range messages {
		if err := bridgetest.AwaitResult(t, "SEND", results); err != nil {
			t.Fatal(err)
		}
	}
	if !hasSubscriber {
		sub := node.Subscribe("/queue/busy", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
	}
	for len(missing) > 0 {
		_, body := consumer.NextMessage(t)
		delete(missing, body)
	}
}

func TestDeliveryCountAndRedeliveredFlag(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/count", "x")
	consumer := bridgetest.NewConsumer(1)
	sub := node.Subscribe("/queue/count", consumer)
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	for deliveryCount := 1; deliveryCount <= 3; deliveryCount++ {
		headerText, _ := consumer.NextMessage(t)
		if want := fmt.Sprintf("x-delivery-count:%d\n", deliveryCount); !strings.Contains(headerText, want) {
			t.Errorf("delivery %d: %q lacks %q", deliveryCount, headerText, want)
		}
		if got, want := strings.Contains(headerText, "redelivered:true"), deliveryCount > 1; got != want {
			t.Errorf("delivery %d: redelivered is %t, want %t", deliveryCount, got, want)
		}
		done := make(chan error, 1)
		node.Streams.NackWithConfirmation(consumer.TakeUnacked(), func(stream.Delivery) time.Duration { return 0 }, func(err error) { done <- err })
		if err := bridgetest.AwaitResult(t, "NackWithConfirmation", done); err != nil {
			t.Fatal(err)
		}
		sub.Wake()
	}
}

func TestConfirmedAckRemovesMessages(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	for i := range 10 {
		node.MustSend("/queue/acks", fmt.Sprint(i))
	}
	consumer := bridgetest.NewConsumer(10)
	sub := node.Subscribe("/queue/acks", consumer)
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	for range 10 {
		consumer.NextMessage(t)
	}
	done := make(chan error, 1)
	node.Streams.AckWithConfirmation(consumer.TakeUnacked(), func(err error) { done <- err })
	if err := bridgetest.AwaitResult(t, "AckWithConfirmation", done); err != nil {
		t.Fatal(err)
	}
	stream, err := node.JS.Stream(t.Context(), queue.StreamName("acks"))
	if err != nil {
		t.Fatal(err)
	}
	if got := stream.CachedInfo().State.Msgs; got != 0 {
		t.Errorf("%d messages left after confirmed acks", got)
	}
}

func TestQueueStreamNames(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ channel, want string }{
		{"orders", "Q_orders_1c168adb00d208e42f93314529f1fa9c"},
		{"a.b", "Q_a_b_"},
		{"a_b", "Q_a_b_"},
		{"grün.c#", "Q_gr-n_c-_"},
		{strings.Repeat("x", 200), "Q_" + strings.Repeat("x", 60) + "_"},
	} {
		got := queue.StreamName(tt.channel)
		if !strings.HasPrefix(got, tt.want) && got != tt.want || len(got) > 2+60+1+32 {
			t.Errorf("%q: got %q, want %q", tt.channel, got, tt.want)
		}
	}
	if queue.StreamName("a.b") == queue.StreamName("a_b") {
		t.Error("two channels share a stream")
	}
}

// TestEmbeddedServerStoresWithoutMsgID checks that messages carry no Nats-Msg-Id on an embedded server. The id would
// reduce JetStream's throughput by a quarter. It is only needed for resends, and the in-process connection cannot fail.
func TestEmbeddedServerStoresWithoutMsgID(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/plain", "x")
	st, err := node.JS.Stream(t.Context(), queue.StreamName("plain"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := st.GetMsg(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if id := m.Header.Get("Nats-Msg-Id"); id != "" {
		t.Errorf("got the id %q, want none", id)
	}
}
