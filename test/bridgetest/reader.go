package bridgetest

import (
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
)

// Reader is a stream.OrderedReceiver that records its deliveries.
type Reader struct {
	ReceivedFrames chan string
	lossErrors     chan error

	mu            sync.Mutex
	messageCredit int // number of further messages that it accepts
	isClosed      bool
}

// NewReader returns a Reader that accepts credit messages.
func NewReader(credit int) *Reader {
	return &Reader{ReceivedFrames: make(chan string, 100_000), lossErrors: make(chan error, 1), messageCredit: credit}
}

// Credit implements stream.OrderedReceiver.
func (r *Reader) Credit(requestedMessageCount int) (maxMessages, maxBytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.messageCredit - requestedMessageCount, 1 << 20
}

// DeliverStored implements stream.OrderedReceiver.
func (r *Reader) DeliverStored(frameTail []byte, _ bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return false
	}
	r.messageCredit--
	r.ReceivedFrames <- string(frameTail)
	return true
}

// NotifyFailure implements stream.OrderedReceiver.
func (r *Reader) NotifyFailure(err error) { r.lossErrors <- err }

// AddCredit lets the reader accept more messages.
func (r *Reader) AddCredit(messages int) {
	r.mu.Lock()
	r.messageCredit += messages
	r.mu.Unlock()
}

// NextMessage waits for the next message.
func (r *Reader) NextMessage(t *testing.T) (headerText, body string) {
	t.Helper()
	select {
	case frameTail := <-r.ReceivedFrames:
		headerText, body, _ = strings.Cut(frameTail, "\n\n")
		return headerText, strings.TrimSuffix(body, "\x00\n")
	case <-time.After(poll.Timeout):
		t.Fatal("no message")
		return "", ""
	}
}

// ExpectBodies checks the bodies of the next messages.
func (r *Reader) ExpectBodies(t *testing.T, bodies ...string) {
	t.Helper()
	for i, want := range bodies {
		if _, got := r.NextMessage(t); got != want {
			t.Fatalf("message %d: got %q, want %q", i, got, want)
		}
	}
}

// ExpectNoMore checks that no further message arrives.
func (r *Reader) ExpectNoMore(t *testing.T) {
	t.Helper()
	if n := len(r.ReceivedFrames); n > 0 {
		t.Fatalf("got %d unexpected messages, the first is %q", n, <-r.ReceivedFrames)
	}
}

// StoreConsumerNames returns the names of the consumers of the STORE stream.
func (node *Node) StoreConsumerNames() []string {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), "STORE")
	if err != nil {
		node.T.Fatal(err)
	}
	var names []string
	lister := st.ConsumerNames(node.T.Context())
	for name := range lister.Name() {
		names = append(names, name)
	}
	if lister.Err() != nil {
		node.T.Fatal(lister.Err())
	}
	return names
}

// Browser is a stream.BrowseReceiver with a limited amount of buffer space.
type Browser struct {
	mu             sync.Mutex
	freeBytes      int // guarded by mu
	ReceivedFrames chan string
	lossErrors     chan error
}

// NewBrowser returns a Browser with room for freeBytes.
func NewBrowser(freeBytes int) *Browser {
	return &Browser{freeBytes: freeBytes, ReceivedFrames: make(chan string, 10_000), lossErrors: make(chan error, 1)}
}

// FreeBytes implements stream.BrowseReceiver.
func (b *Browser) FreeBytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.freeBytes
}

// DeliverBrowsed implements stream.BrowseReceiver.
func (b *Browser) DeliverBrowsed(frameTail []byte, _ bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.freeBytes -= len(frameTail)
	b.ReceivedFrames <- string(frameTail)
	return true
}

// NotifyFailure implements stream.BrowseReceiver.
func (b *Browser) NotifyFailure(err error) { b.lossErrors <- err }

// AddFreeBytes gives the browser more room.
func (b *Browser) AddFreeBytes(size int) {
	b.mu.Lock()
	b.freeBytes += size
	b.mu.Unlock()
}

// NextFrame waits for the next frame.
func (b *Browser) NextFrame(t *testing.T) string {
	t.Helper()
	select {
	case frameTail := <-b.ReceivedFrames:
		return frameTail
	case err := <-b.lossErrors:
		t.Fatal(err)
	case <-time.After(poll.Timeout):
		t.Fatal("no message")
	}
	return ""
}

// Browse starts browsing a queue.
func (node *Node) Browse(destination string, browser *Browser) *stream.Browser {
	node.T.Helper()
	reader, err := node.Queues.Browse(queue.BrowseRequest{
		Route:           node.Route(destination, router.Subscribe),
		DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: destination}, Receiver: browser,
	})
	if err != nil {
		node.T.Fatal(err)
	}
	return reader
}

// ExpectEndOfReplay checks that the next MESSAGE has the header browser:end and that the subscription stops.
func (r *Reader) ExpectEndOfReplay(t *testing.T, s *stream.OrderedReader) {
	t.Helper()
	want := regexp.MustCompile("^destination:shown\ntimestamp:[0-9]+\nbrowser:end\n")
	if headerText, body := r.NextMessage(t); !want.MatchString(headerText) || body != "" {
		t.Errorf("the end: got %q, %q", headerText, body)
	}
	<-s.Halted()
	r.ExpectNoMore(t)
}

// BodyCounter is a TopicReceiver that counts its deliveries by body.
type BodyCounter struct {
	Mu          sync.Mutex
	CountByBody map[string]int
}

// DeliverTopic implements topic.Receiver.
func (c *BodyCounter) DeliverTopic(frameTail []byte, _ bool, _ string) bool {
	_, body, _ := strings.Cut(string(frameTail), "\n\n")
	c.Mu.Lock()
	c.CountByBody[strings.TrimSuffix(body, "\x00\n")]++
	c.Mu.Unlock()
	return true
}

// SubscribeBodyCounter opens a non-durable subscription on a topic.
func (node *Node) SubscribeBodyCounter(destination string) *BodyCounter {
	node.T.Helper()
	c, subscribeResult := &BodyCounter{CountByBody: map[string]int{}}, make(chan error, 1)
	sub := node.Topics.Subscribe(topic.SubscribeRequest{
		Route: node.Route(destination, router.Subscribe), DeliveryOptions: message.DeliveryOptions{Version: frame.V12},
		Receiver: c, OnSubscribed: func(err error) { subscribeResult <- err },
	})
	node.T.Cleanup(sub.Close)
	if err := AwaitResult(node.T, "SubscribeTopic", subscribeResult); err != nil {
		node.T.Fatal(err)
	}
	return c
}
