package queue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// withExpiry configures all queues to be deleted after the given idle time.
func withExpiry(idleTime time.Duration) func(*bridge.Config) {
	return func(cfg *bridge.Config) {
		cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{IdleExpiry: idleTime} }
	}
}

// queueExists reports whether the stream of a channel's queue exists.
func queueExists(node *bridgetest.Node, channel string) bool {
	node.T.Helper()
	_, err := node.JS.Stream(node.T.Context(), queue.StreamName(channel))
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		node.T.Fatal(err)
	}
	return err == nil
}

// sendAsync sends a message and returns a channel that receives the result.
func sendAsync(node *bridgetest.Node, destination, body string) <-chan error {
	result := make(chan error, 1)
	node.SendQueue(node.NewSend(destination, body, bridge.SendOptions{}), func(err error) { result <- err })
	return result
}

// TestDeletionSparesSubscribedQueues checks that a queue is never deleted while it has a subscription, and that the
// subscription receives every confirmed message. The node tries to delete the queues continuously while it opens and
// closes subscriptions.
//
// The test uses one node, because an embedded server never has more. A second node could delete a JetStream consumer
// while an ack to that consumer is in flight, and lost acks are sent again only to an external server.
func TestDeletionSparesSubscribedQueues(t *testing.T) {
	tier.Long(t)
	// This test is not parallel, because its busy loops would starve other tests of CPU time.
	checkDeletionRacesWithUse(t, bridgetest.NewNode(t, nil))
}

func checkDeletionRacesWithUse(t *testing.T, nodes ...*bridgetest.Node) {
	t.Helper()
	const queueCount = 4
	// The test needs at least one successful deletion, but most attempts fail because the queue is in use. It therefore
	// continues after minIterations, up to maxIterations, until a queue has been deleted.
	const minIterations, maxIterations = 60, 300
	deletionCount := func() (total uint64) {
		for _, node := range nodes {
			total += node.Stats().DeletedQueues
		}
		return total
	}
	var subscribers, deleters sync.WaitGroup
	var subscribersFinished atomic.Bool
	for n := range queueCount {
		channel := fmt.Sprint("eager", n)
		for _, node := range nodes {
			deleters.Go(func() {
				for !subscribersFinished.Load() {
					if err := node.Queues.ExpireQueue(channel); err != nil && !errors.Is(err, queue.ErrInUse) {
						t.Errorf("deleting %s: %v", channel, err)
					}
				}
			})
		}
		subscribers.Go(func() {
			for i := 0; i < minIterations || i < maxIterations && deletionCount() == 0; i++ {
				receiverNode, senderNode := nodes[(n+i)%len(nodes)], nodes[(n+i/2)%len(nodes)]
				if err := subscribeSendAndVerify(receiverNode, senderNode, channel, i); err != nil {
					t.Errorf("%s, round %d: %v", channel, i, err)
					return
				}
			}
		})
	}
	defer deleters.Wait()
	defer subscribersFinished.Store(true)
	subscribers.Wait()
	subscribersFinished.Store(true)
	deleters.Wait()
	for _, node := range nodes {
		if lostStreamCount := node.Stats().LostStreams; lostStreamCount > 0 {
			t.Errorf("%d streams count as lost", lostStreamCount)
		}
	}
	t.Logf("%d deletions", deletionCount())
	if deletionCount() == 0 {
		t.Error("no queue was deleted")
	}
}

// subscribeSendAndVerify subscribes to a queue, checks that the messages sent meanwhile arrive, and unsubscribes.
func subscribeSendAndVerify(receiverNode, senderNode *bridgetest.Node, channel string, iteration int) error {
	consumer := bridgetest.NewConsumer(100)
	sub := receiverNode.Subscribe("/queue/"+channel, consumer)
	defer receiverNode.AckAllAndStop(sub, consumer)
	createdAt := queueCreatedAt(receiverNode, channel)
	const messageCount = 5
	results := make(chan error, messageCount)
	for i := range messageCount {
		senderNode.SendQueue(senderNode.NewSend("/queue/"+channel, fmt.Sprintf("%d-%d", iteration, i), bridge.SendOptions{}), func(err error) { results <- err })
	}
	for range messageCount {
		if err := <-results; err != nil {
			return fmt.Errorf("SEND: %w", err)
		}
	}
	for i := 0; i < messageCount; {
		select {
		case frameTail := <-consumer.ReceivedFrames:
			switch headerText, body, _ := strings.Cut(frameTail, "\n\n"); {
			case strings.HasPrefix(body, fmt.Sprintf("%d-%d\x00", iteration, i)):
				i++
			// An unexpected message is acceptable only as a redelivery. Redeliveries occur because an attempt to delete
			// the queue replaces its JetStream consumer.
			case !strings.Contains(headerText, "redelivered:true"):
				return fmt.Errorf("got %q, want %d-%d", frameTail, iteration, i)
			}
		case <-time.After(poll.Timeout):
			return fmt.Errorf("confirmed message %d did not arrive", i)
		}
	}
	if latestCreatedAt := queueCreatedAt(receiverNode, channel); !latestCreatedAt.Equal(createdAt) {
		return fmt.Errorf("the queue created at %s was deleted while in use, and recreated at %s", createdAt, latestCreatedAt)
	}
	return nil
}

// queueCreatedAt returns when a queue's stream was created, or the zero time. A recreated queue has a different time.
func queueCreatedAt(node *bridgetest.Node, channel string) time.Time {
	st, err := node.JS.Stream(node.T.Context(), queue.StreamName(channel))
	if err != nil {
		return time.Time{}
	}
	return st.CachedInfo().Created
}

// TestExpiryWaitsForOtherNodes checks that a queue with a requested expiry exists as long as any node has a
// subscription, and is deleted with its messages one expiry period later.
func TestExpiryWaitsForOtherNodes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		nodeA, nodeB := bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNodeOnServer(t, srv, nil)
		firstConsumer, secondConsumer := bridgetest.NewConsumer(10), bridgetest.NewConsumer(10)
		sub := subscribeWithExpiry(nodeA, "/queue/x", time.Second, firstConsumer)
		otherSub := nodeB.Subscribe("/queue/x", secondConsumer)
		firstConsumer.Close()
		sub.Stop(firstConsumer.TakeUnacked)
		time.Sleep(5 * time.Second) // Wait longer than the expiry. The queue must not be deleted.
		nodeA.MustSend("/queue/x", "1")
		if headerText, body := secondConsumer.NextMessage(t); body != "1" {
			t.Errorf("the other node's consumer got %q %q", headerText, body)
		}
		nodeB.AckAll(secondConsumer)
		nodeA.MustSend("/queue/x", "2") // This message stays unacked, so it is in the queue when the queue expires.
		secondConsumer.ExpectBodies(t, "2")
		stoppedAt := time.Now()
		secondConsumer.Close()
		otherSub.Stop(secondConsumer.TakeUnacked)
		poll.True(t, "the queue is deleted", func() bool { return !queueExists(nodeB, "x") })
		bridgetest.ExpectElapsed(t, "the expiry", stoppedAt, time.Second, 2200*time.Millisecond)
		if nodeA.Stats().LostStreams+nodeB.Stats().LostStreams != 0 {
			t.Error("the queue counts as lost")
		}
		// The recreated queue is empty.
		consumer := bridgetest.NewConsumer(1)
		sub = nodeB.Subscribe("/queue/x", consumer)
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		nodeA.MustSend("/queue/x", "3")
		if headerText, body := consumer.NextMessage(t); body != "3" {
			t.Errorf("got %q %q, want 3", headerText, body)
		}
	})
}

// TestExistingQueueIgnoresRequestedExpiry checks that a SUBSCRIBE cannot add an expiry to an existing queue, which may
// hold other clients' messages.
func TestExistingQueueIgnoresRequestedExpiry(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	nodes := []*bridgetest.Node{bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNodeOnServer(t, srv, nil)}
	if err := nodes[0].Send("/queue/old", "kept"); err != nil { // The second node does not know the queue yet.
		t.Fatal(err)
	}
	for i, node := range nodes {
		consumer := bridgetest.NewConsumer(1)
		sub := subscribeWithExpiry(node, "/queue/old", time.Second, consumer)
		consumer.NextMessage(t)
		sub.Stop(consumer.TakeUnacked)
		st, err := node.JS.Stream(t.Context(), queue.StreamName("old"))
		if err != nil {
			t.Fatal(err)
		}
		if got := st.CachedInfo().Config.Metadata["natstomp_expires"]; got != "" {
			t.Errorf("node %d: the queue is deleted after %s ms", i, got)
		}
	}
}

// subscribeWithExpiry subscribes to a queue and requests an idle expiry for it.
func subscribeWithExpiry(node *bridgetest.Node, destination string, idleExpiry time.Duration, c *bridgetest.Consumer) *stream.Subscription {
	node.T.Helper()
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: destination}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.Route(destination, router.Subscribe), DeliveryOptions: deliveryOpts, MaxUnacked: c.Prefetch,
		AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: c,
		Arguments: &queue.ArgumentsRequest{Arguments: queue.Arguments{Expires: idleExpiry}},
	})
	if err != nil {
		node.T.Fatal(err)
	}
	return sub
}

// TestQueuesExpire checks that a configured expiry deletes queues, unless they are declared or used by another node or
// a native client.
func TestQueuesExpire(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		nodeA := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) {
			cfg.QueueSettings = func(channel string) queue.Settings {
				return queue.Settings{IdleExpiry: 2 * time.Second, IsDeclared: channel == "kept"}
			}
		})
		nodeB := bridgetest.NewNodeOnServer(t, srv, nil)
		for _, channel := range []string{"kept", "native", "used"} {
			nodeA.MustSend("/queue/"+channel, "x")
		}
		nativeConsumer, err := nodeA.JS.Consumer(t.Context(), queue.StreamName("native"), "stomp")
		if err != nil {
			t.Fatal(err)
		}
		consumeContext, err := nativeConsumer.Consume(func(m jetstream.Msg) { _ = m.Ack() })
		if err != nil {
			t.Fatal(err)
		}
		defer consumeContext.Stop()
		consumer := bridgetest.NewConsumer(1)
		sub := nodeB.Subscribe("/queue/used", consumer)
		nodeA.WaitForOpenPulls("native", 1)
		nodeA.MustSend("/queue/sent", "x")
		poll.True(t, "the queue without consumer is deleted", func() bool { return !queueExists(nodeA, "sent") })
		time.Sleep(6 * time.Second) // The queues that remain must survive several expiry periods.
		for _, channel := range []string{"kept", "native", "used"} {
			if !queueExists(nodeA, channel) {
				t.Errorf("queue %s was deleted", channel)
			}
		}
		nodeB.AckAllAndStop(sub, consumer)
		poll.True(t, "the queue is deleted after its last use", func() bool { return !queueExists(nodeA, "used") })
		if err := nodeB.Send("/queue/used", "y"); err != nil {
			t.Errorf("SEND to a queue that another node deleted: %v", err)
		}
	})
}

// TestRemovedSubjectIsRestored checks that a queue remains usable after a node crashed in the middle of deleting it,
// having removed its subject.
func TestRemovedSubjectIsRestored(t *testing.T) {
	t.Parallel()
	for i, got := range sendAfterSubjectRemoval(t, bridgetest.NewNode(t, nil)) {
		if got != i {
			t.Fatalf("message %d: got %d", i, got)
		}
	}
}

// removeSubject removes the subject from a queue's stream, as the deletion of an empty queue does.
func removeSubject(node *bridgetest.Node, channel string) {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), queue.StreamName(channel))
	if err != nil {
		node.T.Fatal(err)
	}
	cfg := st.CachedInfo().Config
	cfg.Subjects = slices.DeleteFunc(cfg.Subjects, func(subject string) bool { return subject == "stomp.queue."+channel })
	if _, err := node.JS.UpdateStream(node.T.Context(), cfg); err != nil {
		node.T.Fatal(err)
	}
}

// sendAfterSubjectRemoval sends numbered messages to a queue whose subject was removed, and returns the numbers in the
// order of delivery.
func sendAfterSubjectRemoval(t *testing.T, node *bridgetest.Node) (receivedNumbers []int) {
	t.Helper()
	node.MustSend("/queue/left", "0")
	removeSubject(node, "left")
	var results []<-chan error
	for i := 1; i <= 20; i++ {
		results = append(results, sendAsync(node, "/queue/left", fmt.Sprint(i)))
	}
	for i, c := range results {
		if err := bridgetest.AwaitResult(t, "SEND", c); err != nil {
			t.Errorf("SEND %d: %v", i+1, err)
		}
	}
	consumer := bridgetest.NewConsumer(100)
	sub := node.Subscribe("/queue/left", consumer)
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	for range 21 {
		_, body := consumer.NextMessage(t)
		i, err := strconv.Atoi(body)
		if err != nil {
			t.Fatal(err)
		}
		receivedNumbers = append(receivedNumbers, i)
	}
	return receivedNumbers
}

func TestQueueSettingsAreUpdatedAtStartup(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	firstNode := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(1 << 20) })
	if err := firstNode.Send("/queue/set", "x"); err != nil {
		t.Fatal(err)
	}
	bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) {
		cfg.QueueSettings = func(string) queue.Settings {
			return queue.Settings{MaxBytes: 2 << 20, MaxAge: time.Hour}
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	st, err := firstNode.JS.Stream(ctx, queue.StreamName("set"))
	if err != nil {
		t.Fatal(err)
	}
	if c := st.CachedInfo().Config; c.MaxBytes != 2<<20 || c.MaxAge != time.Hour {
		t.Errorf("stream: max_bytes %d, max_age %s", c.MaxBytes, c.MaxAge)
	}
	if n := st.CachedInfo().State.Msgs; n != 1 {
		t.Errorf("%d messages, want 1", n)
	}
}

// TestUnresponsiveUserProtectsQueue simulates a paused node, which is subscribed to a queue's usage subject but does
// not respond to requests. The queue must not be deleted. An unrelated wildcard subscriber that matches the same
// subject must not protect the queue.
func TestUnresponsiveUserProtectsQueue(t *testing.T) {
	t.Parallel()
	for subject, want := range map[string]error{
		"_natstomp.users." + queue.StreamName("x"): queue.ErrInUse,
		"_natstomp.>": nil,
		">":           nil,
	} {
		t.Run(subject, bubble.Wrap(func(t *testing.T) {
			node := bridgetest.NewNode(t, nil)
			node.MustSend("/queue/x", "1")
			unresponsiveSub := node.SubscribeNative(subject)
			if want != nil {
				for range 3 {
					if err := node.Queues.ExpireQueue("x"); !errors.Is(err, want) || !queueExists(node, "x") {
						t.Fatalf("got %v, want %v and the queue", err, want)
					}
				}
				if err := unresponsiveSub.Unsubscribe(); err != nil {
					t.Fatal(err)
				}
			}
			poll.True(t, "the queue is deleted", func() bool { return node.Queues.ExpireQueue("x") == nil && !queueExists(node, "x") })
		}))
	}
}
