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
	baselineLatency := healthyClient.measureP99Latency(t, func() { waitForRoundTrips(t, healthyClient, 200) })
	attacks := allAttacks()
	healthyClient.checkLatency(t, fmt.Sprintf("%d attacks", len(attacks)), baselineLatency, func() {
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
		if firstToken != "echo" && !strings.HasPrefix(firstToken, "$") && !strings.HasPrefix(firstToken, "_INBOX") && m.Subject != "_natstomp.nodes.here" {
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

// echoClient is a well-behaved client that measures latency by sending messages to a topic that it subscribes to.
type echoClient struct {
	conn           *rig.Client
	stop           chan struct{}
	latencies      []time.Duration
	roundTripCount atomic.Int64
}

func newEchoClient(t *testing.T, srv *testserver.Server) *echoClient {
	t.Helper()
	e := &echoClient{conn: rig.Connect(t, srv.TCPAddr)}
	e.conn.SendFrameWithReceipt(rig.Subscribe("e", "/topic/echo"))
	return e
}

// measureP99Latency runs action and returns the 99th percentile of the round-trip times during it.
func (e *echoClient) measureP99Latency(t *testing.T, action func()) time.Duration {
	t.Helper()
	e.latencies, e.stop = nil, make(chan struct{})
	var group errorGroup
	group.start(e.run)
	action()
	close(e.stop)
	if err := group.wait(); err != nil {
		t.Fatalf("a healthy client: %v", err)
	}
	return quantile(e.latencies, 0.99)
}

// checkLatency measures the client's latency while attack runs, up to three times. It fails the test only if the
// latency exceeds baseline by more than maxExtraLatency in every attempt. A single slow attempt may be caused by
// unrelated load on the machine.
func (e *echoClient) checkLatency(t *testing.T, name string, baseline time.Duration, attack func()) {
	t.Helper()
	for attempt := 1; !t.Failed(); attempt++ {
		latencyUnderAttack := e.measureP99Latency(t, attack)
		t.Logf("%s: a healthy client's echo at p99 took %v before, %v meanwhile", name, baseline, latencyUnderAttack)
		if latencyUnderAttack <= baseline+maxExtraLatency {
			return
		}
		if attempt == 3 {
			t.Errorf("%s: a healthy client's echo took %v at p99, want at most %v more than the %v before", name, latencyUnderAttack, maxExtraLatency, baseline)
		}
	}
}

func (e *echoClient) run() error {
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	for {
		start := time.Now()
		if err := e.conn.Send(rig.Send("/topic/echo", []byte("echo"))); err != nil {
			return err
		}
		if _, err := e.conn.Expect("MESSAGE", poll.Timeout); err != nil {
			return err
		}
		e.latencies = append(e.latencies, time.Since(start))
		e.roundTripCount.Add(1)
		select {
		case <-e.stop:
			return nil
		case <-tick.C:
		}
	}
}

// waitForRoundTrips waits until e has completed count more round trips.
func waitForRoundTrips(t *testing.T, e *echoClient, count int64) {
	t.Helper()
	initialRoundTrips := e.roundTripCount.Load()
	poll.Until(t, func() error {
		if n := e.roundTripCount.Load() - initialRoundTrips; n < count {
			return fmt.Errorf("%d echoes, want %d", n, count)
		}
		return nil
	})
}
