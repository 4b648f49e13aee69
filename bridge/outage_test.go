package bridge_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestPubAcksLost checks that messages whose PubAcks were lost before a disconnect are stored once, ahead of later
// messages.
func TestPubAcksLost(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		stream := queue.StreamName("acks")
		results := make(chan error, 1_000)
		node.SendNumberedMessages("/queue/acks", 0, 1, results)
		bridgetest.ExpectSuccesses(t, results, 1)
		node.Proxy.DropResponses()
		node.SendNumberedMessages("/queue/acks", 1, 500, results)
		node.WaitForStoredCount(stream, 500)
		node.Proxy.Disconnect()
		node.SendNumberedMessages("/queue/acks", 500, 600, results)
		node.Proxy.Restore()
		node.SendNumberedMessages("/queue/acks", 600, 700, results)
		bridgetest.ExpectSuccesses(t, results, 699)
		expectStoredInOrder(node, stream, 700)
		if got := node.Stats().PublishRetries; got < 499 {
			t.Errorf("%d retries, want at least 499", got)
		}
	})
}

// TestBatchAckLost checks that a batch is stored once although its PubAck is lost.
func TestBatchAckLost(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	stream := queue.StreamName("batch")
	results := make(chan error, 1)
	node.SendNumberedMessages("/queue/batch", 0, 1, results)
	bridgetest.ExpectSuccesses(t, results, 1)
	route := node.Route("/queue/batch", router.Send)
	var sends []bridge.Send
	for i := range 5 {
		sends = append(sends, bridge.Send{Route: route, Body: []byte(strconv.Itoa(i + 1))})
	}
	node.Proxy.DropResponses()
	node.SendBatch(sends, func(err error) { results <- err })
	node.WaitForStoredCount(stream, 6)
	node.Proxy.Disconnect()
	node.Proxy.Restore()
	bridgetest.ExpectSuccesses(t, results, 1)
	expectStoredInOrder(node, stream, 6)
}

// TestSendDuringOutage checks that SENDs during an outage complete only after the reconnect, and are stored in order.
func TestSendDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		stream := queue.StreamName("down")
		results := make(chan error, 1_000)
		node.SendNumberedMessages("/queue/down", 0, 1, results)
		bridgetest.ExpectSuccesses(t, results, 1)
		node.Proxy.Disconnect()
		node.SendNumberedMessages("/queue/down", 1, 200, results)
		select {
		case err := <-results:
			t.Fatalf("a result during the outage: %v", err)
		case <-time.After(5 * time.Second):
		}
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 199)
		expectStoredInOrder(node, stream, 200)
	})
}

// TestRepeatedDisconnects checks that the messages of several producers are stored once and in order across repeated
// disconnects.
func TestRepeatedDisconnects(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	const producerCount, messagesPerProducer = 3, 800
	results := make(chan error, producerCount*messagesPerProducer)
	var wg sync.WaitGroup
	for p := range producerCount {
		wg.Go(func() { node.SendNumberedMessages(fmt.Sprintf("/queue/flap/%d", p), 0, messagesPerProducer, results) })
	}
	for range 8 {
		bridgetest.ExpectSuccesses(t, results, 50)
		node.Proxy.Disconnect()
		node.Proxy.Restore()
	}
	wg.Wait()
	bridgetest.ExpectSuccesses(t, results, producerCount*messagesPerProducer-8*50)
	for p := range producerCount {
		expectStoredInOrder(node, queue.StreamName(fmt.Sprintf("flap.%d", p)), messagesPerProducer)
	}
}

// TestTopicSendsDuringOutage checks that topic SENDs with a receipt wait for the reconnect, while those without are
// dropped and counted.
func TestTopicSendsDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		sub := node.SubscribeNative("t")
		sender := node.Topics.NewSender()
		route := node.Route("/topic/t", router.Send)
		results := make(chan error, 100)
		publish := func(body string, wantsReceipt bool) {
			t.Helper()
			var done func(error)
			if wantsReceipt {
				done = func(err error) { results <- err }
			}
			if err := sender.SendTopic(route, nil, []byte(body), "", done); err != nil {
				t.Fatal(err)
			}
		}
		publish("1", true)
		bridgetest.ExpectSuccesses(t, results, 1)
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		publish("2", true)
		publish("dropped", false)
		publish("3", true)
		sender.Flush(func(err error) { results <- err })
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 3)
		publish("4", false)
		for _, want := range []string{"1", "2", "3", "4"} {
			m, err := sub.NextMsg(poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if got := string(m.Data); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		if got, want := node.Stats().DroppedMessages, uint64(1); got != want {
			t.Errorf("dropped: got %d, want %d", got, want)
		}
	})
}

// TestConfirmationLost breaks the connection before NATS has confirmed a SEND to a topic. The SEND must not complete
// during the outage, and must be sent again after the reconnect.
func TestConfirmationLost(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		sub := node.SubscribeNative("t")
		node.Proxy.DropResponses()
		results := make(chan error, 1)
		sender := node.Topics.NewSender()
		if err := sender.SendTopic(node.Route("/topic/t", router.Send), nil, []byte("x"), "", func(err error) { results <- err }); err != nil {
			t.Fatal(err)
		}
		if _, err := sub.NextMsg(poll.Timeout); err != nil {
			t.Fatal(err)
		}
		node.Proxy.Disconnect()
		select {
		case err := <-results:
			t.Fatalf("a result without a confirmation from the server: %v", err)
		case <-time.After(5 * time.Second):
		}
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 1)
		if _, err := sub.NextMsg(poll.Timeout); err != nil {
			t.Errorf("the message was not sent again: %v", err)
		}
	})
}

// TestPublishTimeoutDuringOutage checks that SENDs fail when an outage lasts longer than the publish timeout, and work
// again afterwards.
func TestPublishTimeoutDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const timeout = 3 * time.Second
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), func(cfg *bridge.Config) { cfg.PublishTimeout = timeout })
		results := make(chan error, 2)
		node.SendNumberedMessages("/queue/late", 0, 1, results)
		bridgetest.ExpectSuccesses(t, results, 1)
		node.Proxy.Disconnect()
		start := time.Now()
		node.SendNumberedMessages("/queue/late", 1, 2, results)
		if err := bridgetest.AwaitResult(t, "the queue", results); !errors.Is(err, stream.ErrTimeout) {
			t.Errorf("queue: got %v, want %v", err, stream.ErrTimeout)
		}
		sender := node.Topics.NewSender()
		if err := sender.SendTopic(node.Route("/topic/t", router.Send), nil, nil, "", func(err error) { results <- err }); err != nil {
			t.Fatal(err)
		}
		if err := bridgetest.AwaitResult(t, "the topic", results); !errors.Is(err, stream.ErrTimeout) {
			t.Errorf("topic: got %v, want %v", err, stream.ErrTimeout)
		}
		bridgetest.ExpectElapsed(t, "two timeouts", start, 2*timeout, 2*(timeout+100*time.Millisecond))
		node.Proxy.Restore()
		node.MustSend("/queue/late", "after the outage")
	})
}

// TestAbandonFailsPendingSends checks that AbortPendingOperations fails all SENDs that wait for NATS.
func TestAbandonFailsPendingSends(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	results := make(chan error, 10)
	node.SendNumberedMessages("/queue/stop", 0, 1, results)
	bridgetest.ExpectSuccesses(t, results, 1)
	node.Proxy.Disconnect()
	node.SendNumberedMessages("/queue/stop", 1, 4, results)
	if err := node.Topics.NewSender().SendTopic(node.Route("/topic/t", router.Send), nil, nil, "", func(err error) { results <- err }); err != nil {
		t.Fatal(err)
	}
	node.Streams.AbortPendingOperations()
	for range 4 {
		if err := bridgetest.AwaitResult(t, "a pending SEND", results); !errors.Is(err, stream.ErrStopped) {
			t.Errorf("got %v, want %v", err, stream.ErrStopped)
		}
	}
}

// TestBrowseResumesAfterOutage checks that browsing a queue continues after the last delivered message when the
// connection is restored.
func TestBrowseResumesAfterOutage(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	const count, bodySize = 40, 10_000
	for i := range count {
		node.MustSend("/queue/look", strconv.Itoa(i)+" "+strings.Repeat("x", bodySize))
	}
	browser := bridgetest.NewBrowser(2 * bodySize)
	browseReader := node.Browse("/queue/look", browser)
	defer browseReader.Stop(nil)
	for i := range count {
		switch i {
		case 10:
			node.Proxy.Disconnect()
			node.WaitDisconnected()
		case 20:
			node.Proxy.DropResponses()
		}
		browser.AddFreeBytes(2 * bodySize)
		browseReader.Wake()
		switch i {
		case 10:
			node.Proxy.Restore()
		case 20:
			node.Proxy.Disconnect()
			node.Proxy.Restore()
		}
		frameTail := browser.NextFrame(t)
		if _, body, _ := strings.Cut(frameTail, "\n\n"); !strings.HasPrefix(body, strconv.Itoa(i)+" ") {
			t.Fatalf("message %d: got %.300q", i, frameTail)
		}
	}
	if frameTail := browser.NextFrame(t); !strings.Contains(frameTail, "browser:end\n") {
		t.Errorf("the end: got %q", frameTail)
	}
}

// TestAcksDuringOutage checks that acks and nacks issued during an outage are sent after the reconnect. Acks and nacks
// sent before the outage are not repeated, because another client may have the message by now.
func TestAcksDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		sub := node.SubscribeNative("held.*")
		requireNoError := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		expectSubjects := func(subjects ...string) {
			t.Helper()
			for _, subject := range subjects {
				m, err := sub.NextMsg(poll.Timeout)
				if err != nil {
					t.Fatalf("%s: %v", subject, err)
				}
				if m.Subject != subject {
					t.Fatalf("got %s, want %s", m.Subject, subject)
				}
			}
		}
		node.Proxy.DropResponses()
		requireNoError(node.Streams.Ack(stream.Delivery{Reply: "held.acked"}))
		requireNoError(node.Streams.Nack(stream.Delivery{Reply: "held.given-back"}, 0))
		expectSubjects("held.acked", "held.given-back")
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		requireNoError(node.Streams.Nack(stream.Delivery{Reply: "held.nack-while-down"}, 0))
		requireNoError(node.Streams.Ack(stream.Delivery{Reply: "held.ack-while-down"}))
		node.Proxy.Restore()
		expectSubjects("held.nack-while-down", "held.ack-while-down")
		requireNoError(node.Streams.Ack(stream.Delivery{Reply: "held.later"}))
		expectSubjects("held.later")
	})
}

// TestUnconfirmedAckIsRetriedButNackIsNot checks that an ack is repeated until JetStream confirms it, while a nack is
// sent only once.
func TestUnconfirmedAckIsRetriedButNackIsNot(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		ackSub, nackSub := node.SubscribeNative("ack"), node.SubscribeNative("nack")
		results := make(chan error, 2)
		done := func(err error) { results <- err }
		node.Streams.NackWithConfirmation([]stream.Delivery{{Reply: "nack"}}, func(stream.Delivery) time.Duration { return 0 }, done)
		node.Streams.AckWithConfirmation([]stream.Delivery{{Reply: "ack"}}, done)
		respond := func(m *nats.Msg, err error) {
			t.Helper()
			if err == nil {
				err = m.Respond(nil)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // Leave the first two acks unconfirmed, so that the bridge must send the ack again.
			if _, err := ackSub.NextMsg(poll.Timeout); err != nil {
				t.Fatal(err)
			}
		}
		respond(ackSub.NextMsg(poll.Timeout))
		bridgetest.ExpectSuccesses(t, results, 1)
		respond(nackSub.NextMsg(poll.Timeout))
		bridgetest.ExpectSuccesses(t, results, 1)
		if repeatedNackCount, _, _ := nackSub.Pending(); repeatedNackCount > 0 {
			t.Errorf("the nack was repeated %d times", repeatedNackCount)
		}
	})
}
