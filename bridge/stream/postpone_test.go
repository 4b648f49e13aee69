package stream_test

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

const maxLateness = 60 * time.Millisecond

// worker is a subscription to /queue/q.
type worker struct {
	*bridgetest.Consumer
	t           *testing.T
	node        *bridgetest.Node
	stream      jetstream.Stream
	unsubscribe func()
}

func startWorker(t *testing.T, node *bridgetest.Node) *worker {
	t.Helper()
	w := &worker{Consumer: bridgetest.NewConsumer(5_000), t: t, node: node}
	sub := node.Subscribe("/queue/q", w.Consumer)
	w.unsubscribe = sync.OnceFunc(func() { w.Close(); sub.Stop(w.TakeUnacked) })
	t.Cleanup(w.unsubscribe)
	var err error
	w.stream, err = node.JS.Stream(t.Context(), queue.StreamName("q"))
	w.must(err)
	return w
}

func (w *worker) must(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

// sendDelayed stores the numbers from 0 to count-1, and waits until the node has postponed them.
func (w *worker) sendDelayed(count int, delay time.Duration) (dueAt time.Time) {
	dueAt = time.Now().Add(delay).Truncate(time.Millisecond)
	want := w.node.Streams.PostponedCount() + count
	m := &nats.Msg{Subject: w.stream.CachedInfo().Config.Subjects[0], Header: nats.Header{message.DueTimeHeader: {strconv.FormatInt(dueAt.UnixMilli(), 10)}}}
	for _, body := range bridgetest.NumberedBodies(0, count) {
		m.Data = []byte(body)
		w.must(w.node.Conn.PublishMsg(m))
	}
	poll.Equal(w.t, "postponed messages", func() (got, _ any) { return w.node.Streams.PostponedCount(), want })
	return dueAt
}

// postpone postpones the message "0" in one of three ways.
func (w *worker) postpone(kind string, delay time.Duration) (dueAt time.Time) {
	if kind == "delay" {
		return w.sendDelayed(1, delay)
	}
	w.node.MustSend("/queue/q", "0")
	w.ExpectBodies(w.t, "0")
	dueAt, result := time.Now().Add(delay), make(chan error, 1)
	if kind == "nack" {
		result <- w.node.Streams.Nack(w.TakeUnacked()[0], delay)
	} else {
		w.node.Streams.NackWithConfirmation(w.TakeUnacked(), func(stream.Delivery) time.Duration { return delay }, func(err error) { result <- err })
	}
	w.must(bridgetest.AwaitResult(w.t, "the nack", result))
	return dueAt
}

func (w *worker) expectNothingUntil(end time.Time) {
	w.t.Helper()
	if time.Sleep(time.Until(end)); len(w.ReceivedFrames) > 0 {
		w.t.Fatalf("got an unexpected message: %q", <-w.ReceivedFrames)
	}
}

// expectOnce expects the numbers from 0 to count-1 between dueAt and lateness later, and no repeat at the fallback.
func (w *worker) expectOnce(count int, dueAt time.Time, lateness time.Duration) {
	w.t.Helper()
	w.expectNothingUntil(dueAt.Add(-time.Nanosecond))
	if time.Sleep(lateness); len(w.ReceivedFrames) != count {
		w.t.Fatalf("%d of %d messages have arrived %v after their due time", len(w.ReceivedFrames), count, lateness)
	}
	w.ExpectNumberedBodies(w.t, 0, count-1)
	w.expectNothingUntil(dueAt.Add(35 * time.Second))
}

// TestPostponedMessage covers delays below and above the ack wait, while the postponing node runs, stops or crashes.
func TestPostponedMessage(t *testing.T) {
	t.Parallel()
	for _, fate := range []string{"runs", "stops", "crashes"} {
		for _, kind := range []string{"delay", "nack", "confirmed nack"} {
			for _, delay := range []time.Duration{3 * time.Second, 40 * time.Second} {
				t.Run(fmt.Sprint(fate, "/", kind, "/", delay), bubble.Wrap(func(t *testing.T) {
					srv := bridgetest.StartExternalNATS(t)
					node := bridgetest.NewExternalNode(t, srv, nil)
					first := startWorker(t, node.Node)
					dueAt, lateness := first.postpone(kind, delay), maxLateness
					first.unsubscribe()
					switch fate {
					case "stops":
						node.StopBridge()
					case "crashes":
						node.Proxy.Disconnect()
						defer node.Proxy.Restore()
						lateness = node.Broker.AckWait()
					}
					startWorker(t, bridgetest.NewExternalNode(t, srv, nil).Node).expectOnce(1, dueAt, lateness)
				}))
			}
		}
	}
}

// TestLateNackIsNotSent cuts a node off until JetStream has passed its postponed message to another node.
func TestLateNackIsNotSent(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		node := bridgetest.NewExternalNode(t, srv, nil)
		first := startWorker(t, node.Node)
		dueAt := first.postpone("confirmed nack", 20*time.Second)
		first.unsubscribe()
		node.Proxy.Disconnect()
		second := startWorker(t, bridgetest.NewExternalNode(t, srv, nil).Node)
		second.expectOnce(1, dueAt, 11*time.Second)
		node.Proxy.Restore()
		poll.True(t, "the node has dropped the message", func() bool { return node.Streams.PostponedCount() == 0 })
		second.expectNothingUntil(time.Now().Add(time.Second))
	})
}

// TestManyPostponedMessages checks that equal due times keep their order, also after another node has taken them over.
func TestManyPostponedMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const count = 1_500
		srv := bridgetest.StartExternalNATS(t)
		node, peer := bridgetest.NewExternalNode(t, srv, nil), bridgetest.NewExternalNode(t, srv, nil)
		first := startWorker(t, node.Node)
		dueAt := first.sendDelayed(count, 40*time.Second)
		first.unsubscribe()
		if node.StopBridge(); peer.Streams.PostponedCount() != count {
			t.Errorf("the other node has taken over %d of %d messages", peer.Streams.PostponedCount(), count)
		}
		startWorker(t, peer.Node).expectOnce(count, dueAt, maxLateness)
	})
}

// TestRefusedHandover stops a node while the only other one is stopping too.
func TestRefusedHandover(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const count = 1_500
		srv := bridgetest.StartExternalNATS(t)
		node, peer := bridgetest.NewExternalNode(t, srv, nil), bridgetest.NewExternalNode(t, srv, nil)
		peer.StopBridge()
		first := startWorker(t, node.Node)
		first.must(peer.Streams.ReceiveHandovers())
		dueAt := first.sendDelayed(count, 40*time.Second)
		first.unsubscribe()
		node.StopBridge()
		startWorker(t, bridgetest.NewExternalNode(t, srv, nil).Node).expectOnce(count, dueAt, maxLateness)
	})
}

// TestDueTimeOfDeletedQueue checks that a due time does not take away the message that has its sequence in a new queue.
func TestDueTimeOfDeletedQueue(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		first := startWorker(t, node)
		dueAt := first.postpone("confirmed nack", 10*time.Second)
		first.unsubscribe()
		time.Sleep(time.Second)
		first.must(node.JS.DeleteStream(t.Context(), queue.StreamName("q")))
		second := startWorker(t, node.NewPeerNode())
		second.node.MustSend("/queue/q", "new")
		second.ExpectBodies(t, "new")
		second.expectNothingUntil(dueAt.Add(time.Second))
	})
}

// TestRemovedMessagesLeaveTheHeap removes postponed messages with and without moving the consumer's ack floor.
func TestRemovedMessagesLeaveTheHeap(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const count = 1_100
		w := startWorker(t, bridgetest.NewNode(t, nil))
		expectEmptyHeap := func() {
			t.Helper()
			if time.Sleep(61 * time.Second); w.node.Streams.PostponedCount() > 0 {
				t.Errorf("%d due times are left", w.node.Streams.PostponedCount())
			}
		}
		w.sendDelayed(1, 24*time.Hour)
		w.must(w.stream.Purge(t.Context()))
		expectEmptyHeap()
		dueAt := w.sendDelayed(1, 70*time.Second)
		w.sendDelayed(count, 24*time.Hour)
		for i := range uint64(count) {
			w.must(w.stream.DeleteMsg(t.Context(), 3+i))
		}
		expectEmptyHeap()
		w.expectOnce(1, dueAt, maxLateness)
	})
}
