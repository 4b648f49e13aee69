package topic_test

import (
	"net"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// writeGate provides in-process connections to NATS whose writes a test can block.
type writeGate struct {
	nats.InProcessConnProvider

	mu            sync.Mutex
	writesAllowed chan struct{} // guarded by mu; a closed channel lets writes pass
	blockedWrites chan struct{} // receives a value for each blocked write
}

func newWriteGate(provider nats.InProcessConnProvider) *writeGate {
	g := &writeGate{InProcessConnProvider: provider, writesAllowed: make(chan struct{}), blockedWrites: make(chan struct{}, 100)}
	close(g.writesAllowed)
	return g
}

func (g *writeGate) block() {
	g.mu.Lock()
	g.writesAllowed = make(chan struct{})
	g.mu.Unlock()
}

func (g *writeGate) unblock() {
	g.mu.Lock()
	close(g.writesAllowed)
	g.mu.Unlock()
}

// InProcessConn implements nats.InProcessConnProvider.
func (g *writeGate) InProcessConn() (net.Conn, error) {
	nc, err := g.InProcessConnProvider.InProcessConn()
	return gatedConn{nc, g}, err
}

type gatedConn struct {
	net.Conn
	gate *writeGate
}

func (c gatedConn) Write(p []byte) (int, error) {
	c.gate.mu.Lock()
	writesAllowed := c.gate.writesAllowed
	c.gate.mu.Unlock()
	select {
	case <-writesAllowed:
	default:
		c.gate.blockedWrites <- struct{}{}
		<-writesAllowed
	}
	return c.Conn.Write(p)
}

// TestSecondSubscriberWaitsForPendingSubscription subscribes to a topic while another goroutine is still creating the
// topic's NATS subscription. The second subscriber must wait for the server's confirmation. Otherwise it could miss the
// messages that it sends right after subscribing.
func TestSecondSubscriberWaitsForPendingSubscription(t *testing.T) {
	t.Parallel()
	var gate *writeGate
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) {
		gate = newWriteGate(cfg.Broker.DataConn.Opts.InProcessServer)
		cfg.Broker.DataConn = bridgetest.ConnectInProcess(t, gate)
	})
	route := node.Route("/topic/making", router.Subscribe)

	// Block all writes to NATS, and publish a message that is too large for the write buffer of nats.go. The stalled
	// publish keeps the following subscriptions from sending their SUB command.
	gate.block()
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := node.PublishTopic(node.Route("/topic/elsewhere", router.Send), nil, make([]byte, 128<<10), ""); err != nil {
			t.Errorf("publishing the blocking message: %v", err)
		}
	})
	<-gate.blockedWrites
	type subscriber struct {
		*topic.Subscription
		receiver        *recordingReceiver
		subscribeResult chan error
	}
	joinedSubscribers := make(chan subscriber, 2)
	for range 2 {
		wg.Go(func() {
			s := subscriber{receiver: newRecordingReceiver(), subscribeResult: make(chan error, 1)}
			deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/topic/making"}
			s.Subscription = node.Topics.Subscribe(topic.SubscribeRequest{
				Route: route, DeliveryOptions: deliveryOpts, Receiver: s.receiver,
				OnSubscribed: func(err error) { s.subscribeResult <- err },
			})
			joinedSubscribers <- s
		})
	}
	// The first subscriber is still blocked in nats.go, so the subscriber that returns now is the second.
	secondSubscriber := <-joinedSubscribers
	if secondSubscriber.IsOrderedBeforeSends() {
		t.Error("the second subscriber is ordered, although the SUB has not been sent")
	}
	select {
	case err := <-secondSubscriber.subscribeResult:
		t.Errorf("confirmed, with %v, before NATS received the SUB", err)
	default:
	}
	gate.unblock()
	firstSubscriber := <-joinedSubscribers
	if !firstSubscriber.IsOrderedBeforeSends() {
		t.Error("the first subscriber is not ordered, although it has sent the SUB")
	}
	for _, s := range []subscriber{firstSubscriber, secondSubscriber} {
		defer s.Close()
		if err := bridgetest.AwaitResult(t, "SubscribeTopic", s.subscribeResult); err != nil {
			t.Fatal(err)
		}
	}
	publish(node, "/topic/making", "own")
	for _, s := range []subscriber{firstSubscriber, secondSubscriber} {
		if got := string(s.receiver.nextFrame(t, frame.V12).Body); got != "own" {
			t.Errorf("got %q, want own", got)
		}
	}
	wg.Wait()
}
