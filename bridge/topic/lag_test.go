package topic_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

const (
	lagBodyBytes = 1 << 20
	// lagMessageCount is more than nats.go keeps for a subscription.
	lagMessageCount = broker.MaxPendingBytes/lagBodyBytes + 4
	// deliveryTime stands for the processor time of a fanout with many receivers.
	deliveryTime = 10 * time.Millisecond
)

// slowReceiver counts its messages and gaps.
type slowReceiver struct{ receivedCount, missedCount, receivedBeforeGap atomic.Int64 }

func (r *slowReceiver) DeliverTopic([]byte, bool, string) bool {
	time.Sleep(deliveryTime)
	r.receivedCount.Add(1)
	return true
}

func (r *slowReceiver) NotifyGap(count int, cause topic.GapCause) {
	if cause == topic.FanoutBehind && r.missedCount.Add(int64(count)) == int64(count) {
		r.receivedBeforeGap.Store(r.receivedCount.Load())
	}
}

// forEachSlowSubscription runs test on the fake clock for each kind of NATS subscription that matches /topic/a.busy.
func forEachSlowSubscription(t *testing.T, test func(node *bridgetest.Node, r *slowReceiver)) {
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		for _, tc := range [][2]string{{"/topic/a.busy", ""}, {"/topic/a.*", ""}, {"/topic/*.busy", ""}, {"/topic/a.busy", "group"}} {
			t.Log("subscription:", tc)
			r := &slowReceiver{}
			sub := subscribeAndWait(node, tc[0], tc[1], frame.V12, r)
			test(node, r)
			sub.Close()
			time.Sleep(time.Minute)
		}
	})
}

func publishNatively(node *bridgetest.Node, count int) {
	subject, body := node.Route("/topic/a.busy", router.Send).Subject, make([]byte, lagBodyBytes)
	for range count {
		if err := node.Conn.Publish(subject, body); err != nil {
			node.T.Fatal(err)
		}
		bubble.Settle()
	}
}

func TestPublisherWaitsForSlowFanout(t *testing.T) {
	t.Parallel()
	forEachSlowSubscription(t, func(node *bridgetest.Node, r *slowReceiver) {
		sender, body := node.Topics.NewSender(), string(make([]byte, lagBodyBytes))
		for i := range 30 {
			sender.WaitForFanout("a.busy", len(body))
			publish(node, "/topic/a.busy", body)
			time.Sleep(deliveryTime / 10)
			// The publisher is ten times as fast, and the fanout looks at its backlog once for each message.
			if waitingCount := int64(i) - r.receivedCount.Load(); waitingCount > 20 {
				node.T.Fatalf("%d MiB are waiting for the fanout", waitingCount)
			}
		}
	})
}

func TestDroppedMessagesAreReported(t *testing.T) {
	t.Parallel()
	forEachSlowSubscription(t, func(node *bridgetest.Node, r *slowReceiver) {
		publishNatively(node, lagMessageCount)
		time.Sleep(time.Minute)
		received, missed := r.receivedCount.Load(), r.missedCount.Load()
		if missed == 0 || received+missed != lagMessageCount || r.receivedBeforeGap.Load() != 1 {
			node.T.Errorf("%d of %d messages were received, and %d reported after %d", received, lagMessageCount, missed, r.receivedBeforeGap.Load())
		}
	})
}

// TestWhoWaitsForFanout keeps a wildcard busy for longer than a publisher waits.
func TestWhoWaitsForFanout(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		sub, sender := subscribeAndWait(node, "/topic/a.*", "", frame.V12, &slowReceiver{}), node.Topics.NewSender()
		for range 500 { // These take 5 s.
			publish(node, "/topic/a.busy", "")
		}
		publishNatively(node, 12)
		time.Sleep(deliveryTime)
		expectWait := func(description, subject string, size int, atLeast, atMost time.Duration) {
			start := time.Now()
			sender.WaitForFanout(subject, size)
			bridgetest.ExpectElapsed(t, description, start, atLeast, atMost)
		}
		expectWait("another topic", "b.busy", lagBodyBytes, 0, 0)
		expectWait("the first 10 kB", "a.new", 10_000, 0, 0)
		expectWait("the second 10 kB", "a.newer", 10_000, time.Second, time.Second)
		sub.Close()
		expectWait("after the subscription has ended", "a.busy", lagBodyBytes, 0, deliveryTime)
	})
}
