package queue_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// sendWithOptions stores one message with the given options and waits for the result.
func sendWithOptions(node *bridgetest.Node, destination, body string, opts bridge.SendOptions) error {
	node.T.Helper()
	result := make(chan error, 1)
	node.SendQueue(node.NewSend(destination, body, opts), func(err error) { result <- err })
	return bridgetest.AwaitResult(node.T, "SendQueue", result)
}

// maxLateness is how long after its due time a delayed message may arrive. The bridge sends its nacks every 150 ms, and
// JetStream looks for due messages 10 ms after the last one.
const maxLateness = 160 * time.Millisecond

func TestDelayedMessagesAreNeverEarly(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		consumer := bridgetest.NewConsumer(100)
		sub := node.Subscribe("/queue/later", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		const messageCount = 40
		dueTimes := make(map[string]time.Time)
		for i := range messageCount {
			delay := time.Duration(50+i*37) * time.Millisecond
			body := fmt.Sprint(i)
			dueTimes[body] = time.Now().Add(delay)
			if err := sendWithOptions(node, "/queue/later", body, bridge.SendOptions{Delay: delay}); err != nil {
				t.Fatal(err)
			}
		}
		for range messageCount {
			_, body := consumer.NextMessage(t)
			due, ok := dueTimes[body]
			if !ok {
				t.Fatalf("%q is unknown, or came twice", body)
			}
			bridgetest.ExpectElapsed(t, "the delivery of due message "+body, due, 0, maxLateness)
			delete(dueTimes, body)
		}
	})
}

// storeDelayedMessages stores the given number of messages that are due in an hour.
func storeDelayedMessages(node *bridgetest.Node, queue string, messageCount int) {
	node.T.Helper()
	const maxBatchSize = 500
	for ; messageCount > 0; messageCount -= maxBatchSize {
		var sends []bridge.Send
		for range min(messageCount, maxBatchSize) {
			sends = append(sends, node.NewSend(queue, "later", bridge.SendOptions{Delay: time.Hour}))
		}
		done := make(chan error, 1)
		node.SendBatch(sends, func(err error) { done <- err })
		if err := bridgetest.AwaitResult(node.T, "SendBatch", done); err != nil {
			node.T.Fatal(err)
		}
	}
}

// TestDelayedMessagesUseNoCredit checks that a client with a prefetch of 1 receives a message stored behind thousands
// of delayed messages. Skipping the delayed messages must not take one pull request each.
func TestDelayedMessagesUseNoCredit(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const delayedCount = 2_500
		node := bridgetest.NewNode(t, nil)
		storeDelayedMessages(node, "/queue/behind", delayedCount)
		node.MustSend("/queue/behind", "now")
		pullCountBefore := node.Stats().PullRequests
		consumer := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/behind", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		if _, body := consumer.NextMessage(t); body != "now" {
			t.Errorf("got %q, want now", body)
		}
		if pullCount := node.Stats().PullRequests - pullCountBefore; pullCount > delayedCount/50 {
			t.Errorf("%d requests for %d messages", pullCount, delayedCount)
		}
	})
}

// TestSteadyDelayedSendsDoNotStarveDueMessages checks that a delayed message arrives when it is due, even while new
// delayed messages keep arriving. The bridge postpones each early message by nacking it with a delay. JetStream looks
// for due messages only some time after the latest such nack, so constant nacks could block delivery.
func TestSteadyDelayedSendsDoNotStarveDueMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const delay = 300 * time.Millisecond
		node := bridgetest.NewNode(t, nil)
		consumer := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/steady", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		stopSending, senderStopped := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(senderStopped)
			tick := time.NewTicker(4 * time.Millisecond)
			defer tick.Stop()
			for {
				select {
				case <-tick.C:
					node.SendQueue(node.NewSend("/queue/steady", "later", bridge.SendOptions{Delay: time.Hour}), func(error) {})
				case <-stopSending:
					return
				}
			}
		}()
		defer func() { <-senderStopped }()
		defer close(stopSending)
		for range 5 {
			start := time.Now()
			if err := sendWithOptions(node, "/queue/steady", "soon", bridge.SendOptions{Delay: delay}); err != nil {
				t.Fatal(err)
			}
			if _, body := consumer.NextMessage(t); body != "soon" {
				t.Errorf("got %q, want soon", body)
			}
			node.AckOldest(consumer)
			sub.Wake()
			bridgetest.ExpectElapsed(t, "the delivery", start, delay, delay+maxLateness)
		}
	})
}

// TestDelayedMessageSurvivesStoppedSubscriptions checks that a delayed message arrives when due, although the
// subscriptions that received it too early have stopped.
func TestDelayedMessageSurvivesStoppedSubscriptions(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		sentAt := time.Now()
		if err := sendWithOptions(node, "/queue/left", "x", bridge.SendOptions{Delay: time.Second}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			_, stop := node.SubscribeClosedConsumer("/queue/left")
			stop()
		}
		consumer := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/left", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		consumer.ExpectBodies(t, "x")
		bridgetest.ExpectElapsed(t, "the delivery", sentAt, time.Second, time.Second+maxLateness)
	})
}

// TestDelayMustBeShorterThanMaxAge checks that a delay is rejected if the message would age out before it is due.
// JetStream counts the age from the SEND.
func TestDelayMustBeShorterThanMaxAge(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) {
		cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{MaxAge: time.Minute} }
	})
	for delay, want := range map[time.Duration]error{59 * time.Second: nil, time.Minute: bridge.ErrDelayExceedsMaxAge} {
		opts := bridge.SendOptions{Delay: delay}
		if err := sendWithOptions(node, "/queue/aging", "x", opts); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", delay, err, want)
		}
		done := make(chan error, 1)
		node.SendBatch([]bridge.Send{node.NewSend("/queue/aging", "x", bridge.SendOptions{}), node.NewSend("/queue/aging", "y", opts)}, func(err error) { done <- err })
		if err := bridgetest.AwaitResult(t, "SendBatch", done); !errors.Is(err, want) {
			t.Errorf("%s in a batch: got %v, want %v", delay, err, want)
		}
	}
	if got := node.StreamMessageCount(queue.StreamName("aging")); got != 3 {
		t.Errorf("%d messages stored, want 3", got)
	}
}

func TestMessageExpiry(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		now := time.Now()
		for i, opts := range []bridge.SendOptions{
			{Expires: now.Add(-time.Second).UnixMilli()},
			{TTL: time.Second, Delay: 2 * time.Second},
			{TTL: time.Second, Delay: time.Second},
			{Expires: now.UnixMilli(), TTL: time.Hour},
		} {
			if err := sendWithOptions(node, "/queue/dead", "x", opts); err != nil {
				t.Errorf("SEND %d: %v", i, err)
			}
		}
		if got := node.Stats().ExpiredMessages; got != 4 {
			t.Errorf("expired: got %d, want 4", got)
		}
		if node.StreamMessageCount(queue.StreamName("dead")) > 0 {
			t.Error("an expired message was stored")
		}
		sentAt := time.Now()
		if err := sendWithOptions(node, "/queue/dead", "x", bridge.SendOptions{TTL: 1100 * time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		poll.True(t, "the message expires", func() bool { return node.StreamMessageCount(queue.StreamName("dead")) == 0 })
		// JetStream takes a TTL in whole seconds.
		bridgetest.ExpectElapsed(t, "the expiry", sentAt, 2*time.Second, 2200*time.Millisecond)
	})
}

func TestBatchSkipsDuplicates(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	sendBatch := func(ids ...string) error {
		var sends []bridge.Send
		for _, id := range ids {
			sends = append(sends, node.NewSend("/queue/ids", id, bridge.SendOptions{DedupID: id, Identity: "me"}))
		}
		result := make(chan error, 1)
		node.SendBatch(sends, func(err error) { result <- err })
		return bridgetest.AwaitResult(t, "SendBatch", result)
	}
	streamName := queue.StreamName("ids")
	for _, tt := range []struct {
		ids             []string
		want            error
		wantStoredCount uint64
	}{
		{[]string{"a", "b", "c"}, nil, 3},
		{[]string{"a", "b", "c"}, stream.ErrDuplicate, 3},
		{[]string{"c", "d", "", "d", "a", "e"}, nil, 6},
		{[]string{"a"}, stream.ErrDuplicate, 6},
		{[]string{"a", "f"}, nil, 7},
		{[]string{"", "", "f"}, nil, 9},
	} {
		if err := sendBatch(tt.ids...); !errors.Is(err, tt.want) {
			t.Errorf("%q: got %v, want %v", tt.ids, err, tt.want)
		}
		if got := node.StreamMessageCount(streamName); got != tt.wantStoredCount {
			t.Errorf("%q: %d messages stored, want %d", tt.ids, got, tt.wantStoredCount)
		}
	}
}

func TestDedupIsScopedByIdentityAndQueue(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	for i, tt := range []struct {
		destination, identity, id string
		want                      error
	}{
		{"/queue/a", "me", "1", nil},
		{"/queue/a", "me", "1", stream.ErrDuplicate},
		{"/queue/a", "you", "1", nil},
		{"/queue/a", "", "1", nil},
		{"/queue/a", "m", "e1", nil},
		{"/queue/b", "me", "1", nil},
	} {
		err := sendWithOptions(node, tt.destination, "x", bridge.SendOptions{DedupID: tt.id, Identity: tt.identity})
		if !errors.Is(err, tt.want) {
			t.Errorf("SEND %d: got %v, want %v", i, err, tt.want)
		}
	}
}

// storeOnce stores messages in a queue unless an earlier call used the same id. The done callback reports whether the
// id had been used before.
func storeOnce(node *bridgetest.Node, id string, sends []bridge.Send, done func(isDuplicate bool, err error)) {
	batch, err := node.NewBatch(sends, time.Now())
	if err != nil {
		done(false, err)
		return
	}
	batch.Stream.PublishWindow.Acquire(len(batch.Messages)+1, 0)
	batch.Stream.PublishOnce(time.Now(), []string{id}, time.Minute, 0, func(err error) { done(errors.Is(err, stream.ErrDuplicate), err) }, batch.Messages...)
}
