package bridge_test

import (
	"net"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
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

// TestSecondSubscriberWaitsForPendingSubscription checks that a subscriber must wait for the confirmation if it joins
// while another goroutine is creating the NATS subscription. Otherwise the subscriber could miss messages that it sends
// itself.
func TestSecondSubscriberWaitsForPendingSubscription(t *testing.T) {
	t.Parallel()
	var gate *writeGate
	node := newTestNode(t, func(cfg *bridge.Config) {
		gate = newWriteGate(cfg.Broker.Data.Opts.InProcessServer)
		cfg.Broker.Data = connectInProcess(t, gate)
	})
	route := node.route("/topic/making", router.Subscribe)

	// A message larger than the client's buffer blocks the connection, so the SUB cannot be sent.
	gate.block()
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := node.PublishTopic(node.route("/topic/elsewhere", router.Send), nil, make([]byte, 128<<10), ""); err != nil {
			t.Errorf("publishing the blocking message: %v", err)
		}
	})
	<-gate.blockedWrites
	type subscriber struct {
		*bridge.TopicSubscription
		listener        *listener
		subscribeResult chan error
	}
	joinedSubscribers := make(chan subscriber, 2)
	for range 2 {
		wg.Go(func() {
			s := subscriber{listener: newListener(), subscribeResult: make(chan error, 1)}
			view := message.View{Version: frame.V12, Destination: "/topic/making"}
			s.TopicSubscription = node.SubscribeTopic(route, "", view, s.listener, func(err error) { s.subscribeResult <- err })
			joinedSubscribers <- s
		})
	}
	secondSubscriber := <-joinedSubscribers // The first subscriber is blocked in nats.go.
	if secondSubscriber.IsOrdered() {
		t.Error("the second subscriber is ordered, although the SUB has not been sent")
	}
	select {
	case err := <-secondSubscriber.subscribeResult:
		t.Errorf("confirmed, with %v, before NATS received the SUB", err)
	default:
	}
	gate.unblock()
	firstSubscriber := <-joinedSubscribers
	if !firstSubscriber.IsOrdered() {
		t.Error("the first subscriber is not ordered, although it has sent the SUB")
	}
	for _, s := range []subscriber{firstSubscriber, secondSubscriber} {
		defer s.Close()
		if err := awaitResult(t, "SubscribeTopic", s.subscribeResult); err != nil {
			t.Fatal(err)
		}
	}
	node.publish("/topic/making", "own")
	for _, s := range []subscriber{firstSubscriber, secondSubscriber} {
		if got := string(s.listener.nextFrame(t, frame.V12).Body); got != "own" {
			t.Errorf("got %q, want own", got)
		}
	}
	wg.Wait()
}
