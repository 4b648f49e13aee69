package nodes_test

import (
	"bytes"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/nodes"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// join starts a node that answers with what answer makes of a request.
func join(t *testing.T, srv *server.Server, answer nodes.Handler) (*nodes.Group, *broker.Conn) {
	t.Helper()
	nc, _ := natstest.Connect(t, "", nats.InProcessServer(srv))
	c, err := broker.NewConn(nc, poll.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	g := nodes.New(c, slog.New(slog.DiscardHandler), map[string]nodes.Handler{"echo": answer})
	if err := g.Start(); err != nil {
		t.Fatal(err)
	}
	return g, c
}

// ask returns who answers a request and who does not.
func ask(t *testing.T, g *nodes.Group, request []byte) (answered, silent []string) {
	t.Helper()
	answers, silent, err := g.Ask(t.Context(), "echo", request)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range answers {
		if !bytes.Equal(a.Data, request) {
			t.Errorf("%s: got %d octets, want the %d of the request", a.Node, len(a.Data), len(request))
		}
		answered = append(answered, a.Node)
	}
	return answered, silent
}

// TestAsk: every node answers, with whatever much; one that has ended is not missed, one that stands still is named.
func TestAsk(t *testing.T) {
	srv, _ := natstest.InProcess(t)
	echo := func(request []byte) []byte { return bytes.Clone(request) }
	first, _ := join(t, srv, echo)
	defer first.Stop()
	second, _ := join(t, srv, echo)
	third, _ := join(t, srv, func([]byte) []byte { return nil })
	names := []string{first.Name(), second.Name()}
	slices.Sort(names)
	for _, size := range []int{1, 900 << 10} {
		// Who has just come is known as soon as its first word is here, which its connection carries before a request.
		deadline := time.Now().Add(poll.Timeout)
		for {
			answered, silent := ask(t, first, bytes.Repeat([]byte("x"), size))
			if slices.Equal(answered, names) && slices.Equal(silent, []string{third.Name()}) {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("got answers of %v and none of %v, want %v and %s", answered, silent, names, third.Name())
			}
		}
	}
	third.Stop()
	second.Stop()
	for deadline := time.Now().Add(poll.Timeout); ; {
		answered, silent := ask(t, first, []byte("y"))
		if len(silent) == 0 {
			if !slices.Contains(answered, first.Name()) {
				t.Errorf("got answers of %v, want one of the node that asks", answered)
			}
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("nodes that have ended are missed: %v", silent)
		}
	}
}

// TestKilledNodesAreNotMissed ends a node without a word: NATS knows at once that nobody is there.
func TestKilledNodesAreNotMissed(t *testing.T) {
	srv, _ := natstest.InProcess(t)
	echo := func(request []byte) []byte { return bytes.Clone(request) }
	first, _ := join(t, srv, echo)
	defer first.Stop()
	second, conn := join(t, srv, echo)
	defer second.Stop()
	for deadline := time.Now().Add(poll.Timeout); ; {
		if answered, _ := ask(t, first, []byte("x")); len(answered) == 2 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the second node is not known")
		}
	}
	conn.Close()
	poll.True(t, "NATS has seen the connection end", func() bool {
		return !srv.GlobalAccount().SubscriptionInterest("_natstomp.nodes.name." + second.Name())
	})
	if answered, silent := ask(t, first, []byte("x")); !slices.Equal(answered, []string{first.Name()}) || len(silent) > 0 {
		t.Errorf("got answers of %v, and none of %v", answered, silent)
	}
}
