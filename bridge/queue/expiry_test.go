package queue_test

import (
	"errors"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestRecreatedQueueDoesNotInheritExpiry checks that a node does not delete a queue because of an outdated expiry that
// it has cached. The test removes the expiry from the stream's metadata, as if the queue had been recreated without an
// expiry.
func TestRecreatedQueueDoesNotInheritExpiry(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node, c := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(1)
		sub := subscribeWithExpiry(node, "/queue/x", time.Second, c)
		info, err := node.Streams.StreamInfo(t.Context(), queue.StreamName("x"))
		if err != nil {
			t.Fatal(err)
		}
		delete(info.Config.Metadata, "natstomp_expires")
		if _, err := node.JS.UpdateStream(t.Context(), info.Config); err != nil {
			t.Fatal(err)
		}
		node.AckAllAndStop(sub, c)
		node.AckAllAndStop(subscribeWithExpiry(node, "/queue/later", 2*time.Second, c), c)
		poll.True(t, "a queue with a longer expiry is deleted", func() bool { return !queueExists(node, "later") })
		if !queueExists(node, "x") {
			t.Error("the queue without an expiry was deleted")
		}
	})
}

// TestExpiryCountsFromNodeCrash simulates a crash of the node that has a queue's only subscription. The queue's expiry
// period must start at the crash, even if the subscription had been idle for a long time.
func TestExpiryCountsFromNodeCrash(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const expiry = 10 * time.Second
		srv := bridgetest.StartExternalNATS(t)
		survivingNode, crashingNode := bridgetest.NewExternalNode(t, srv, withExpiry(expiry)), bridgetest.NewExternalNode(t, srv, withExpiry(expiry))
		consumer := bridgetest.NewConsumer(0) // This consumer sends no pull requests, so JetStream does not see it as a user of the queue.
		if err := survivingNode.Queues.Ensure(survivingNode.Route("/queue/x", router.Send), ""); err != nil {
			t.Fatal(err)
		}
		sub := crashingNode.Subscribe("/queue/x", consumer)
		time.Sleep(expiry * 3 / 4)
		crashedAt := time.Now()
		crashingNode.Proxy.Disconnect()
		poll.True(t, "the queue is deleted", func() bool { return !queueExists(survivingNode.Node, "x") })
		bridgetest.ExpectElapsed(t, "the expiry", crashedAt, expiry*3/4, expiry+time.Second)
		crashingNode.Proxy.Restore()
		consumer.Close()
		sub.Stop(consumer.TakeUnacked)
	})
}

// TestDeadLetterQueuesHaveSeparateLimit checks that MaxQueues applies separately to dead-letter queues and ordinary
// queues. A client that rejects messages of many topics reaches the limit for dead-letter queues. Ordinary queues can
// still be created afterwards.
func TestDeadLetterQueuesHaveSeparateLimit(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.Limits.Queues = 2 })
	consumer := bridgetest.NewConsumer(3)
	defer node.AckAllAndStop(node.SubscribeDurable("/topic-store/a/>", storedtopic.DurableID{Name: "n"}, nil, consumer), consumer)
	for _, topic := range []string{"1", "2", "3"} {
		node.MustSend("/topic-store/a/"+topic, topic)
		consumer.ExpectBodies(t, topic)
	}
	r, done := node.NewRedoLog(&bridgetest.LogBuffer{}), make(chan error, 1)
	for i, d := range consumer.TakeUnacked() {
		r.MoveToDLQ(transaction.DeadLetter{Delivery: d, SourceRoute: node.Route("/topic-store/a/>", router.Subscribe), Done: func(err error) { done <- err }})
		if err, want := bridgetest.AwaitResult(t, "MoveToDLQ", done), []error{nil, nil, queue.ErrLimit}[i]; !errors.Is(err, want) {
			t.Errorf("dead letter %d: got %v, want %v", i, err, want)
		}
	}
	node.MustSend("/queue/orders", "1")
	if err := node.Queues.Ensure(node.Route("/queue/empty", router.Send), ""); err != nil {
		t.Fatal(err)
	}
	// The limit is reached, so creating this queue must delete /queue/empty. That must work although the bridge has
	// just failed to make room for a dead-letter queue.
	node.MustSend("/queue/invoices", "1")
	if err := node.Send("/queue/third", "1"); !errors.Is(err, queue.ErrLimit) {
		t.Errorf("got %v, want %v", err, queue.ErrLimit)
	}
}

// TestDeadLetterQueueExpiresOnlyWhenEmpty checks that an idle expiry does not delete dead letters, and that it applies
// again after they have been consumed.
func TestDeadLetterQueueExpiresOnlyWhenEmpty(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, withExpiry(time.Second))
		node.MustSend("/queue/dlq/x", "letter")
		time.Sleep(15 * time.Second)
		if !queueExists(node, "dlq.x") {
			t.Fatal("the dead-letter queue was deleted with its message")
		}
		c := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/dlq/x", c)
		c.ExpectBodies(t, "letter")
		node.AckAllAndStop(sub, c)
		poll.True(t, "the empty dead-letter queue is deleted", func() bool { return !queueExists(node, "dlq.x") })
	})
}
