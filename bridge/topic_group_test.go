package bridge_test

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
)

// groupTally counts the messages that the members of a group have accepted, by body.
type groupTally struct {
	mu          sync.Mutex
	countByBody map[string]int
	total       int
}

func (t *groupTally) sum() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total
}

// worker is a group member that closes after accepting a fixed number of messages.
type worker struct {
	tally *groupTally

	mu                sync.Mutex
	remainingMessages int
	closed            chan struct{} // closed when the worker accepts no more messages
}

func (t *groupTally) newWorker(messages int) *worker {
	return &worker{tally: t, remainingMessages: messages, closed: make(chan struct{})}
}

func (w *worker) DeliverTopic(tail []byte, _ bool, _ string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.remainingMessages == 0 {
		return false
	}
	if w.remainingMessages--; w.remainingMessages == 0 {
		close(w.closed)
	}
	_, body, _ := bytes.Cut(tail, []byte("\n\n"))
	w.tally.mu.Lock()
	defer w.tally.mu.Unlock()
	w.tally.total++
	w.tally.countByBody[string(body)]++
	return true
}

// stop makes the worker reject all further messages.
func (w *worker) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.remainingMessages > 0 {
		w.remainingMessages = 0
		close(w.closed)
	}
}

// joinGroup adds a worker to the group and waits for the server's confirmation.
func (node *testNode) joinGroup(w *worker) *bridge.TopicSubscription {
	node.t.Helper()
	subscribeResult := make(chan error, 1)
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/topic/work"}
	sub := node.SubscribeTopic(node.route("/topic/work", router.Subscribe), "workers", deliveryOpts, w, func(err error) { subscribeResult <- err })
	if err := awaitResult(node.t, "SubscribeTopic", subscribeResult); err != nil {
		node.t.Fatal(err)
	}
	return sub
}

// TestGroupChurn checks that each message is either delivered once or counted as dropped while members on two nodes
// join and leave a group.
func TestGroupChurn(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	peer := node.newPeer()
	tally := &groupTally{countByBody: map[string]int{}}
	permanentMember := peer.joinGroup(tally.newWorker(math.MaxInt))
	deliveredOrDropped := func() int { return tally.sum() + int(node.Stats().GroupDrops+peer.Stats().GroupDrops) }
	messages, stopPublishing := 0, make(chan struct{})
	var publisher sync.WaitGroup
	publisher.Go(func() {
		for ; ; messages++ {
			select {
			case <-stopPublishing:
				return
			default:
			}
			m := nats.Msg{Subject: "work", Data: fmt.Append(nil, messages)}
			if messages%2 == 0 {
				m.Header = nats.Header{"a": {"b"}}
			}
			if err := node.nc.PublishMsg(&m); err != nil {
				t.Error(err)
			}
			for deliveredOrDropped() < messages-1_000 { // Wait while the members are more than 1,000 messages behind.
				runtime.Gosched()
			}
		}
	})
	for i := range 100 {
		w := tally.newWorker(1 + i%20)
		s := []*testNode{node, peer}[i%2].joinGroup(w)
		if i%3 == 0 {
			w.stop()
		}
		<-w.closed // Close the subscription only after the worker has started to reject messages.
		s.Close()
	}
	close(stopPublishing)
	publisher.Wait()
	poll.Equal(t, "messages received or dropped", func() (got, want any) { return deliveredOrDropped(), messages })
	for body, times := range tally.countByBody {
		if times != 1 {
			t.Errorf("message %q was delivered %d times", body, times)
		}
	}
	permanentMember.Close()
}

// TestLastMemberLeaves checks that messages are counted as dropped when the only member of a group has closed.
func TestLastMemberLeaves(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	tally := &groupTally{countByBody: map[string]int{}}
	sub := node.joinGroup(tally.newWorker(1))
	for i := range 100 {
		if err := node.nc.Publish("work", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := node.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	// Check only that some drops are counted. After the member has unsubscribed, NATS discards the messages, and the
	// bridge cannot count them.
	poll.Equal(t, "drops", func() (got, want any) { return node.Stats().GroupDrops > 0, true })
	sub.Close()
	if got := tally.sum(); got != 1 {
		t.Errorf("got %d messages, want 1", got)
	}
}
