package bridge_test

import (
	"bytes"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// redo is one that is not started, so that it removes nothing by itself.
func (g *rig) redo(log *logged) *redo.Redo {
	r := redo.New(redo.Config{Broker: g.nats, Bridge: g.Bridge, Router: g.router, Logger: log.logger(), Timeout: patience})
	g.t.Cleanup(r.Stop)
	return r
}

// slowPulls is a link to NATS on which pulls take longer than nats.go waits for them.
type slowPulls struct {
	to nats.InProcessConnProvider
	net.Conn
}

// InProcessConn implements nats.InProcessConnProvider.
func (s slowPulls) InProcessConn() (net.Conn, error) {
	nc, err := s.to.InProcessConn()
	return slowPulls{Conn: nc}, err
}

func (s slowPulls) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("CONSUMER.MSG.NEXT")) {
		time.Sleep(1500 * time.Millisecond)
	}
	return s.Conn.Write(p)
}

// TestRedriveWaitsForNATS: silence does not say that there are no more dead letters.
func TestRedriveWaitsForNATS(t *testing.T) {
	srv := startNATS(t)
	g := newNode(t, srv, nil)
	g.stored("/queue/dlq/x", "1")
	g.nats = inProcess(t, slowPulls{to: srv})
	if done, err := g.redo(&logged{}).Redrive(t.Context(), "dlq.x"); err != nil || done.Moved != 1 {
		t.Errorf("got %+v, %v, want 1 moved", done, err)
	}
}

// TestRedriveUnderEachPolicy needs several pulls, of which the last finds nothing: the stream holds a marker too.
func TestRedriveUnderEachPolicy(t *testing.T) {
	for name, policy := range map[string]stream.Policy{"shared": stream.Shared, "exclusive": stream.Exclusive, "prioritized": stream.Prioritized} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newRig(t, func(cfg *bridge.Config) {
				cfg.Queues.Settings = func(string) bridge.QueueSettings { return bridge.QueueSettings{Policy: policy} }
			})
			const letters = 110
			for range letters {
				g.stored("/queue/dlq/x", "letter")
			}
			if _, err := g.nc.Request("_natstomp.once."+bridge.QueueStream("dlq.x")+".id", nil, patience); err != nil {
				t.Fatal(err)
			}
			if done, err := g.redo(&logged{}).Redrive(t.Context(), "dlq.x"); err != nil || done.Moved != letters {
				t.Errorf("got %+v, %v, want %d moved", done, err, letters)
			}
		})
	}
}

// At that limit JetStream leaves a pull open though it was not to wait.
func TestRedriveUnderALimitOfPendingAcks(t *testing.T) {
	g := newRig(t, func(*bridge.Config) {})
	for range 3 {
		g.stored("/queue/dlq/x", "letter")
	}
	c, err := g.js.Consumer(t.Context(), bridge.QueueStream("dlq.x"), stream.DurableName)
	if err != nil {
		t.Fatal(err)
	}
	cfg := c.CachedInfo().Config
	cfg.MaxAckPending = 2
	if _, err := g.js.UpdateConsumer(t.Context(), bridge.QueueStream("dlq.x"), cfg); err != nil {
		t.Fatal(err)
	}
	if done, err := g.redo(&logged{}).Redrive(t.Context(), "dlq.x"); err != nil || done.Moved != 3 {
		t.Errorf("got %+v, %v, want 3 moved", done, err)
	}
}

// TestMarkersAfterAKill: the process ended when a record was removed and its markers were not. What the client calls the work stays.
func TestMarkersAfterAKill(t *testing.T) {
	g := newRig(t, func(cfg *bridge.Config) { cfg.Store.Topics = []string{"kept"} })
	sends := []bridge.Send{g.message("/topic/kept", "1", bridge.SendOptions{})}
	if err := g.redo(&logged{}).Do(redo.Work{IDs: []string{"mine"}, Remember: time.Hour, Sends: sends}); err != nil {
		t.Fatal(err)
	}
	records, err := g.js.Stream(t.Context(), "natstomp_redo")
	if err != nil {
		t.Fatal(err)
	}
	if err := records.Purge(t.Context(), jetstream.WithPurgeSubject("_natstomp.redo.>")); err != nil {
		t.Fatal(err)
	}
	if err := g.redo(&logged{}).Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	info, err := records.Info(t.Context(), jetstream.WithSubjectFilter(">"))
	if err != nil {
		t.Fatal(err)
	}
	if got := slices.Collect(maps.Keys(info.State.Subjects)); len(got) != 1 || !strings.HasSuffix(got[0], ".mine") {
		t.Errorf("got %q, want the marker of the client's id alone", got)
	}
}

// TestDeadLetterThatWasRemoved: the log says why the dead-letter queue does not have it.
func TestDeadLetterThatWasRemoved(t *testing.T) {
	g := newRig(t, nil)
	g.stored("/queue/x", "1")
	c := newConsumer(1)
	s := g.subscribe("/queue/x", c)
	defer s.Stop(c.takeHeld)
	c.next(t)
	if _, err := g.nats.Purge(t.Context(), bridge.QueueStream("x"), ">"); err != nil {
		t.Fatal(err)
	}
	log, done := &logged{}, make(chan error, 1)
	g.redo(log).Bury(redo.Letter{Delivery: c.takeHeld()[0], From: g.route("/queue/x", router.Subscribe), Done: func(err error) { done <- err }})
	if err := outcome(t, "Bury", done); err != nil || !strings.Contains(log.String(), "channel=x sequence=1") {
		t.Errorf("got %v and the log %q, want the message named", err, log)
	}
}
