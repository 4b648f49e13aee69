package soak_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestHostileBytes sends malicious input to the server. For each attack, the server must send an ERROR that names the
// problem, close the connection and publish nothing to NATS. Other clients must be served meanwhile. Afterwards the
// attackers' connections must no longer count toward limits.connections.
func TestHostileBytes(t *testing.T) {
	tier.Long(t)
	const maxConns = 100
	srv := testserver.Start(t, "--limits-connections", fmt.Sprint(maxConns))
	nc, js := natstest.Connect(t, srv.NATSURL)
	allSubjectsSub, err := nc.SubscribeSync(">")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	healthyClient := newEchoClient(t, srv)
	attacks := allAttacks()
	healthyClient.expectServedDuring(t, func() {
		// Run many attacks concurrently, but stay below limits.connections.
		nextAttackIndex := atomic.Int64{}
		var group errorGroup
		for range 40 {
			group.start(func() error {
				for i := nextAttackIndex.Add(1) - 1; i < int64(len(attacks)); i = nextAttackIndex.Add(1) - 1 {
					if err := attacks[i].run(srv); err != nil {
						return fmt.Errorf("%s %s: %w", attacks[i].version, attacks[i].name, err)
					}
				}
				return nil
			})
		}
		if err := group.wait(); err != nil {
			t.Error(err)
		}
		expectConnectionLimit(t, srv, maxConns, 1)
	})
	if _, err := js.Stream(context.Background(), rig.QueueStream("side.effect")); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("a SEND after a refused CONNECT created a queue (%v)", err)
	}
	expectNoSideEffects(t, allSubjectsSub)
}

// run sends the attack and checks the server's response.
func (a attack) run(srv *testserver.Server) error {
	c, err := stompclient.Dial(srv.TCPAddr)
	if err != nil {
		return err
	}
	var writerGroup errorGroup
	defer writerGroup.wait() // Write errors are ignored, because the server may close the connection early.
	defer c.Close()
	if a.version != "" {
		if _, err := c.Connect(a.version); err != nil {
			return err
		}
	}
	writerGroup.start(func() error {
		err := c.Write([]byte(a.rawInput))
		if err == nil && a.halfClosesAfterInput {
			err = c.NetConn().(*net.TCPConn).CloseWrite()
		}
		return err
	})
	if a.wantError != "" {
		f, err := c.Read(poll.Timeout)
		if err != nil {
			return fmt.Errorf("want an ERROR: %w", err)
		}
		if f.Command != "ERROR" || !strings.Contains(f.Get("message"), a.wantError) {
			return fmt.Errorf("got %s, want an ERROR with %q", f, a.wantError)
		}
		if got := string(f.Body); got != f.Get("message") {
			return fmt.Errorf("the ERROR's body is %q, its message %q", got, f.Get("message"))
		}
	}
	return c.ExpectClose(poll.Timeout)
}

// expectNoSideEffects checks that allSubjectsSub, a subscription to all subjects, received no message caused by an
// attack.
func expectNoSideEffects(t *testing.T, allSubjectsSub *nats.Subscription) {
	t.Helper()
	for {
		m, err := allSubjectsSub.NextMsg(100 * time.Millisecond)
		if err != nil {
			return // The attacks have finished, so no more messages will arrive.
		}
		firstToken, _, _ := strings.Cut(m.Subject, ".")
		isInbox := firstToken == "_INBOX" || strings.HasPrefix(m.Subject, "_natstomp._inbox.")
		if firstToken != "echo" && !strings.HasPrefix(firstToken, "$") && !isInbox && m.Subject != "_natstomp.nodes.here" {
			t.Errorf("NATS got a message on %q", m.Subject)
		}
		if strings.HasPrefix(m.Subject, "$JS.API.STREAM.DELETE") || strings.HasPrefix(m.Subject, "$SYS") || strings.HasPrefix(m.Subject, "$KV") {
			t.Errorf("NATS got a message on %q", m.Subject)
		}
	}
}

// expectConnectionLimit checks that the server accepts exactly maxConns connections in total. openConnCount is the
// number of connections that the caller has open.
func expectConnectionLimit(t *testing.T, srv *testserver.Server, maxConns, openConnCount int) {
	t.Helper()
	var conns []*stompclient.Conn
	defer func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}()
	for n := openConnCount; n < maxConns; n++ {
		poll.Until(t, func() error {
			c, err := rig.Open(srv.TCPAddr)
			if err != nil {
				return fmt.Errorf("with %d of %d connections open: %w", n, maxConns, err)
			}
			conns = append(conns, c)
			return nil
		})
	}
	c, err := stompclient.Dial(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if f, err := c.Connect("1.2"); err == nil || f.Get("message") != "connection limit reached" {
		t.Errorf("connection %d: got %s (%v), want the ERROR connection limit reached", maxConns+1, f, err)
	}
}

// echoClient is a well-behaved client that sends messages to a topic that it subscribes to.
type echoClient struct{ *rig.Client }

func newEchoClient(t *testing.T, srv *testserver.Server) echoClient {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("e", "/topic/echo")
	return echoClient{c}
}

// expectServedDuring checks that the client gets each of its messages back within maxStall while attack runs.
func (e echoClient) expectServedDuring(t *testing.T, attack func()) {
	t.Helper()
	const maxStall = 10 * time.Second
	var isDone atomic.Bool
	var group errorGroup
	group.start(func() (err error) {
		for ; err == nil && !isDone.Load(); time.Sleep(sendInterval) {
			if err = e.Send(rig.Send("/topic/echo", "echo")); err == nil {
				_, err = e.Expect("MESSAGE", maxStall)
			}
		}
		return err
	})
	attack()
	isDone.Store(true)
	if err := group.wait(); err != nil {
		t.Fatalf("a healthy client: %v", err)
	}
}
