package bridge_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const redoStream = "natstomp_redo"

// do does work of which the record stays, as if its node had died then.
func (g *rig) do(w redo.Work) {
	g.t.Helper()
	w.Since = time.Now()
	if err := g.redo(&logged{}).Do(w); err != nil {
		g.t.Fatal(err)
	}
}

// restart has the records finished as at a start.
func (g *rig) restart() *redo.Redo {
	g.t.Helper()
	r := g.redo(&logged{})
	if err := r.Start(g.t.Context()); err != nil {
		g.t.Fatal(err)
	}
	return r
}

func (g *rig) to(destination string) []bridge.Send {
	return []bridge.Send{g.message(destination, "out", bridge.SendOptions{})}
}

// waiting is how many messages a queue has, without markers.
func (g *rig) waiting(channel string) uint64 {
	g.t.Helper()
	s, err := g.js.Stream(g.t.Context(), bridge.QueueStream(channel))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return 0
	}
	var info *jetstream.StreamInfo
	if err == nil {
		info, err = s.Info(g.t.Context(), jetstream.WithSubjectFilter("stomp.>"))
	}
	if err != nil {
		g.t.Fatal(err)
	}
	return info.State.Subjects["stomp.queue."+channel]
}

// decideOnly leaves the record of work whose acks never reach their consumer: the ack subject names it as it is, but for a token that no
// subscription of the server has.
func (g *rig) decideOnly(sends []bridge.Send, d stream.Delivery) {
	g.t.Helper()
	d.Reply = strings.Replace(d.Reply, "$JS.ACK.", "$JS.ACK.elsewhere.none.", 1)
	r := redo.New(redo.Config{Broker: g.nats, Bridge: g.Bridge, Router: g.router, Logger: (&logged{}).logger(), Timeout: time.Millisecond})
	g.t.Cleanup(r.Stop)
	if err := r.Do(redo.Work{Sends: sends, Acks: []stream.Delivery{d}, Since: time.Now()}); err != nil {
		g.t.Fatal(err)
	}
}

// TestInputOfARecordThatWasLeft: its node died when it had decided, and nobody was there to finish before the input came again.
func TestInputOfARecordThatWasLeft(t *testing.T) {
	for name, again := range map[string]func(*rig, stream.Delivery) error{
		"COMMIT": func(g *rig, d stream.Delivery) error {
			return g.redo(&logged{}).Do(redo.Work{Sends: g.to("/queue/out"), Acks: []stream.Delivery{d}, Since: time.Now()})
		},
		"dead letter": func(g *rig, d stream.Delivery) error {
			done := make(chan error, 1)
			g.redo(&logged{}).Bury(redo.Letter{Delivery: d, From: g.route("/queue/in", router.Subscribe), Done: func(err error) { done <- err }})
			return outcome(g.t, "Bury", done)
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t, nil)
			g.stored("/queue/in", "job", "next")
			c := newConsumer(1)
			defer g.leaveAll(g.subscribe("/queue/in", c), c)
			c.want(t, "job")
			first := c.held[0]
			g.decideOnly(g.to("/queue/out"), first)
			second := first
			second.Redelivered = true
			if err := again(g, second); !errors.Is(err, redo.ErrLate) {
				t.Errorf("got %v, want %v", err, redo.ErrLate)
			}
			eventually(t, "inputs left", func() (got, want any) { return g.waiting("in"), uint64(1) })
			g.restart()
			if out, dead := g.waiting("out"), g.waiting("dlq.in"); out != 1 || dead != 0 {
				t.Errorf("got %d outputs and %d dead letters of one input, want 1 and 0", out, dead)
			}
		})
	}
}

// TestInputThatCameAgainIsNoRecords: the records of others are no reason to refuse it.
func TestInputThatCameAgainIsNoRecords(t *testing.T) {
	g := newRig(t, nil)
	g.stored("/queue/in", "job", "next")
	c := newConsumer(1)
	s := g.subscribe("/queue/in", c)
	defer g.leaveAll(s, c)
	c.want(t, "job")
	g.decideOnly(g.to("/queue/out"), c.takeHeld()[0])
	s.Wake()
	c.want(t, "next")
	if err := g.Streams.GiveBack(c.takeHeld()); err != nil {
		t.Fatal(err)
	}
	s.Wake()
	c.want(t, "next")
	if !c.held[0].Redelivered {
		t.Fatalf("got %+v, want it redelivered", c.held[0])
	}
	g.do(redo.Work{Sends: g.to("/queue/out"), Acks: c.takeHeld()})
}

// TestInputThatHasExpired: it came again and was removed while its client worked. No other work has had it.
func TestInputThatHasExpired(t *testing.T) {
	g := newRig(t, nil)
	g.stored("/queue/in", "job")
	r, c := g.restart(), newConsumer(1)
	defer g.leaveAll(g.subscribe("/queue/in", c), c)
	c.want(t, "job")
	if _, err := g.nats.Purge(t.Context(), bridge.QueueStream("in"), ">"); err != nil {
		t.Fatal(err)
	}
	held := c.takeHeld()
	held[0].Redelivered = true
	if err := r.Do(redo.Work{Sends: g.to("/queue/out"), Acks: held, Since: time.Now()}); err != nil || g.waiting("out") != 1 {
		t.Errorf("got %v and %d outputs, want one", err, g.waiting("out"))
	}
}

// TestInputThatTheDurableHasForgotten: the server was killed before it had saved that the input was delivered.
func TestInputThatTheDurableHasForgotten(t *testing.T) {
	g := newRig(t, nil)
	id, c := bridge.DurableID{Name: "d"}, newConsumer(100)
	s := g.attach("/topic-store/in", id, &stream.Start{Kind: stream.StartFirst}, c)
	var bodies []string
	for i := range 90 {
		bodies = append(bodies, strings.Repeat("x", i+1))
	}
	g.stored("/topic-store/in", bodies...)
	c.want(t, bodies...)
	held := c.takeHeld()
	g.do(redo.Work{Sends: g.to("/queue/out"), Acks: held[70:80]})
	g.leaveAll(s, c)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := g.js.ResetConsumerToSequence(ctx, "STORE", g.consumers()[0], 1); err != nil {
		t.Fatal(err)
	}
	g.restart()
	c = newConsumer(100)
	defer g.leaveAll(g.attach("/topic-store/in", id, nil, c), c)
	c.want(t, append(bodies[:70:70], bodies[80:]...)...)
}

// TestInputThatAConsumerCannotComeTo: as above, but it may have one message out only. The record stays, and refuses a second use of the input.
func TestInputThatAConsumerCannotComeTo(t *testing.T) {
	g := newRig(t, nil)
	id, c := bridge.DurableID{Name: "d"}, newConsumer(2)
	s := g.attach("/topic-store/in", id, &stream.Start{Kind: stream.StartFirst}, c)
	g.stored("/topic-store/in", "1", "2")
	c.want(t, "1", "2")
	second := c.takeHeld()[1:]
	g.do(redo.Work{Sends: g.to("/queue/out"), Acks: second})
	g.leaveAll(s, c)
	durable, err := g.js.Consumer(t.Context(), "STORE", g.consumers()[0])
	if err != nil {
		t.Fatal(err)
	}
	cfg := durable.CachedInfo().Config
	cfg.MaxAckPending = 1
	_, err = g.js.UpdateConsumer(t.Context(), "STORE", cfg)
	if _, fault := g.js.ResetConsumerToSequence(t.Context(), "STORE", cfg.Durable, 1); err != nil || fault != nil {
		t.Fatal(err, fault)
	}
	second[0].Redelivered = true
	r := g.restart()
	if err := r.Do(redo.Work{Sends: g.to("/queue/out"), Acks: second, Since: time.Now()}); !errors.Is(err, redo.ErrLate) {
		t.Errorf("got %v, want %v", err, redo.ErrLate)
	}
}

// TestRecordThatTheDiskRefused: the server shows it, but after a restart it may be gone, so its input stays.
func TestRecordThatTheDiskRefused(t *testing.T) {
	cfg := broker.DefaultConfig()
	cfg.Embedded.StoreDir, cfg.Embedded.Listen = t.TempDir(), "off"
	b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: (&logged{}).logger(), MaxPayload: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Stop(patience, broker.Marks{}) }) // Its disk has failed.
	if b.Durability() != broker.DurabilityFsync {
		t.Skipf("%s is in memory", cfg.Embedded.StoreDir)
	}
	g := startBridge(t, b.Wide.Conn, b, nil)
	g.stored("/queue/in", "job")
	c := newConsumer(1)
	defer g.leaveAll(g.subscribe("/queue/in", c), c)
	c.want(t, "job")
	r := g.redo(&logged{})
	if err := r.Do(redo.Work{Sends: g.to("/queue/out")}); err != nil {
		t.Fatal(err)
	}
	// A device cannot be synced, so a link to one is put beside the records.
	if err := os.Symlink(os.DevNull, filepath.Join(cfg.Embedded.StoreDir, "jetstream", "$G", "streams", redoStream, "msgs", "0.blk")); err != nil {
		t.Fatal(err)
	}
	err = r.Do(redo.Work{Sends: g.to("/queue/out"), Acks: c.takeHeld(), Since: time.Now()})
	// Unless the sync of each second has met the link first, and the work was refused at once.
	if written := g.left(redoStream) > 1; !errors.Is(err, broker.ErrStore) || written && !errors.Is(err, redo.ErrInDoubt) {
		t.Errorf("got %v, want %v for %v", err, redo.ErrInDoubt, broker.ErrStore)
	}
	if err := r.Start(t.Context()); !errors.Is(err, broker.ErrStore) || g.waiting("in") != 1 {
		t.Errorf("a look at the records: got %v and %d inputs left, want %v and 1", err, g.waiting("in"), broker.ErrStore)
	}
}

// TestPartThatHasAgedOut: so has its marker, by the same max_age.
func TestPartThatHasAgedOut(t *testing.T) {
	g := newRig(t, func(cfg *bridge.Config) {
		cfg.Queues.Settings = func(string) bridge.QueueSettings { return bridge.QueueSettings{MaxAge: time.Second} }
	})
	g.do(redo.Work{Sends: g.to("/queue/brief")})
	name := bridge.QueueStream("brief")
	eventually(t, "message and marker", func() (got, want any) { return g.left(name), uint64(0) })
	g.restart()
	if info, err := g.Streams.Info(t.Context(), name); err != nil || info.State.LastSeq != 2 {
		t.Errorf("got %+v, %v, want nothing stored after the message and its marker", info, err)
	}
}

// TestIDsLeaveRoomForRecords: dead letters and other work go on while no more can be remembered.
func TestIDsLeaveRoomForRecords(t *testing.T) {
	g := newRig(t, nil)
	named := func(id string) redo.Work {
		return redo.Work{IDs: []string{id}, Remember: time.Hour, Sends: g.to("/queue/out")}
	}
	for _, id := range strings.Split("abcdefghijklmnop", "") {
		g.do(named(id))
	}
	info, err := g.Streams.Info(t.Context(), redoStream)
	if err != nil {
		t.Fatal(err)
	}
	info.Config.MaxBytes = int64(info.State.Bytes) * 3 / 2
	if _, err := g.js.UpdateStream(t.Context(), info.Config); err != nil {
		t.Fatal(err)
	}
	r := g.restart()
	if err := r.Do(named("more")); !errors.Is(err, redo.ErrManyIDs) {
		t.Errorf("work with an id: got %v, want %v", err, redo.ErrManyIDs)
	}
	if err := r.Do(redo.Work{Sends: g.to("/queue/out")}); err != nil {
		t.Errorf("work without: %v", err)
	}
	if got := g.waiting("out"); got != 17 {
		t.Errorf("got %d messages, want 17", got)
	}
}
