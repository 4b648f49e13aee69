package queue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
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
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDeletionSparesSubscribedQueuesExternal repeats TestDeletionSparesSubscribedQueues with two nodes on an external
// NATS server.
func TestDeletionSparesSubscribedQueuesExternal(t *testing.T) {
	tier.Long(t)
	// This test is not parallel, because its busy loops would starve other tests of CPU time.
	srv := bridgetest.StartExternalNATS(t)
	checkDeletionRacesWithUse(t, bridgetest.NewExternalNode(t, srv, nil).Node, bridgetest.NewExternalNode(t, srv, nil).Node)
}

// TestQueuesExpireDuringOutage lets another node delete a disconnected node's queues. After the reconnect, the
// subscription and the pending SENDs must continue on recreated queues. The old queues must not count as lost.
func TestQueuesExpireDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		node := bridgetest.NewExternalNode(t, srv, withExpiry(3*time.Second))
		consumer := bridgetest.NewConsumer(10)
		sub := node.Subscribe("/queue/read", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		results := make(chan error, 10)
		node.SendNumberedMessages("/queue/sent", 0, 1, results)
		bridgetest.ExpectSuccesses(t, results, 1)
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		node.SendNumberedMessages("/queue/sent", 1, 4, results)
		bridgetest.NewExternalNode(t, srv, withExpiry(3*time.Second))
		poll.True(t, "the queues are deleted", func() bool { return !queueExists(node.Node, "read") && !queueExists(node.Node, "sent") })
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 3)
		if got, want := node.StoredBodies(queue.StreamName("sent")), []string{"1", "2", "3"}; !slices.Equal(got, want) {
			t.Errorf("stored: got %q, want %q", got, want)
		}
		if err := node.Send("/queue/read", "x"); err != nil {
			t.Error(err)
		}
		if _, got := consumer.NextMessage(t); got != "x" {
			t.Errorf("got %q, want x", got)
		}
		if lostStreamCount := node.Stats().LostStreams; lostStreamCount > 0 {
			t.Errorf("%d streams count as lost", lostStreamCount)
		}
	})
}

// TestRemovedSubjectIsRestoredExternal is TestRemovedSubjectIsRestored on an external NATS server.
func TestRemovedSubjectIsRestoredExternal(t *testing.T) {
	t.Parallel()
	receivedNumbers := sendAfterSubjectRemoval(t, bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil).Node)
	slices.Sort(receivedNumbers) // Messages in flight when the subject was restored may overtake earlier ones.
	for i, got := range receivedNumbers {
		if got != i {
			t.Fatalf("message %d: got %d", i, got)
		}
	}
}

// TestHalfDeletedQueueIsEvicted simulates a node that crashed while deleting a queue, after removing the subject from
// the queue's stream. At the queue limit, that queue must still be deleted to make room for a new queue.
func TestHalfDeletedQueueIsEvicted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		crashedNode := bridgetest.NewExternalNode(t, srv, nil)
		if err := crashedNode.Queues.Ensure(crashedNode.Route("/queue/left", router.Send), ""); err != nil {
			t.Fatal(err)
		}
		removeSubject(crashedNode.Node, "left")
		node := bridgetest.NewExternalNode(t, srv, func(cfg *bridge.Config) { cfg.Limits.Queues = 1 })
		if err := node.Send("/queue/next", "x"); err != nil {
			t.Error(err)
		}
		if queueExists(node.Node, "left") {
			t.Error("the empty queue still exists")
		}
	})
}

// TestForeignQueueDoesNotExpire checks that natstomp does not delete a queue stream that it did not create.
func TestForeignQueueDoesNotExpire(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		node := bridgetest.NewExternalNode(t, srv, withExpiry(time.Second))
		_, err := node.JS.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: queue.StreamName("foreign"), Subjects: []string{"stomp.queue.foreign"}, Retention: jetstream.WorkQueuePolicy,
		})
		if err != nil {
			t.Fatal(err)
		}
		for i, channel := range []string{"foreign", "own"} {
			consumer := bridgetest.NewConsumer(1)
			sub := node.Subscribe("/queue/"+channel, consumer)
			node.MustSend("/queue/"+channel, strconv.Itoa(i))
			consumer.NextMessage(t)
			node.AckAllAndStop(sub, consumer)
		}
		poll.True(t, "the queue created by natstomp is deleted", func() bool { return !queueExists(node.Node, "own") })
		if !queueExists(node.Node, "foreign") {
			t.Error("the foreign stream was deleted")
		}
	})
}

// TestQueueOfCrashedNodeExpires crashes the only node that uses a queue. Another node must delete the queue when it
// expires, although that node has never used the queue.
func TestQueueOfCrashedNodeExpires(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		crashedNode := bridgetest.NewExternalNode(t, srv, nil)
		consumer := bridgetest.NewConsumer(1)
		sub := subscribeWithExpiry(crashedNode.Node, "/queue/orphan", time.Second, consumer)
		crashedNode.Proxy.Disconnect()
		crashedNode.WaitDisconnected()
		node := bridgetest.NewExternalNode(t, srv, nil)
		poll.True(t, "the queue is deleted", func() bool { return !queueExists(node.Node, "orphan") })
		sub.Stop(consumer.TakeUnacked)
	})
}

// TestDedupDuringOutage checks deduplication when PubAcks are lost and the bridge resends single messages and batches.
// Duplicates must be skipped, and all other messages must be stored exactly once.
func TestDedupDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		streamName := queue.StreamName("ids")
		dedupOptions := func(id string) bridge.SendOptions { return bridge.SendOptions{DedupID: id} }
		results := make(chan error, 1)
		send := func(id string) error {
			node.SendQueue(node.NewSend("/queue/ids", id, dedupOptions(id)), func(err error) { results <- err })
			return bridgetest.AwaitResult(t, "SendQueue", results)
		}
		if err := send("a"); err != nil {
			t.Fatal(err)
		}
		if err := send("a"); !errors.Is(err, stream.ErrDuplicate) {
			t.Errorf("a duplicate: got %v, want %v", err, stream.ErrDuplicate)
		}
		node.Proxy.DropResponses()
		node.SendQueue(node.NewSend("/queue/ids", "a", dedupOptions("a")), func(err error) { results <- err })
		retriesBefore := node.Stats().PublishRetries
		node.Proxy.Disconnect()
		node.Proxy.Restore()
		if err := bridgetest.AwaitResult(t, "SendQueue", results); !errors.Is(err, stream.ErrDuplicate) || node.Stats().PublishRetries == retriesBefore {
			t.Errorf("a duplicate that was retried: got %v, want %v", err, stream.ErrDuplicate)
		}
		sendBatch := func(ids ...string) {
			var sends []bridge.Send
			for _, id := range ids {
				o := dedupOptions(id)
				if id == "-" {
					o = bridge.SendOptions{}
				}
				sends = append(sends, node.NewSend("/queue/ids", id, o))
			}
			node.SendBatch(sends, func(err error) { results <- err })
		}
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		sendBatch("a", "b", "-")
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 1)
		node.Proxy.DropResponses()
		sendBatch("c", "-")
		node.WaitForStoredCount(streamName, 5)
		node.Proxy.Disconnect()
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 1)
		if got, want := node.StoredBodies(streamName), []string{"a", "b", "-", "c", "-"}; !slices.Equal(got, want) {
			t.Errorf("stored: got %q, want %q", got, want)
		}
		sendBatch("a", "b")
		if err := bridgetest.AwaitResult(t, "SendBatch", results); !errors.Is(err, stream.ErrDuplicate) {
			t.Errorf("a batch of duplicates: got %v, want %v", err, stream.ErrDuplicate)
		}
		if got := node.StoredBodies(streamName); len(got) != 5 {
			t.Errorf("a batch of duplicates was stored: %q", got)
		}
	})
}

// TestDelayDuringOutage sends delayed messages during an outage and while PubAcks are being lost. Each message must
// arrive exactly once, and not before it is due.
func TestDelayDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		results := make(chan error, 20)
		const delay = 400 * time.Millisecond
		sendDelayed := func(firstNumber, endNumber int) time.Time {
			due := time.Now().Add(delay) // No message is due before this time.
			for i := firstNumber; i < endNumber; i++ {
				o := bridge.SendOptions{Delay: delay}
				node.SendQueue(node.NewSend("/queue/late", strconv.Itoa(i), o), func(err error) { results <- err })
			}
			return due
		}
		sendDelayed(0, 1)
		bridgetest.ExpectSuccesses(t, results, 1)
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		sendDelayed(1, 10)
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 9)
		node.WaitForStoredCount(queue.StreamName("late"), 10)
		node.Proxy.DropResponses()
		due := sendDelayed(10, 20)
		node.WaitForStoredCount(queue.StreamName("late"), 20)
		node.Proxy.Disconnect()
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 10)
		consumer := bridgetest.NewConsumer(100)
		sub := node.Subscribe("/queue/late", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		got := map[string]bool{}
		for range 20 {
			_, body := consumer.NextMessage(t)
			if i, err := strconv.Atoi(body); err != nil || got[body] || i >= 10 && time.Now().Before(due) {
				t.Errorf("got %q again or early", body)
			}
			got[body] = true
		}
	})
}

// TestUnavailableErrors checks which errors mean that NATS is temporarily unavailable. For these errors a client is
// told that NATS is unavailable, instead of getting an internal error.
func TestUnavailableErrors(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]bool{
		nats.ErrConnectionClosed: true, nats.ErrDisconnected: true, nats.ErrTimeout: true, nats.ErrNoResponders: true,
		nats.ErrConnectionDraining: true, context.DeadlineExceeded: true, stream.ErrTimeout: true,
		&jetstream.APIError{Code: 503}: true, &jetstream.APIError{Code: 400}: false, stream.ErrQueueFull: false, stream.ErrNoStorage: false,
	} {
		if got := stream.IsUnavailable(fmt.Errorf("doing: %w", err)); got != want {
			t.Errorf("%v: got %v, want %v", err, got, want)
		}
	}
}

// TestUnfinishedDeletionNoticeExpires checks that a queue becomes usable again after a node announced its deletion and
// then crashed.
func TestUnfinishedDeletionNoticeExpires(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		deletionNotice := &nats.Msg{Subject: "_natstomp.queue.deleting", Header: nats.Header{"Natstomp-Node": {"other"}}, Data: []byte("silent")}
		if err := node.Conn.PublishMsg(deletionNotice); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		bubble.Settle()
		node.MustSend("/queue/silent", "x")
		bridgetest.ExpectElapsed(t, "the SEND", start, 5*time.Second, 5010*time.Millisecond)
	})
}

// TestFailedDeleteKeepsOwner checks that a node learns the owner of a queue that it first sees in a failed Delete.
func TestFailedDeleteKeepsOwner(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartExternalNATS(t)
	creator, node := bridgetest.NewExternalNode(t, srv, nil), bridgetest.NewExternalNode(t, srv, nil)
	route := creator.Route("/queue/owned", router.Send)
	if err := errors.Join(creator.Queues.Ensure(route, "eve"), creator.Send("/queue/owned", "x")); err != nil {
		t.Fatal(err)
	}
	if err := node.Queues.Delete(route); !errors.Is(err, queue.ErrInUse) {
		t.Fatalf("got %v, want ErrInUse", err)
	}
	if got := node.Queues.Owner(route); got != "eve" {
		t.Errorf("got owner %q, want eve", got)
	}
}
