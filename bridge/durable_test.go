package bridge_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/tier"
)

func (node *testNode) trySubscribeDurable(destination string, id storedtopic.DurableID, startPosition *stream.StartPosition, c *fakeConsumer) (*stream.Subscription, error) {
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: destination}
	return node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
		Route: node.route(destination, router.Subscribe), ID: id, Start: startPosition, DeliveryOptions: deliveryOpts,
		MaxUnacked: c.prefetch, AckTimeout: defaultAckTimeoutPolicy, Receiver: c,
	})
}

func (node *testNode) subscribeDurable(destination string, id storedtopic.DurableID, startPosition *stream.StartPosition, c *fakeConsumer) *stream.Subscription {
	node.t.Helper()
	sub, err := node.trySubscribeDurable(destination, id, startPosition, c)
	if err != nil {
		node.t.Fatal(err)
	}
	return sub
}

// ackAll acks all the consumer's unacked messages and waits for the confirmation.
func (node *testNode) ackAll(c *fakeConsumer) {
	node.t.Helper()
	done := make(chan error, 1)
	node.Streams.AckWithConfirmation(c.takeUnacked(), func(err error) { done <- err })
	if err := awaitResult(node.t, "AckWithConfirmation", done); err != nil {
		node.t.Fatal(err)
	}
}

func (c *fakeConsumer) expectBodies(t *testing.T, bodies ...string) {
	t.Helper()
	for i, want := range bodies {
		if _, got := c.nextMessage(t); got != want {
			t.Fatalf("message %d: got %q, want %q", i, got, want)
		}
	}
}

func TestDurableResumesOnAnotherNode(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	nodeA, nodeB := newNodeOnServer(t, srv, nil), newNodeOnServer(t, srv, nil)
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	startAtFirstMessage := &stream.StartPosition{Kind: stream.StartFirst}
	nodeA.mustSend("/topic-store/a", numberedBodies(0, 20)...)

	consumer := newFakeConsumer(10)
	sub := nodeA.subscribeDurable("/topic-store/a", id, startAtFirstMessage, consumer)
	consumer.expectBodies(t, numberedBodies(0, 10)...)
	consumer.close()
	nodeA.ackAll(consumer)
	sub.Stop(consumer.takeUnacked)

	consumer = newFakeConsumer(10)
	sub = nodeB.subscribeDurable("/topic-store/a", id, startAtFirstMessage, consumer)
	consumer.expectBodies(t, numberedBodies(10, 20)...)
	consumer.close()
	sub.Stop(consumer.takeUnacked) // Stop requeues the ten unacked messages.

	consumer = newFakeConsumer(20)
	sub = nodeA.subscribeDurable("/topic-store/a", id, nil, consumer)
	for i := 10; i < 20; i++ {
		headerText, body := consumer.nextMessage(t)
		if body != fmt.Sprint(i) || !strings.Contains(headerText, "redelivered:true\n") {
			t.Errorf("got %q with %q, want %d, redelivered", body, headerText, i)
		}
	}
	consumer.close()
	sub.Stop(consumer.takeUnacked)
}

func TestDurableNamesAreScopedByOwner(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	// These ids would collide if identity and name were simply concatenated.
	ids := []storedtopic.DurableID{{Identity: "a", Name: "bc"}, {Identity: "ab", Name: "c"}, {Name: "abc"}, {Identity: "abc", Name: ""}, {Identity: "1:a", Name: "bc"}}
	for _, id := range ids {
		consumer := newFakeConsumer(1)
		sub := node.subscribeDurable("/topic-store/a", id, nil, consumer)
		sub.Stop(consumer.takeUnacked)
	}
	if got := len(node.storeConsumerNames()); got != len(ids) {
		t.Errorf("consumers: got %d, want %d", got, len(ids))
	}
	for _, name := range node.storeConsumerNames() {
		if len(name) != 18 || !strings.HasPrefix(name, "d_") {
			t.Errorf("consumer %q, want d_ and 16 hex digits", name)
		}
	}
}

func TestDurableNamingsDoNotCollide(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	ids := []storedtopic.DurableID{
		{Identity: "a", Name: "bc"},
		{Identity: "a", ClientID: "b", Name: "c"},
		{Identity: "a", ClientID: "b", Name: `""c`},
		{Identity: "a", ClientID: `b""`, Name: "c"},
		{Identity: `a""b`, Name: "c"},
		{Identity: "a", Name: "bc", Naming: storedtopic.NamedByID},
		{Identity: "a", Name: "bc", Naming: storedtopic.NamedByQueueName},
		{Identity: "ab", Name: "c", Naming: storedtopic.NamedByQueueName},
		{Name: "bc", IsVirtualTopicQueue: true},
	}
	for _, id := range ids {
		consumer := newFakeConsumer(1)
		node.subscribeDurable("/topic-store/a", id, nil, consumer).Stop(consumer.takeUnacked)
	}
	if got := len(node.storeConsumerNames()); got != len(ids) {
		t.Errorf("consumers: got %d, want %d", got, len(ids))
	}
}

// TestAttachedDurableDoesNotExpire checks a subscriber that has no credit, and so sends neither pulls nor acks.
func TestAttachedDurableDoesNotExpire(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, nil)
	c := newFakeConsumer(0)
	sub := node.subscribeDurable("/topic-store/a", storedtopic.DurableID{Name: "n", Expires: time.Second}, nil, c)
	time.Sleep(2500 * time.Millisecond) // NATS adds up to a second to the expiry.
	if len(node.storeConsumerNames()) != 1 {
		t.Error("the subscription expired while a subscriber was attached")
	}
	sub.Stop(c.takeUnacked)
}

func TestDurableChangesAreRefused(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	consumer := newFakeConsumer(1)
	node.subscribeDurable("/topic-store/a", id, &stream.StartPosition{Kind: stream.StartAge, Age: time.Hour}, consumer).Stop(consumer.takeUnacked)
	for _, tt := range []struct {
		destination string
		start       *stream.StartPosition
		want        error
	}{
		{"/topic-store/a", nil, nil},
		{"/topic-store/a", &stream.StartPosition{Kind: stream.StartAge, Age: 60 * time.Minute}, nil},
		{"/topic-store/a", &stream.StartPosition{Kind: stream.StartAge, Age: time.Minute}, storedtopic.ErrDurableStartMismatch},
		{"/topic-store/a", &stream.StartPosition{}, storedtopic.ErrDurableStartMismatch},
		{"/topic-store/b", nil, storedtopic.ErrDurableDestinationMismatch},
		{"/topic-store/>", nil, storedtopic.ErrDurableDestinationMismatch},
	} {
		sub, err := node.trySubscribeDurable(tt.destination, id, tt.start, consumer)
		if !errors.Is(err, tt.want) {
			t.Errorf("%s from %v: got %v, want %v", tt.destination, tt.start, err, tt.want)
		}
		if sub != nil {
			sub.Stop(consumer.takeUnacked)
		}
	}
}

func TestDurableLimit(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, func(cfg *bridge.Config) { cfg.Limits.Durables = 2 })
	consumer := newFakeConsumer(1)
	for _, name := range []string{"one", "two", "one"} {
		node.subscribeDurable("/topic-store/a", storedtopic.DurableID{Name: name}, nil, consumer).Stop(consumer.takeUnacked)
	}
	if _, err := node.trySubscribeDurable("/topic-store/a", storedtopic.DurableID{Name: "three"}, nil, consumer); !errors.Is(err, storedtopic.ErrDurableLimit) {
		t.Errorf("got %v, want %v", err, storedtopic.ErrDurableLimit)
	}
}

func TestDurableDelete(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, nil)
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	route := node.route("/topic-store/a", router.Subscribe)
	if err := node.StoredTopics.DeleteDurable(route, id); !errors.Is(err, storedtopic.ErrNoDurable) {
		t.Errorf("deleting an unknown subscription: got %v, want %v", err, storedtopic.ErrNoDurable)
	}
	consumer := &lossReportingConsumer{fakeConsumer: newFakeConsumer(1), lossErrors: make(chan error, 1)}
	sub, err := node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
		Route: route, ID: id, DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, MaxUnacked: 1,
		AckTimeout: defaultAckTimeoutPolicy, Receiver: consumer,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { sub.Stop(consumer.takeUnacked) }()
	node.waitForPullOnStoreStream()
	if err := node.StoredTopics.DeleteDurable(route, id); err != nil {
		t.Fatal(err)
	}
	if err := awaitResult(t, "NotifyFailure", consumer.lossErrors); !errors.Is(err, storedtopic.ErrNoDurable) {
		t.Errorf("the attachment got %v, want %v", err, storedtopic.ErrNoDurable)
	}
}

// lossReportingConsumer is a fakeConsumer that passes every call of NotifyFailure to its channel.
type lossReportingConsumer struct {
	*fakeConsumer
	lossErrors chan error
}

func (l *lossReportingConsumer) NotifyFailure(err error) { l.lossErrors <- err }

// TestRedeliveredAfterUncleanShutdown checks that messages stored before a start are flagged as redelivered only if the
// previous shutdown was unclean.
func TestRedeliveredAfterUncleanShutdown(t *testing.T) {
	t.Parallel()
	for _, wasCleanShutdown := range []bool{true, false} {
		srv := startNATS(t)
		node := newNodeOnServer(t, srv, nil)
		id := storedtopic.DurableID{Name: "n"}
		consumer := newFakeConsumer(1)
		node.subscribeDurable("/topic-store/a", id, nil, consumer).Stop(consumer.takeUnacked)
		node.mustSend("/topic-store/a", "before")
		node = newNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.Watermarks.WasCleanShutdown = wasCleanShutdown })
		node.mustSend("/topic-store/a", "after")
		consumer = newFakeConsumer(2)
		sub := node.subscribeDurable("/topic-store/a", id, nil, consumer)
		headerText, _ := consumer.nextMessage(t)
		if got := strings.Contains(headerText, "redelivered:true"); got == wasCleanShutdown {
			t.Errorf("clean stop %t: redelivered is %t", wasCleanShutdown, got)
		}
		if headerText, _ = consumer.nextMessage(t); strings.Contains(headerText, "redelivered:true") {
			t.Errorf("clean stop %t: a message stored after the start is flagged as redelivered", wasCleanShutdown)
		}
		sub.Stop(consumer.takeUnacked)
	}
}

// TestWatermarksSurviveCleanShutdown checks that messages stored before a crash stay flagged as redelivered across
// later clean restarts. The watermark, which is the highest flagged sequence, is dropped once all subscriptions have
// read past it.
func TestWatermarksSurviveCleanShutdown(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	streamsByDestination := map[string]string{"/topic-store/a": "STORE", "/topic/a": "DURABLE_TOPICS", "/topic/kept": "TOPICS"}
	runNode := func(wasCleanShutdown bool, watermarks map[string]uint64, action func(node *testNode, destination string, c *fakeConsumer)) map[string]uint64 {
		t.Helper()
		node := newNodeOnServer(t, srv, func(cfg *bridge.Config) {
			cfg.Watermarks.WasCleanShutdown, cfg.Watermarks.MaxDeliveredSeqByStream, cfg.StoredTopics = wasCleanShutdown, watermarks, []string{"kept"}
		})
		for destination := range streamsByDestination {
			action(node, destination, newFakeConsumer(1))
		}
		return node.stopBridge()
	}
	runNode(true, nil, func(node *testNode, destination string, c *fakeConsumer) {
		node.subscribeDurable(destination, storedtopic.DurableID{Name: destination}, nil, c).Stop(c.takeUnacked)
		node.mustSend(destination, "x")
	})
	watermarksAfterCrash := runNode(false, nil, func(*testNode, string, *fakeConsumer) {})
	watermarksAfterRestart := runNode(true, watermarksAfterCrash, func(*testNode, string, *fakeConsumer) {})
	for _, stream := range streamsByDestination {
		if watermarksAfterCrash[stream] != 1 || watermarksAfterRestart[stream] != 1 {
			t.Errorf("%s: got the watermarks %d and %d, want 1 and 1", stream, watermarksAfterCrash[stream], watermarksAfterRestart[stream])
		}
	}
	watermarksAfterReading := runNode(true, watermarksAfterRestart, func(node *testNode, destination string, c *fakeConsumer) {
		sub := node.subscribeDurable(destination, storedtopic.DurableID{Name: destination}, nil, c)
		if headerText, _ := c.nextMessage(t); !strings.Contains(headerText, "redelivered:true") {
			t.Errorf("%s: %q lacks redelivered:true", destination, headerText)
		}
		node.ackAll(c)
		sub.Stop(c.takeUnacked)
	})
	if len(watermarksAfterReading) > 0 {
		t.Errorf("got the watermarks %v after reading all messages, want none", watermarksAfterReading)
	}
}

// TestUnackedAreRedeliveredFirstAfterCrash checks that a new bridge redelivers the unacked messages of a crashed bridge
// at once, before newer messages, and does not redeliver acked messages.
func TestUnackedAreRedeliveredFirstAfterCrash(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	node := newNodeOnServer(t, srv, nil)
	id := storedtopic.DurableID{Name: "n"}
	consumer := newFakeConsumer(6)
	sub := node.subscribeDurable("/topic-store/a", id, nil, consumer)
	defer func() { sub.Stop(consumer.takeUnacked) }()
	node.mustSend("/topic-store/a", numberedBodies(0, 10)...)
	consumer.expectBodies(t, numberedBodies(0, 6)...)
	consumer.mu.Lock()
	// Read the unacked deliveries without calling takeUnacked, which would free the prefetch and let more messages
	// arrive.
	unacked := consumer.unacked
	consumer.mu.Unlock()
	ackResult := make(chan error, 1)
	node.Streams.AckWithConfirmation([]stream.Delivery{unacked[0], unacked[3]}, func(err error) { ackResult <- err })
	if err := awaitResult(t, "AckWithConfirmation", ackResult); err != nil {
		t.Fatal(err)
	}

	restartedNode := newNodeOnServer(t, srv, nil)
	secondConsumer := newFakeConsumer(10)
	secondSub := restartedNode.subscribeDurable("/topic-store/a", id, nil, secondConsumer)
	defer func() { secondSub.Stop(secondConsumer.takeUnacked) }()
	secondConsumer.expectBodies(t, "1", "2", "4", "5", "6", "7", "8", "9")
}
