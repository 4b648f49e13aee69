package topic_test

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// groupDeliveryCounter counts the messages that the members of a group have accepted, by body.
type groupDeliveryCounter struct {
	mu              sync.Mutex
	countByBody     map[string]int
	totalDeliveries int
}

func (t *groupDeliveryCounter) sum() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.totalDeliveries
}

// fakeGroupMember is a group member that closes after accepting a fixed number of messages.
type fakeGroupMember struct {
	deliveryCounter *groupDeliveryCounter

	mu                sync.Mutex
	remainingMessages int
	closed            chan struct{} // closed when the member accepts no more messages
}

func (t *groupDeliveryCounter) newMember(maxMessages int) *fakeGroupMember {
	return &fakeGroupMember{deliveryCounter: t, remainingMessages: maxMessages, closed: make(chan struct{})}
}

func (w *fakeGroupMember) DeliverTopic(frameTail []byte, _ bool, _ string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.remainingMessages == 0 {
		return false
	}
	if w.remainingMessages--; w.remainingMessages == 0 {
		close(w.closed)
	}
	_, body, _ := bytes.Cut(frameTail, []byte("\n\n"))
	w.deliveryCounter.mu.Lock()
	defer w.deliveryCounter.mu.Unlock()
	w.deliveryCounter.totalDeliveries++
	w.deliveryCounter.countByBody[string(body)]++
	return true
}

// stop makes the member reject all further messages.
func (w *fakeGroupMember) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.remainingMessages > 0 {
		w.remainingMessages = 0
		close(w.closed)
	}
}

// joinGroup adds a member to the group and waits for the server's confirmation.
func joinGroup(node *bridgetest.Node, w *fakeGroupMember) *topic.Subscription {
	node.T.Helper()
	subscribeResult := make(chan error, 1)
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/topic/work"}
	sub := node.Topics.Subscribe(topic.SubscribeRequest{
		Route: node.Route("/topic/work", router.Subscribe), Group: "workers", DeliveryOptions: deliveryOpts, Receiver: w,
		OnSubscribed: func(err error) { subscribeResult <- err },
	})
	if err := bridgetest.AwaitResult(node.T, "SubscribeTopic", subscribeResult); err != nil {
		node.T.Fatal(err)
	}
	return sub
}

// TestGroupChurn checks that each message is either delivered once or counted as dropped while members on two nodes
// join and leave a group.
func TestGroupChurn(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	peerNode := node.NewPeerNode()
	deliveryCounter := &groupDeliveryCounter{countByBody: map[string]int{}}
	permanentMember := joinGroup(peerNode, deliveryCounter.newMember(math.MaxInt))
	countDeliveredOrDropped := func() int {
		return deliveryCounter.sum() + int(node.Stats().DroppedGroupMessages+peerNode.Stats().DroppedGroupMessages)
	}
	publishedCount, stopPublishing := 0, make(chan struct{})
	var publisherWG sync.WaitGroup
	publisherWG.Go(func() {
		for ; ; publishedCount++ {
			select {
			case <-stopPublishing:
				return
			default:
			}
			m := nats.Msg{Subject: "work", Data: fmt.Append(nil, publishedCount)}
			if publishedCount%2 == 0 {
				m.Header = nats.Header{"a": {"b"}}
			}
			if err := node.Conn.PublishMsg(&m); err != nil {
				t.Error(err)
			}
			for countDeliveredOrDropped() < publishedCount-1_000 { // Wait while the members are more than 1,000 messages behind.
				runtime.Gosched()
			}
		}
	})
	for i := range 100 {
		w := deliveryCounter.newMember(1 + i%20)
		s := joinGroup([]*bridgetest.Node{node, peerNode}[i%2], w)
		if i%3 == 0 {
			w.stop()
		}
		<-w.closed // Close the subscription only after the member has started to reject messages.
		s.Close()
	}
	close(stopPublishing)
	publisherWG.Wait()
	poll.Equal(t, "messages received or dropped", func() (got, want any) { return countDeliveredOrDropped(), publishedCount })
	for body, times := range deliveryCounter.countByBody {
		if times != 1 {
			t.Errorf("message %q was delivered %d times", body, times)
		}
	}
	permanentMember.Close()
}

// TestLastMemberLeaves checks that messages are counted as dropped when the only member of a group has closed.
func TestLastMemberLeaves(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	tally := &groupDeliveryCounter{countByBody: map[string]int{}}
	sub := joinGroup(node, tally.newMember(1))
	for i := range 100 {
		if err := node.Conn.Publish("work", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := node.Conn.Flush(); err != nil {
		t.Fatal(err)
	}
	// Check only that some drops are counted. After the member has unsubscribed, NATS discards the messages, and the
	// bridge cannot count them.
	poll.Equal(t, "drops", func() (got, want any) { return node.Stats().DroppedGroupMessages > 0, true })
	sub.Close()
	if got := tally.sum(); got != 1 {
		t.Errorf("got %d messages, want 1", got)
	}
}
