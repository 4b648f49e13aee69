package bridge_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
)

// fakeBrowser is a stream.BrowseReceiver with a limited amount of buffer space.
type fakeBrowser struct {
	mu             sync.Mutex
	freeBytes      int // guarded by mu
	receivedFrames chan string
	lossErrors     chan error
}

func newFakeBrowser(freeBytes int) *fakeBrowser {
	return &fakeBrowser{freeBytes: freeBytes, receivedFrames: make(chan string, 10_000), lossErrors: make(chan error, 1)}
}

func (b *fakeBrowser) FreeBytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.freeBytes
}

func (b *fakeBrowser) DeliverBrowsed(frameTail []byte, _ bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.freeBytes -= len(frameTail)
	b.receivedFrames <- string(frameTail)
	return true
}

func (b *fakeBrowser) NotifyFailure(err error) { b.lossErrors <- err }

func (b *fakeBrowser) addFreeBytes(size int) {
	b.mu.Lock()
	b.freeBytes += size
	b.mu.Unlock()
}

func (b *fakeBrowser) nextFrame(t *testing.T) string {
	t.Helper()
	select {
	case frameTail := <-b.receivedFrames:
		return frameTail
	case err := <-b.lossErrors:
		t.Fatal(err)
	case <-time.After(poll.Timeout):
		t.Fatal("no message")
	}
	return ""
}

func (node *testNode) browse(destination string, browser *fakeBrowser) *stream.Browser {
	node.t.Helper()
	reader, err := node.Queues.Browse(queue.BrowseRequest{
		Route:           node.route(destination, router.Subscribe),
		DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: destination}, Receiver: browser,
	})
	if err != nil {
		node.t.Fatal(err)
	}
	return reader
}

// TestBrowse checks that browsing a queue in use shows all remaining messages and consumes none, with and without
// direct access to the stream.
func TestBrowse(t *testing.T) {
	t.Parallel()
	for _, direct := range []bool{true, false} {
		t.Run(fmt.Sprintf("direct %t", direct), func(t *testing.T) {
			const messageCount = 700
			node := newTestNode(t, nil)
			for i := range messageCount {
				if err := node.send("/queue/seen", fmt.Sprint(i), header("n", fmt.Sprint(i))); err != nil {
					t.Fatal(err)
				}
			}
			if !direct {
				st, err := node.js.Stream(t.Context(), queue.StreamName("seen"))
				if err != nil {
					t.Fatal(err)
				}
				c := st.CachedInfo().Config
				c.AllowDirect = false
				if _, err := node.js.UpdateStream(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
			// A consumer acks the first ten messages and leaves the next ten unacked.
			consumer := newFakeConsumer(20)
			sub := node.subscribe("/queue/seen", consumer)
			defer func() { sub.Stop(consumer.takeUnacked) }()
			for range 20 {
				consumer.nextMessage(t)
			}
			unacked := consumer.takeUnacked()
			ackResult := make(chan error, 1)
			node.Streams.AckWithConfirmation(unacked[:10], func(err error) { ackResult <- err })
			if err := awaitResult(t, "AckWithConfirmation", ackResult); err != nil {
				t.Fatal(err)
			}
			browser := newFakeBrowser(1 << 20)
			reader := node.browse("/queue/seen", browser)
			defer reader.Stop(nil)
			for i := 10; i < messageCount; i++ {
				frameTail := browser.nextFrame(t)
				if want := fmt.Sprintf("\nn:%d\n", i); !strings.Contains(frameTail, want) || !strings.HasSuffix(frameTail, fmt.Sprintf("\n\n%d\x00\n", i)) {
					t.Fatalf("message %d: got %q", i, frameTail)
				}
				for _, absent := range []string{"redelivered", "x-delivery-count", "Nats-"} {
					if strings.Contains(frameTail, absent) {
						t.Fatalf("message %d shows %s: %q", i, absent, frameTail)
					}
				}
			}
			if frameTail := browser.nextFrame(t); !strings.Contains(frameTail, "browser:end\n") {
				t.Errorf("the end: got %q", frameTail)
			}
			if got := node.streamMessageCount(queue.StreamName("seen")); got != messageCount-10 {
				t.Errorf("%d messages left, want %d", got, messageCount-10)
			}
			done := make(chan error, 1)
			node.Streams.AckWithConfirmation(unacked[10:], func(err error) { done <- err })
			if err := awaitResult(t, "AckWithConfirmation", done); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestBrowseWaitsForBufferSpace(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	const messages = 50
	for range messages {
		if err := node.send("/queue/room", strings.Repeat("x", 10_000)); err != nil {
			t.Fatal(err)
		}
	}
	browser := newFakeBrowser(25_000)
	reader := node.browse("/queue/room", browser)
	defer reader.Stop(nil)
	for receivedCount := 0; receivedCount < messages; {
		frameTail := browser.nextFrame(t)
		receivedCount++
		if n := len(browser.receivedFrames); n > 3 {
			t.Fatalf("%d messages were delivered into a buffer of 25,000 bytes", n)
		}
		browser.addFreeBytes(len(frameTail))
		reader.Wake()
	}
	if frameTail := browser.nextFrame(t); !strings.Contains(frameTail, "browser:end\n") {
		t.Errorf("the end: got %q", frameTail)
	}
}

func TestBrowseStopsWithoutBufferSpace(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	if err := node.send("/queue/stuck", "x"); err != nil {
		t.Fatal(err)
	}
	browser := newFakeBrowser(0)
	reader := node.browse("/queue/stuck", browser)
	reader.Stop(nil)
	if len(browser.receivedFrames) > 0 {
		t.Errorf("got %q without buffer space", <-browser.receivedFrames)
	}
}
