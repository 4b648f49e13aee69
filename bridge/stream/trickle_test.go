package stream_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

const destination = "/queue/trickle"

// trickle is a queue with one consumer on a single node. Its messages are sent and acked one at a time.
type trickle struct {
	*bridgetest.Node
	consumer    *bridgetest.Consumer
	sub         *stream.Subscription
	unsubscribe func()
}

// startTrickle starts the node. Its JS field is a native client, whose requests do not release held acks.
func startTrickle(t *testing.T, settings queue.Settings) *trickle {
	t.Helper()
	b := brokertest.Start(t, config.DurabilityOS)
	tr := &trickle{Node: bridgetest.StartBridge(t, b.WildcardConn.Conn, b, bridgetest.WithQueueSettings(settings))}
	tr.consumer, tr.sub, tr.unsubscribe = tr.subscribe()
	return tr
}

func (tr *trickle) subscribe() (c *bridgetest.Consumer, sub *stream.Subscription, unsubscribe func()) {
	return tr.subscribeTo(destination)
}

func (tr *trickle) subscribeTo(name string) (c *bridgetest.Consumer, sub *stream.Subscription, unsubscribe func()) {
	c = bridgetest.NewConsumer(100)
	sub = tr.Subscribe(name, c)
	sub.Wake()
	unsubscribe = sync.OnceFunc(func() {
		c.Close()
		sub.Stop(c.TakeUnacked)
	})
	tr.T.Cleanup(unsubscribe)
	return c, sub, unsubscribe
}

// collectAcks makes the queue hold acks as in a cluster.
func (tr *trickle) collectAcks() {
	bubble.Settle() // The subscription's first pull reads the setting.
	tr.sub.CollectAcks()
}

// passMessage sends a message, receives it, and acks it without a confirmation.
func (tr *trickle) passMessage() { tr.passBody("passed") }

func (tr *trickle) passBody(body string) {
	tr.MustSend(destination, body)
	tr.ackNextMessage()
}

// passAfterPull is like passMessage, but the next pull comes before the ack, as it does with a client across a network.
func (tr *trickle) passAfterPull() {
	tr.MustSend(destination, "passed")
	bubble.Settle()
	tr.ackNextMessage()
}

func (tr *trickle) ackNextMessage() {
	tr.consumer.NextMessage(tr.T)
	if err := tr.Streams.Ack(tr.consumer.TakeUnacked()[0]); err != nil {
		tr.T.Fatal(err)
	}
	tr.sub.Wake()
	bubble.Settle()
}

// passMessagesUntil calls passMessage until isDone returns true.
func (tr *trickle) passMessagesUntil(isDone func() bool) {
	tr.T.Helper()
	for count := 0; !isDone(); tr.passMessage() {
		if count++; count > 20 {
			tr.T.Fatal("the trickle of messages has no effect")
		}
	}
}

func (tr *trickle) waitForLength(want uint64) {
	tr.T.Helper()
	poll.True(tr.T, "the stream has the expected length", func() bool { return tr.QueueLength("trickle") == want })
}

// expectLengths checks the length of the queue in natstomp's list of streams, and then for a native client.
func (tr *trickle) expectLengths(wantListed, wantStored uint64) {
	tr.T.Helper()
	bubble.Settle()
	list, err := tr.Broker.ListStreams(tr.T.Context(), "stomp.queue.>")
	if err != nil {
		tr.T.Fatal(err)
	}
	if listed, stored := list.Streams[0].State.Msgs, tr.QueueLength("trickle"); listed != wantListed || stored != wantStored {
		tr.T.Fatalf("%d messages are listed and %d stored, want %d and %d", listed, stored, wantListed, wantStored)
	}
}

// TestHeldAckIsInvisible checks that the message of a held ack is gone when natstomp looks at the queue or stops.
func TestHeldAckIsInvisible(t *testing.T) {
	t.Parallel()
	for name, countMessages := range map[string]func(*testing.T, *trickle) (uint64, error){
		"direct get": func(t *testing.T, tr *trickle) (uint64, error) {
			return stream.CountFrom(t.Context(), tr.Broker, queue.StreamName("trickle"), "stomp.queue.trickle", 1)
		},
		"listing with another message": func(_ *testing.T, tr *trickle) (uint64, error) {
			tr.MustSend(destination, "unacked")
			tr.expectLengths(1, 1)
			return 0, nil
		},
		"purge": func(t *testing.T, tr *trickle) (uint64, error) {
			return tr.Broker.PurgeSubject(t.Context(), queue.StreamName("trickle"), "stomp.queue.trickle")
		},
		"browse": func(t *testing.T, tr *trickle) (count uint64, _ error) {
			browser := bridgetest.NewBrowser(1 << 20)
			defer tr.Browse(destination, browser).Stop(nil)
			for !strings.Contains(browser.NextFrame(t), "browser:end\n") {
				count++
			}
			return count, nil
		},
		"confirmed ack": func(t *testing.T, tr *trickle) (uint64, error) {
			tr.MustSend(destination, "last")
			tr.consumer.NextMessage(t)
			tr.AckAll(tr.consumer)
			return tr.QueueLength("trickle"), nil
		},
		"unsubscribe": func(_ *testing.T, tr *trickle) (uint64, error) {
			tr.unsubscribe()
			tr.waitForLength(0)
			return 0, nil
		},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			tr := startTrickle(t, queue.Settings{})
			tr.passMessagesUntil(tr.sub.FreezeHeldAck)
			tr.waitForLength(1)
			if count, err := countMessages(t, tr); count != 0 || err != nil {
				t.Errorf("found %d messages, error %v", count, err)
			}
		}))
	}
}

// TestAckAfterStop covers the acks that a connection's writer sends after its subscriptions have stopped.
func TestAckAfterStop(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		var deliveries []stream.Delivery
		for range 20 {
			tr.MustSend(destination, "acked late")
			tr.consumer.NextMessage(t)
			deliveries = append(deliveries, tr.consumer.TakeUnacked()...)
			bubble.Settle()
		}
		tr.unsubscribe()
		for _, d := range deliveries {
			if err := tr.Streams.Ack(d); err != nil {
				t.Fatal(err)
			}
		}
		if tr.sub.FreezeHeldAck() {
			t.Fatal("an ack is held")
		}
		tr.StopBridge()
		bubble.Settle()
		if length := tr.QueueLength("trickle"); length != 0 {
			t.Errorf("%d acked messages are left", length)
		}
	})
}

func TestHeldAckIsSentByItself(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		tr.passMessagesUntil(tr.sub.FreezeHeldAck)
		tr.passMessage()
		time.Sleep(time.Second - time.Millisecond)
		tr.expectLengths(0, 1) // Listing the streams does not release the ack.
		time.Sleep(time.Millisecond)
		tr.expectLengths(0, 0)
	})
}

func TestQueueBecomesEmptyNowAndThen(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		for _, wantStored := range []uint64{1, 0, 1, 1, 1, 0, 1} {
			tr.passBody(strings.Repeat("x", 64<<10))
			tr.expectLengths(0, wantStored)
			time.Sleep(500 * time.Millisecond)
		}
	})
}

// TestAckFromDeletedQueue checks that the ack does not remove the new message that has the same sequence.
func TestAckFromDeletedQueue(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		tr.MustSend(destination, "old")
		tr.consumer.NextMessage(t)
		// The server reports the deletion only to open pulls. It drops a request that it has not processed yet.
		tr.WaitForOpenPulls("trickle", 1)
		if err := tr.JS.DeleteStream(t.Context(), queue.StreamName("trickle")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second) // The subscription recreates the queue.
		if err := tr.Streams.Ack(tr.consumer.TakeUnacked()[0]); err != nil {
			t.Fatal(err)
		}
		tr.expectLengths(0, 0)
		tr.MustSend(destination, "new")
		time.Sleep(2 * time.Second)
		tr.expectLengths(1, 1)
	})
}

func TestAcksAreCollected(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{MaxBytes: 11 << 20}) // A thousandth of this is the room for 11 messages.
		tr.collectAcks()
		pass := func(count int, wantHeld uint64) {
			t.Helper()
			for range count {
				tr.passAfterPull()
			}
			if bubble.Settle(); tr.QueueLength("trickle") != wantHeld {
				t.Fatalf("%d acks are held, want %d", tr.QueueLength("trickle"), wantHeld)
			}
		}
		pass(1, 1)
		pass(3, 3) // The first ack has left with a pull.
		time.Sleep(15 * time.Millisecond)
		pass(2, 5)
		time.Sleep(5 * time.Millisecond)
		pass(0, 1) // The newest ack keeps the queue from becoming empty.
		time.Sleep(979 * time.Millisecond)
		pass(0, 1)
		time.Sleep(time.Millisecond)
		pass(0, 0)
		pass(12, 11)
		pass(1, 0)
		pass(4, 4)
		if info, err := tr.Streams.StreamInfo(t.Context(), queue.StreamName("trickle")); err != nil || info.State.Msgs != 0 {
			t.Errorf("a request has seen acked messages: %+v, %v", info, err)
		}
	})
}

// TestQueuesBecomeEmptyInTurn acks the last message of many queues of a cluster node at once.
func TestQueuesBecomeEmptyInTurn(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const queueCount = 10
		tr := startTrickle(t, queue.Settings{})
		for i := range queueCount {
			name := fmt.Sprint("/queue/q", i)
			tr.consumer, tr.sub, _ = tr.subscribeTo(name)
			tr.collectAcks()
			tr.MustSend(name, "passed")
			tr.ackNextMessage()
		}
		for second, wantHeld := range []uint64{queueCount - 1, queueCount - 2, queueCount - 3, 0} {
			time.Sleep(time.Second)
			bubble.Settle()
			var held uint64
			for i := range queueCount {
				held += tr.QueueLength(fmt.Sprint("q", i))
			}
			if held != wantHeld {
				t.Errorf("after %d s, %d acks are held, want %d", second+1, held, wantHeld)
			}
		}
	})
}

// TestHeldAckTravelsWithPull checks that a trickle of messages needs no separate acks in a cluster.
func TestHeldAckTravelsWithPull(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		tr.collectAcks()
		acks := tr.SubscribeNative("$JS.ACK.>")
		tr.passMessage()
		for range 5 {
			time.Sleep(400 * time.Millisecond)
			tr.passAfterPull()
			tr.expectLengths(0, 1)
			if m, err := acks.NextMsg(time.Millisecond); err != nil || !strings.HasPrefix(string(m.Data), "+NXT {") {
				t.Fatalf("got %v and the error %v, want an ack with a pull", m, err)
			}
		}
	})
}

func TestNoAckIsHeldNearSizeLimit(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{MaxBytes: 64 << 10})
		for range 20 {
			if tr.passMessage(); tr.sub.FreezeHeldAck() {
				t.Fatal("an ack is held")
			}
		}
	})
}

// sendBurst stores the numbers from 0 to count-1 as one batch.
func (tr *trickle) sendBurst(count int) {
	var sends []bridge.Send
	for _, body := range bridgetest.NumberedBodies(0, count) {
		sends = append(sends, tr.NewSend(destination, body, bridge.SendOptions{}))
	}
	result := make(chan error, 1)
	tr.SendBatch(sends, func(err error) { result <- err })
	if err := bridgetest.AwaitResult(tr.T, "SendBatch", result); err != nil {
		tr.T.Fatal(err)
	}
}

// TestRoundRobinAfterLingering checks that a lingering pull does not take the share of a subscription that joins.
func TestRoundRobinAfterLingering(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		tr.passMessagesUntil(tr.sub.HasLingeringPull)
		second, _, _ := tr.subscribe()
		if tr.sub.HasLingeringPull() {
			t.Error("a pull lingers although the queue has two subscriptions")
		}
		tr.sendBurst(6)
		poll.True(t, "all messages have arrived", func() bool { return len(tr.consumer.ReceivedFrames)+len(second.ReceivedFrames) == 6 })
		if count := len(second.ReceivedFrames); count != 3 {
			t.Errorf("the second subscription got %d of 6 messages", count)
		}
	})
}

// TestNoLingeringBesideOtherNode has a native client in the place of a subscription on another node of a cluster.
func TestNoLingeringBesideOtherNode(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		consumer, err := tr.JS.Consumer(t.Context(), queue.StreamName("trickle"), stream.DurableName)
		if err != nil {
			t.Fatal(err)
		}
		tr.WaitForOpenPulls("trickle", 1)
		if _, err := consumer.Fetch(20); err != nil {
			t.Fatal(err)
		}
		bubble.Settle()
		for range 20 {
			tr.passMessage()
			tr.MustSend(destination, "for the other node")
			bubble.Settle()
			if tr.sub.HasLingeringPull() {
				t.Fatal("a pull lingers although another subscription gets messages")
			}
		}
		tr.passMessagesUntil(tr.sub.HasLingeringPull)
	})
}

// TestStopWhileLingering checks that a subscription that joins while another one stops gets the requeued messages
// first. The messages that only reached the lingering pull keep their order, and do not count as redelivered.
func TestStopWhileLingering(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		tr.passMessagesUntil(tr.sub.HasLingeringPull)
		tr.MustSend(destination, "unacked")
		tr.consumer.NextMessage(t)
		tr.consumer.Close()
		tr.sub.Halt()
		tr.sendBurst(6)
		<-tr.sub.Halted()
		if !tr.sub.HasLingeringPull() {
			t.Fatal("the pull no longer lingers")
		}
		go tr.unsubscribe()
		next, _, _ := tr.subscribe()
		next.ExpectBodies(t, "unacked")
		next.ExpectFirstDeliveries(t, bridgetest.NumberedBodies(0, 6)...)
	})
}

// TestNoLingeringDuringRedelivery checks that redelivered messages do not count as a trickle.
func TestNoLingeringDuringRedelivery(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		tr := startTrickle(t, queue.Settings{})
		tr.sendBurst(20)
		tr.consumer.ExpectNumberedBodies(t, 0, 19)
		tr.unsubscribe()
		next, sub, _ := tr.subscribe()
		next.ExpectNumberedBodies(t, 0, 19)
		tr.WaitForOpenPulls("trickle", 1)
		if sub.HasLingeringPull() {
			t.Error("a pull lingers")
		}
	})
}
