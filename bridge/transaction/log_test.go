package transaction_test

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestRedriveReportsUnexaminedMessages checks that a redrive that runs out of time says so, even if it moved nothing.
func TestRedriveReportsUnexaminedMessages(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.StoreDeadLetter("letter")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if result, err := node.NewRedoLog(&bridgetest.LogBuffer{}).Redrive(ctx, "dlq.x", transaction.Selection{}); err != nil || !result.HasMoreMessages || result.MovedCount != 0 {
		t.Errorf("got %+v, %v, want more messages and none moved", result, err)
	}
}

// TestRedriveWaitsForNATS checks that a redrive does not mistake a slow response for an empty dead-letter queue.
func TestRedriveWaitsForNATS(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		node := bridgetest.NewNodeOnServer(t, srv, nil)
		node.StoreDeadLetter("1")
		node.Broker = bridgetest.InProcessBroker(t, hookedConn{provider: srv, onRead: func(data []byte) {
			if bytes.Contains(data, []byte("$JS.ACK.")) {
				time.Sleep(1500 * time.Millisecond) // This is longer than nats.go waits for the response to a pull.
			}
		}})
		if result, err := node.NewRedoLog(&bridgetest.LogBuffer{}).Redrive(t.Context(), "dlq.x", transaction.Selection{}); err != nil || result.MovedCount != 1 {
			t.Errorf("got %+v, %v, want 1 moved", result, err)
		}
	})
}

// TestRedriveUnderEachPolicy checks that a redrive moves all messages out of a dead-letter queue, for shared, exclusive
// and prioritized queues. The queue holds more messages than one pull request fetches. Its stream also holds an
// internal message that is never delivered, so the redrive must cope with a last pull request that returns no message.
func TestRedriveUnderEachPolicy(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]queue.Settings{"shared": {}, "exclusive": {IsExclusive: true}, "prioritized": {IsPrioritized: true}} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(settings))
			const deadLetterCount = 110
			for range deadLetterCount {
				node.StoreDeadLetter("letter")
			}
			if _, err := node.Conn.Request("_natstomp.once."+queue.StreamName("dlq.x")+".id", nil, poll.Timeout); err != nil {
				t.Fatal(err)
			}
			if result, err := node.NewRedoLog(&bridgetest.LogBuffer{}).Redrive(t.Context(), "dlq.x", transaction.Selection{}); err != nil || result.MovedCount != deadLetterCount {
				t.Errorf("got %+v, %v, want %d moved", result, err, deadLetterCount)
			}
		}))
	}
}

// TestRedriveWithMaxAckPending checks that a redrive moves all messages although the dead-letter queue's consumer
// limits the number of unacked messages. At that limit, JetStream does not respond even to a no-wait pull request.
func TestRedriveWithMaxAckPending(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, func(*bridge.Config) {})
		for range 3 {
			node.StoreDeadLetter("letter")
		}
		c, err := node.JS.Consumer(t.Context(), queue.StreamName("dlq.x"), stream.DurableName)
		if err != nil {
			t.Fatal(err)
		}
		cfg := c.CachedInfo().Config
		cfg.MaxAckPending = 2
		if _, err := node.JS.UpdateConsumer(t.Context(), queue.StreamName("dlq.x"), cfg); err != nil {
			t.Fatal(err)
		}
		if result, err := node.NewRedoLog(&bridgetest.LogBuffer{}).Redrive(t.Context(), "dlq.x", transaction.Selection{}); err != nil || result.MovedCount != 3 {
			t.Errorf("got %+v, %v, want 3 moved", result, err)
		}
	})
}

// TestOrphanedMarkersAreRemovedAfterCrash checks the cleanup of markers, which are stored messages that prevent
// duplicates. A node crashes just after deleting a redo record, so recovery must remove that record's markers. The
// marker that stores the client's transaction id must remain.
func TestOrphanedMarkersAreRemovedAfterCrash(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.StoredTopics = []string{"kept"} })
	sends := []bridge.Send{node.NewSend("/topic/kept", "1", bridge.SendOptions{})}
	if err := bridgetest.CommitWithRecord(node.NewRedoLog(&bridgetest.LogBuffer{}), transaction.Transaction{DedupIDs: []string{"mine"}, DedupIDRetention: time.Hour, Sends: sends}); err != nil {
		t.Fatal(err)
	}
	redoLogStream, err := node.JS.Stream(t.Context(), "natstomp_redo")
	if err != nil {
		t.Fatal(err)
	}
	if err := redoLogStream.Purge(t.Context(), jetstream.WithPurgeSubject("_natstomp.redo.>")); err != nil {
		t.Fatal(err)
	}
	if err := node.NewRedoLog(&bridgetest.LogBuffer{}).Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	info, err := redoLogStream.Info(t.Context(), jetstream.WithSubjectFilter(">"))
	if err != nil {
		t.Fatal(err)
	}
	if got := slices.Collect(maps.Keys(info.State.Subjects)); len(got) != 1 || !strings.HasSuffix(got[0], ".mine") {
		t.Errorf("got %q, want the marker of the client's id alone", got)
	}
}

// TestDeadLetteringRemovedMessageIsLogged checks that the log names a message that could not be dead-lettered because
// it was no longer in its queue.
func TestDeadLetteringRemovedMessageIsLogged(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/x", "1")
	consumer := bridgetest.NewConsumer(1)
	sub := node.Subscribe("/queue/x", consumer)
	defer sub.Stop(consumer.TakeUnacked)
	consumer.NextMessage(t)
	if _, err := node.Broker.PurgeSubject(t.Context(), queue.StreamName("x"), ">"); err != nil {
		t.Fatal(err)
	}
	log, done := &bridgetest.LogBuffer{}, make(chan error, 1)
	node.NewRedoLog(log).MoveToDLQ(transaction.DeadLetter{Delivery: consumer.TakeUnacked()[0], SourceRoute: node.Route("/queue/x", router.Subscribe), Done: func(err error) { done <- err }})
	if err := bridgetest.AwaitResult(t, "MoveToDLQ", done); !errors.Is(err, transaction.ErrAlreadyAcked) || !strings.Contains(log.String(), "channel=x sequence=1") {
		t.Errorf("got %v and the log %q, want the message named", err, log)
	}
}
