package bridge_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// manualLink is a link to the dispatcher of /queue/q that sends heartbeats only when the test says so.
type manualLink struct {
	*dispatch.Link
	t    *testing.T
	held []uint64
}

// joinManualLink returns a link without credit. The queue must exist.
func joinManualLink(t *testing.T, node *bridgetest.Node) *manualLink {
	t.Helper()
	member := node.Dispatch.AddMember(queue.StreamName("q"), stream.DurableName, func() {})
	t.Cleanup(member.Close)
	member.Enable()
	l := &manualLink{Link: member.NewLink(), t: t}
	l.Inbox, l.Held, l.Verify = make(chan *nats.Msg, 16), func() []uint64 { return l.held }, func() {}
	poll.True(t, "the dispatcher has responded", func() bool { l.JoinNewDispatcher(); return len(l.Inbox) > 0 })
	l.accept()
	return l
}

// accept handles the next delivery or response, and returns the body of a delivery.
func (l *manualLink) accept() (body string) {
	l.t.Helper()
	select {
	case m := <-l.Inbox:
		l.Accept(m, func(m *nats.Msg, _ uint64) bool { body = string(m.Data); return true })
	case <-time.After(poll.Timeout):
		l.t.Fatal("the dispatcher sent nothing")
	}
	return body
}

func (l *manualLink) exchangeHeartbeat() {
	l.t.Helper()
	l.Heartbeat()
	l.expectInterval("before the response", 2*time.Second)
	l.accept()
}

func (l *manualLink) expectInterval(when string, want time.Duration) {
	l.t.Helper()
	if got := l.HeartbeatInterval(); got != want {
		l.t.Fatalf("%s: got a heartbeat interval of %v, want %v", when, got, want)
	}
}

func TestOnlyIdleLinkOfSingleNodeReportsRarely(t *testing.T) {
	t.Parallel()
	const normal = 2 * time.Second
	for name, idle := range map[string]time.Duration{"single": 30 * time.Second, "external": normal} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var node *bridgetest.Node
			if name == "single" {
				node = bridgetest.NewNode(t, nil)
			} else {
				node = bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil).Node
			}
			node.MustSend("/queue/q", "held", "waiting")
			l := joinManualLink(t, node)
			l.exchangeHeartbeat()
			l.expectInterval("without messages", idle)
			l.Grant(1, 1)
			l.expectInterval("after a request that has no response", normal)
			l.accept()
			l.held = []uint64{1}
			l.exchangeHeartbeat()
			l.expectInterval("while a message is held", normal)
			l.held = nil
			l.exchangeHeartbeat()
			l.expectInterval("after the ack", idle)
			l.Grant(2, 1<<10)
			l.accept()
			l.exchangeHeartbeat()
			node.MustSend("/queue/q", "after a pause")
			l.accept()
			l.expectInterval("after a delivery", normal)
			l.exchangeHeartbeat()
			node.WaitForOpenPulls("q", 1)
			if err := node.JS.DeleteStream(t.Context(), queue.StreamName("q")); err != nil {
				t.Fatal(err)
			}
			poll.True(t, "the link misses its dispatcher", func() bool { return l.HeartbeatInterval() == normal })
		})
	}
}

// TestOversizedMessageTakesNoCredit checks that a link need not send a heartbeat to get past a message that was stored
// before max_payload was lowered.
func TestOversizedMessageTakesNoCredit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	t.Run("store", func(t *testing.T) {
		srv := bridgetest.StartNATSWith(t, server.Options{DontListen: true, StoreDir: dir})
		bridgetest.NewNodeOnServer(t, srv, nil).MustSend("/queue/q", strings.Repeat("x", 128<<10), "small")
	})
	srv := bridgetest.StartNATSWith(t, server.Options{DontListen: true, StoreDir: dir, MaxPayload: 64 << 10})
	l := joinManualLink(t, bridgetest.NewNodeOnServer(t, srv, nil))
	l.InitialCredit = 1
	l.Grant(1, 1)
	for l.accept() != "small" {
	}
}

// TestSingleNodeTakesLeaseOnlyWithPeer checks that a dispatcher starts to use a lease when a second node appears.
func TestSingleNodeTakesLeaseOnlyWithPeer(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	c := mustSubscribeDispatched(node, "/queue/q", "", 4, 9)
	node.MustSend("/queue/q", "alone")
	c.ExpectFirstDeliveries(t, "alone")
	if _, err := node.JS.KeyValue(t.Context(), broker.LeaseBucket); !errors.Is(err, jetstream.ErrBucketNotFound) {
		t.Fatalf("got %v, want no bucket for leases", err)
	}
	node.NewPeerNode()
	poll.True(t, "the node has a lease", func() bool {
		node.MustSend("/queue/q", "next") // This ends the dispatcher's pull, which would otherwise have to expire.
		c.NextMessage(t)
		node.AckAll(c)
		_, err := node.JS.KeyValue(t.Context(), broker.LeaseBucket)
		return err == nil
	})
}
