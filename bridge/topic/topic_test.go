package topic_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// recordingReceiver is a topic.Receiver that records its deliveries as MESSAGE frames.
type recordingReceiver struct{ receivedFrames chan string }

func newRecordingReceiver() *recordingReceiver {
	return &recordingReceiver{receivedFrames: make(chan string, 10_000)}
}

func (l *recordingReceiver) DeliverTopic(frameTail []byte, _ bool, _ string) bool {
	l.receivedFrames <- "MESSAGE\n" + string(frameTail)
	return true
}

// nextFrame waits for the next message and decodes it as a client of protocol version v would.
func (l *recordingReceiver) nextFrame(t *testing.T, v frame.Version) frame.Frame {
	t.Helper()
	select {
	case rawFrame := <-l.receivedFrames:
		d := frame.NewDecoder(strings.NewReader(rawFrame), frame.Limits{})
		d.SetVersion(v)
		var f frame.Frame
		if err := d.Decode(&f); err != nil {
			t.Fatalf("%q: %v", rawFrame, err)
		}
		return f.Clone()
	case <-time.After(poll.Timeout):
		t.Fatal("no message")
		return frame.Frame{}
	}
}

// subscribeAndWait subscribes l to a topic and waits for the server's confirmation.
func subscribeAndWait(node *bridgetest.Node, destination, queueGroup string, v frame.Version, l topic.Receiver) *topic.Subscription {
	node.T.Helper()
	subscribeResult := make(chan error, 1)
	deliveryOpts := message.DeliveryOptions{Version: v, Destination: destination}
	route := node.Route(destination, router.Subscribe)
	if route.Wildcard {
		deliveryOpts.Destination = ""
	}
	sub := node.Topics.Subscribe(topic.SubscribeRequest{
		Route: route, Group: queueGroup, DeliveryOptions: deliveryOpts, Receiver: l,
		OnSubscribed: func(err error) { subscribeResult <- err },
	})
	if err := bridgetest.AwaitResult(node.T, "SubscribeTopic", subscribeResult); err != nil {
		node.T.Fatal(err)
	}
	return sub
}

func publish(node *bridgetest.Node, destination, body string, headers ...frame.Header) {
	node.T.Helper()
	if err := node.PublishTopic(node.Route(destination, router.Send), headers, []byte(body), ""); err != nil {
		node.T.Fatal(err)
	}
}

// nextDestinations returns the destination and body of the next n messages as one string.
func (l *recordingReceiver) nextDestinations(t *testing.T, n int) string {
	t.Helper()
	var got []string
	for range n {
		f := l.nextFrame(t, frame.V12)
		got = append(got, f.Get("destination")+"="+string(f.Body))
	}
	return fmt.Sprint(got)
}

// expectNoMore checks that no further message has arrived. It does not wait, so the caller must first make sure that
// any unwanted message would have arrived by now, for example by receiving a later message.
func (l *recordingReceiver) expectNoMore(t *testing.T) {
	t.Helper()
	select {
	case rawFrame := <-l.receivedFrames:
		t.Errorf("unexpected %q", rawFrame)
	default:
	}
}

func TestFanoutSharesOneSubscription(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	var receivers []*recordingReceiver
	for i := range 10 {
		l := newRecordingReceiver()
		receivers = append(receivers, l)
		destination := "/topic/share/one"
		if i%2 == 1 {
			destination = "/topic/share.one"
		}
		defer subscribeAndWait(node, destination, "", frame.Version(i%3), l).Close()
	}
	publish(node, "/topic/share/one", "x")
	for i, l := range receivers {
		want := "/topic/share/one"
		if i%2 == 1 {
			want = "/topic/share.one"
		}
		f := l.nextFrame(t, frame.Version(i%3))
		if got := f.Get("destination"); got != want {
			t.Errorf("receiver %d: got %q, want %q", i, got, want)
		}
		l.expectNoMore(t)
	}
}

func TestWildcards(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	allTopicsReceiver, singleLevelReceiver, multiLevelReceiver := newRecordingReceiver(), newRecordingReceiver(), newRecordingReceiver()
	defer subscribeAndWait(node, "/topic/>", "", frame.V12, allTopicsReceiver).Close()
	defer subscribeAndWait(node, "/topic/w/*", "", frame.V12, singleLevelReceiver).Close()
	defer subscribeAndWait(node, "/topic/w/#", "", frame.V12, multiLevelReceiver).Close()
	if err := node.Send("/queue/w/a", "queued"); err != nil {
		t.Fatal(err)
	}
	for _, subject := range []string{"$SYS.x", "_INBOX.x", "stomp.store.x", "stomp.anything", "_natstomp.x", "w.space%20"} {
		if err := node.Conn.Publish(subject, []byte("hidden")); err != nil {
			t.Fatal(err)
		}
	}
	if err := node.Conn.Publish("w.a", []byte("1")); err != nil {
		t.Fatal(err)
	}
	if err := node.Conn.Flush(); err != nil {
		t.Fatal(err)
	}
	publish(node, "/topic/w/a/b", "2")
	publish(node, "/topic/v", "3")
	for _, tt := range []struct {
		l    *recordingReceiver
		n    int
		want string
	}{
		{allTopicsReceiver, 3, "[/topic/w/a=1 /topic/w/a/b=2 /topic/v=3]"},
		{singleLevelReceiver, 1, "[/topic/w/a=1]"},
		{multiLevelReceiver, 2, "[/topic/w/a=1 /topic/w/a/b=2]"},
	} {
		if got := tt.l.nextDestinations(t, tt.n); got != tt.want {
			t.Errorf("got %s, want %s", got, tt.want)
		}
		tt.l.expectNoMore(t)
	}
}

func TestGroupSharesMessages(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	memberA, memberB, nonMember := newRecordingReceiver(), newRecordingReceiver(), newRecordingReceiver()
	defer subscribeAndWait(node, "/topic/work", "g", frame.V12, memberA).Close()
	defer subscribeAndWait(node, "/topic/work", "g", frame.V12, memberB).Close()
	defer subscribeAndWait(node, "/topic/work", "", frame.V12, nonMember).Close()
	const messages = 200
	for i := range messages {
		publish(node, "/topic/work", fmt.Sprint(i))
	}
	nonMember.nextDestinations(t, messages)
	countByFrame := map[string]int{}
	for len(countByFrame) < messages {
		select {
		case m := <-memberA.receivedFrames:
			countByFrame[m]++
		case m := <-memberB.receivedFrames:
			countByFrame[m]++
		case <-time.After(poll.Timeout):
			t.Fatalf("the group has %d of %d messages", len(countByFrame), messages)
		}
	}
	memberA.expectNoMore(t)
	memberB.expectNoMore(t)
}

// TestConcurrentSubscribeAndClose checks that each subscription receives the messages published while it is open, when
// many goroutines subscribe to one subject and close again.
func TestConcurrentSubscribeAndClose(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	var wg sync.WaitGroup
	errs := make(chan error, 100)
	for worker := range 8 {
		wg.Go(func() {
			for i := range 50 {
				if err := subscribeAndRoundTrip(node, fmt.Sprintf("%d-%d", worker, i)); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	wg.Wait()
	close(errs)
	for err := range errs {
		t.Error(err)
	}
}

// subscribeAndRoundTrip subscribes, publishes a message, waits for it and closes the subscription. It returns an error
// instead of failing the test, because it runs on another goroutine.
func subscribeAndRoundTrip(node *bridgetest.Node, body string) error {
	route, err := node.Router.Parse("/topic/busy", router.Subscribe)
	if err != nil {
		return err
	}
	l := newRecordingReceiver()
	subscribeResult := make(chan error, 1)
	sub := node.Topics.Subscribe(topic.SubscribeRequest{
		Route: route, DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "/topic/busy"}, Receiver: l,
		OnSubscribed: func(err error) { subscribeResult <- err },
	})
	defer sub.Close()
	if err := <-subscribeResult; err != nil {
		return err
	}
	if err := node.PublishTopic(route, nil, []byte(body), ""); err != nil {
		return err
	}
	deadline := time.After(poll.Timeout)
	want := regexp.MustCompile(fmt.Sprintf("^MESSAGE\ndestination:/topic/busy\ntimestamp:[0-9]+\ncontent-length:%d\n\n%s\x00\n$",
		len(body), regexp.QuoteMeta(body)))
	for {
		select {
		case got := <-l.receivedFrames:
			if want.MatchString(got) {
				return nil
			}
		case <-deadline:
			return errors.New("message " + body + " did not arrive")
		}
	}
}

func TestMessageAboveMaxPayloadIsRejected(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	body := make([]byte, 3<<20)
	err := node.PublishTopic(node.Route("/topic/x", router.Send), nil, body, "")
	if !errors.Is(err, stream.ErrTooLarge) {
		t.Errorf("topic: got %v, want %v", err, stream.ErrTooLarge)
	}
	if err := node.Send("/queue/x", string(body)); !errors.Is(err, stream.ErrTooLarge) {
		t.Errorf("queue: got %v, want %v", err, stream.ErrTooLarge)
	}
}
