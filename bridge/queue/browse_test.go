package queue_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// TestBrowse checks that browsing a queue in use shows all remaining messages and consumes none, with and without
// direct access to the stream.
func TestBrowse(t *testing.T) {
	t.Parallel()
	for _, direct := range []bool{true, false} {
		t.Run(fmt.Sprintf("direct %t", direct), func(t *testing.T) {
			const messageCount = 3*stream.MaxPageMessages + 20
			node := bridgetest.NewNode(t, nil)
			for i := range messageCount {
				if err := node.Send("/queue/seen", fmt.Sprint(i), bridgetest.Header("n", fmt.Sprint(i))); err != nil {
					t.Fatal(err)
				}
			}
			if !direct {
				st, err := node.JS.Stream(t.Context(), queue.StreamName("seen"))
				if err != nil {
					t.Fatal(err)
				}
				c := st.CachedInfo().Config
				c.AllowDirect = false
				if _, err := node.JS.UpdateStream(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
			// A consumer acks the first ten messages and leaves the next ten unacked.
			consumer := bridgetest.NewConsumer(20)
			sub := node.Subscribe("/queue/seen", consumer)
			defer func() { sub.Stop(consumer.TakeUnacked) }()
			for range 20 {
				consumer.NextMessage(t)
			}
			unacked := consumer.TakeUnacked()
			ackResult := make(chan error, 1)
			node.Streams.AckWithConfirmation(unacked[:10], func(err error) { ackResult <- err })
			if err := bridgetest.AwaitResult(t, "AckWithConfirmation", ackResult); err != nil {
				t.Fatal(err)
			}
			browser := bridgetest.NewBrowser(1 << 20)
			reader := node.Browse("/queue/seen", browser)
			defer reader.Stop(nil)
			for i := 10; i < messageCount; i++ {
				frameTail := browser.NextFrame(t)
				if want := fmt.Sprintf("\nn:%d\n", i); !strings.Contains(frameTail, want) || !strings.HasSuffix(frameTail, fmt.Sprintf("\n\n%d\x00\n", i)) {
					t.Fatalf("message %d: got %q", i, frameTail)
				}
				for _, absent := range []string{"redelivered", "x-delivery-count", "Nats-"} {
					if strings.Contains(frameTail, absent) {
						t.Fatalf("message %d shows %s: %q", i, absent, frameTail)
					}
				}
			}
			if frameTail := browser.NextFrame(t); !strings.Contains(frameTail, "browser:end\n") {
				t.Errorf("the end: got %q", frameTail)
			}
			if got := node.StreamMessageCount(queue.StreamName("seen")); got != messageCount-10 {
				t.Errorf("%d messages left, want %d", got, messageCount-10)
			}
			done := make(chan error, 1)
			node.Streams.AckWithConfirmation(unacked[10:], func(err error) { done <- err })
			if err := bridgetest.AwaitResult(t, "AckWithConfirmation", done); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestBrowseWaitsForBufferSpace(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	const messages = 50
	for range messages {
		if err := node.Send("/queue/room", strings.Repeat("x", 10_000)); err != nil {
			t.Fatal(err)
		}
	}
	browser := bridgetest.NewBrowser(25_000)
	reader := node.Browse("/queue/room", browser)
	defer reader.Stop(nil)
	for receivedCount := 0; receivedCount < messages; {
		frameTail := browser.NextFrame(t)
		receivedCount++
		if n := len(browser.ReceivedFrames); n > 3 {
			t.Fatalf("%d messages were delivered into a buffer of 25,000 bytes", n)
		}
		browser.AddFreeBytes(len(frameTail))
		reader.Wake()
	}
	if frameTail := browser.NextFrame(t); !strings.Contains(frameTail, "browser:end\n") {
		t.Errorf("the end: got %q", frameTail)
	}
}

func TestBrowseStopsWithoutBufferSpace(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	if err := node.Send("/queue/stuck", "x"); err != nil {
		t.Fatal(err)
	}
	browser := bridgetest.NewBrowser(0)
	reader := node.Browse("/queue/stuck", browser)
	reader.Stop(nil)
	if len(browser.ReceivedFrames) > 0 {
		t.Errorf("got %q without buffer space", <-browser.ReceivedFrames)
	}
}
