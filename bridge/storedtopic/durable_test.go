package storedtopic_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

func TestDurableResumesOnAnotherNode(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	nodeA, nodeB := bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNodeOnServer(t, srv, nil)
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	startAtFirstMessage := &stream.StartPosition{Kind: stream.StartFirst}
	nodeA.MustSend("/topic-store/a", bridgetest.NumberedBodies(0, 20)...)

	consumer := bridgetest.NewConsumer(10)
	sub := nodeA.SubscribeDurable("/topic-store/a", id, startAtFirstMessage, consumer)
	consumer.ExpectBodies(t, bridgetest.NumberedBodies(0, 10)...)
	consumer.Close()
	nodeA.AckAll(consumer)
	sub.Stop(consumer.TakeUnacked)

	consumer = bridgetest.NewConsumer(10)
	sub = nodeB.SubscribeDurable("/topic-store/a", id, startAtFirstMessage, consumer)
	consumer.ExpectBodies(t, bridgetest.NumberedBodies(10, 20)...)
	consumer.Close()
	sub.Stop(consumer.TakeUnacked) // Stop requeues the ten unacked messages.

	consumer = bridgetest.NewConsumer(20)
	sub = nodeA.SubscribeDurable("/topic-store/a", id, nil, consumer)
	for i := 10; i < 20; i++ {
		headerText, body := consumer.NextMessage(t)
		if body != fmt.Sprint(i) || !strings.Contains(headerText, "redelivered:true\n") {
			t.Errorf("got %q with %q, want %d, redelivered", body, headerText, i)
		}
	}
	consumer.Close()
	sub.Stop(consumer.TakeUnacked)
}

func TestDurableNamesAreScopedByOwner(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	// These ids would collide if identity and name were simply concatenated.
	ids := []storedtopic.DurableID{{Identity: "a", Name: "bc"}, {Identity: "ab", Name: "c"}, {Name: "abc"}, {Identity: "abc", Name: ""}, {Identity: "1:a", Name: "bc"}}
	for _, id := range ids {
		consumer := bridgetest.NewConsumer(1)
		sub := node.SubscribeDurable("/topic-store/a", id, nil, consumer)
		sub.Stop(consumer.TakeUnacked)
	}
	if got := len(node.StoreConsumerNames()); got != len(ids) {
		t.Errorf("consumers: got %d, want %d", got, len(ids))
	}
	for _, name := range node.StoreConsumerNames() {
		if len(name) != 34 || !strings.HasPrefix(name, "d_") {
			t.Errorf("consumer %q, want d_ and 32 hex digits", name)
		}
	}
}

func TestDurableNamingsDoNotCollide(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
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
		consumer := bridgetest.NewConsumer(1)
		node.SubscribeDurable("/topic-store/a", id, nil, consumer).Stop(consumer.TakeUnacked)
	}
	if got := len(node.StoreConsumerNames()); got != len(ids) {
		t.Errorf("consumers: got %d, want %d", got, len(ids))
	}
}

// TestAttachedDurableDoesNotExpire checks a subscriber that has no credit, and so sends neither pulls nor acks.
func TestAttachedDurableDoesNotExpire(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		c := bridgetest.NewConsumer(0)
		sub := node.SubscribeDurable("/topic-store/a", storedtopic.DurableID{Name: "n", Expires: time.Second}, nil, c)
		time.Sleep(5 * time.Second) // NATS adds up to a second to the expiry.
		if len(node.StoreConsumerNames()) != 1 {
			t.Error("the subscription expired while a subscriber was attached")
		}
		sub.Stop(c.TakeUnacked)
	})
}

func TestDurableChangesAreRefused(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	consumer := bridgetest.NewConsumer(1)
	node.SubscribeDurable("/topic-store/a", id, &stream.StartPosition{Kind: stream.StartAge, Age: time.Hour}, consumer).Stop(consumer.TakeUnacked)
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
		sub, err := node.TrySubscribeDurable(tt.destination, id, tt.start, consumer)
		if !errors.Is(err, tt.want) {
			t.Errorf("%s from %v: got %v, want %v", tt.destination, tt.start, err, tt.want)
		}
		if sub != nil {
			sub.Stop(consumer.TakeUnacked)
		}
	}
}

func TestDurableLimit(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.Limits.Durables = 2 })
	consumer := bridgetest.NewConsumer(1)
	for _, name := range []string{"one", "two", "one"} {
		node.SubscribeDurable("/topic-store/a", storedtopic.DurableID{Name: name}, nil, consumer).Stop(consumer.TakeUnacked)
	}
	if _, err := node.TrySubscribeDurable("/topic-store/a", storedtopic.DurableID{Name: "three"}, nil, consumer); !errors.Is(err, storedtopic.ErrDurableLimit) {
		t.Errorf("got %v, want %v", err, storedtopic.ErrDurableLimit)
	}
}

func TestDurableDelete(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		id := storedtopic.DurableID{Identity: "me", Name: "n"}
		route := node.Route("/topic-store/a", router.Subscribe)
		if err := node.StoredTopics.DeleteDurable(route, id); !errors.Is(err, storedtopic.ErrNoDurable) {
			t.Errorf("deleting an unknown subscription: got %v, want %v", err, storedtopic.ErrNoDurable)
		}
		consumer := &bridgetest.LossReportingConsumer{Consumer: bridgetest.NewConsumer(1), LossErrors: make(chan error, 1)}
		sub, err := node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
			Route: route, ID: id, DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, MaxUnacked: 1,
			AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: consumer,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		waitForPullOnStoreStream(node)
		if err := node.StoredTopics.DeleteDurable(route, id); err != nil {
			t.Fatal(err)
		}
		if err := bridgetest.AwaitResult(t, "NotifyFailure", consumer.LossErrors); !errors.Is(err, storedtopic.ErrNoDurable) {
			t.Errorf("the attachment got %v, want %v", err, storedtopic.ErrNoDurable)
		}
	})
}

// TestRedeliveredAfterUncleanShutdown checks that messages stored before a start are flagged as redelivered only if the
// previous shutdown was unclean.
func TestRedeliveredAfterUncleanShutdown(t *testing.T) {
	t.Parallel()
	for _, wasCleanShutdown := range []bool{true, false} {
		srv := bridgetest.StartNATS(t)
		node := bridgetest.NewNodeOnServer(t, srv, nil)
		id := storedtopic.DurableID{Name: "n"}
		consumer := bridgetest.NewConsumer(1)
		node.SubscribeDurable("/topic-store/a", id, nil, consumer).Stop(consumer.TakeUnacked)
		node.MustSend("/topic-store/a", "before")
		node = bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.Watermarks.WasCleanShutdown = wasCleanShutdown })
		node.MustSend("/topic-store/a", "after")
		consumer = bridgetest.NewConsumer(2)
		sub := node.SubscribeDurable("/topic-store/a", id, nil, consumer)
		headerText, _ := consumer.NextMessage(t)
		if got := strings.Contains(headerText, "redelivered:true"); got == wasCleanShutdown {
			t.Errorf("clean stop %t: redelivered is %t", wasCleanShutdown, got)
		}
		if headerText, _ = consumer.NextMessage(t); strings.Contains(headerText, "redelivered:true") {
			t.Errorf("clean stop %t: a message stored after the start is flagged as redelivered", wasCleanShutdown)
		}
		sub.Stop(consumer.TakeUnacked)
	}
}

// TestWatermarksSurviveCleanShutdown checks that messages stored before a crash stay flagged as redelivered across
// later clean restarts. The watermark, which is the highest flagged sequence, is dropped once all subscriptions have
// read past it.
func TestWatermarksSurviveCleanShutdown(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	streamsByDestination := map[string]string{"/topic-store/a": "STORE", "/topic/a": "DURABLE_TOPICS", "/topic/kept": "TOPICS"}
	runNode := func(wasCleanShutdown bool, watermarks map[string]uint64, action func(node *bridgetest.Node, destination string, c *bridgetest.Consumer)) map[string]uint64 {
		t.Helper()
		node := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) {
			cfg.Watermarks.WasCleanShutdown, cfg.Watermarks.MaxDeliveredSeqByStream, cfg.StoredTopics = wasCleanShutdown, watermarks, []string{"kept"}
		})
		for destination := range streamsByDestination {
			action(node, destination, bridgetest.NewConsumer(1))
		}
		return node.StopBridge()
	}
	runNode(true, nil, func(node *bridgetest.Node, destination string, c *bridgetest.Consumer) {
		node.SubscribeDurable(destination, storedtopic.DurableID{Name: destination}, nil, c).Stop(c.TakeUnacked)
		node.MustSend(destination, "x")
	})
	watermarksAfterCrash := runNode(false, nil, func(*bridgetest.Node, string, *bridgetest.Consumer) {})
	watermarksAfterRestart := runNode(true, watermarksAfterCrash, func(*bridgetest.Node, string, *bridgetest.Consumer) {})
	for _, stream := range streamsByDestination {
		if watermarksAfterCrash[stream] != 1 || watermarksAfterRestart[stream] != 1 {
			t.Errorf("%s: got the watermarks %d and %d, want 1 and 1", stream, watermarksAfterCrash[stream], watermarksAfterRestart[stream])
		}
	}
	watermarksAfterReading := runNode(true, watermarksAfterRestart, func(node *bridgetest.Node, destination string, c *bridgetest.Consumer) {
		sub := node.SubscribeDurable(destination, storedtopic.DurableID{Name: destination}, nil, c)
		if headerText, _ := c.NextMessage(t); !strings.Contains(headerText, "redelivered:true") {
			t.Errorf("%s: %q lacks redelivered:true", destination, headerText)
		}
		node.AckAll(c)
		sub.Stop(c.TakeUnacked)
	})
	if len(watermarksAfterReading) > 0 {
		t.Errorf("got the watermarks %v after reading all messages, want none", watermarksAfterReading)
	}
}

// TestUnackedAreRedeliveredFirstAfterCrash checks that a new bridge redelivers the unacked messages of a crashed bridge
// at once, before newer messages, and does not redeliver acked messages.
func TestUnackedAreRedeliveredFirstAfterCrash(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, nil)
	id := storedtopic.DurableID{Name: "n"}
	consumer := bridgetest.NewConsumer(6)
	sub := node.SubscribeDurable("/topic-store/a", id, nil, consumer)
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	node.MustSend("/topic-store/a", bridgetest.NumberedBodies(0, 10)...)
	consumer.ExpectBodies(t, bridgetest.NumberedBodies(0, 6)...)
	consumer.Mu.Lock()
	// Read the unacked deliveries without calling TakeUnacked, which would free the prefetch and let more messages
	// arrive.
	unacked := consumer.Unacked
	consumer.Mu.Unlock()
	ackResult := make(chan error, 1)
	node.Streams.AckWithConfirmation([]stream.Delivery{unacked[0], unacked[3]}, func(err error) { ackResult <- err })
	if err := bridgetest.AwaitResult(t, "AckWithConfirmation", ackResult); err != nil {
		t.Fatal(err)
	}

	restartedNode := bridgetest.NewNodeOnServer(t, srv, nil)
	secondConsumer := bridgetest.NewConsumer(10)
	secondSub := restartedNode.SubscribeDurable("/topic-store/a", id, nil, secondConsumer)
	defer func() { secondSub.Stop(secondConsumer.TakeUnacked) }()
	secondConsumer.ExpectBodies(t, "1", "2", "4", "5", "6", "7", "8", "9")
}

// TestDurableAfterFailedStreamUpdate subscribes while NATS cannot write the stream's new subject to disk. NATS reports
// that subject until it restarts. A repeated SUBSCRIBE must not rely on it.
func TestDurableAfterFailedStreamUpdate(t *testing.T) {
	t.Parallel()
	opts := server.Options{DontListen: true, StoreDir: natstest.StoreDir(t)}
	srv := bridgetest.StartNATSWith(t, opts)
	node := bridgetest.NewNodeOnServer(t, srv, nil)
	id, consumer := storedtopic.DurableID{Name: "n"}, bridgetest.NewConsumer(1)
	node.SubscribeDurable("/topic/other", storedtopic.DurableID{Name: "other"}, nil, consumer).Stop(consumer.TakeUnacked)

	unblock := natstest.BlockWrites(t, filepath.Join(natstest.StreamDir(opts.StoreDir, "DURABLE_TOPICS"), "meta.inf"))
	for attempt := range 3 {
		if attempt == 2 {
			node.StoredTopics.RefreshIndex() // The node now regards the topic as stored.
		}
		if sub, err := node.TrySubscribeDurable("/topic/a", id, nil, consumer); err == nil {
			t.Errorf("attempt %d succeeded although the topic is not on disk", attempt)
			sub.Stop(consumer.TakeUnacked)
		}
	}
	unblock()
	node.SubscribeDurable("/topic/a", id, nil, consumer).Stop(consumer.TakeUnacked)
	node.StopBridge()
	srv.Shutdown()
	srv.WaitForShutdown()

	node = bridgetest.NewNodeOnServer(t, bridgetest.StartNATSWith(t, opts), nil)
	if got, want := storedSubjects(node, "DURABLE_TOPICS"), []string{"a", "other"}; !slices.Equal(got, want) {
		t.Errorf("after a restart: got the subjects %v, want %v", got, want)
	}
}
