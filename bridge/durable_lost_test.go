package bridge_test

import (
	"errors"
	"testing"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// fullAt attaches a consumer that holds as much as it may, so that it has no open pull.
func (g *rig) fullAt(destination string, id bridge.DurableID) (*stream.Subscription, *losing) {
	g.t.Helper()
	c := &losing{newConsumer(1), make(chan error, 1)}
	s, err := g.SubscribeDurable(g.route(destination, router.Subscribe), "", id, nil, message.View{}, 1, stream.Hold{Check: patience}, c)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() {
		c.close()
		s.Stop(c.takeHeld)
	})
	g.stored(destination, "held", "waits")
	c.next(g.t)
	return s, c
}

func (g *rig) deletes(destination string, id bridge.DurableID) {
	g.t.Helper()
	if err := g.DeleteDurable(g.route(destination, router.Subscribe), id); err != nil {
		g.t.Fatal(err)
	}
}

// wantLost gives the consumer room again, and has it learn that its durable subscription is gone.
func (c *losing) wantLost(t *testing.T, s *stream.Subscription) {
	t.Helper()
	c.takeHeld()
	s.Wake()
	if err := outcome(t, "Lost", c.lost); !errors.Is(err, bridge.ErrNoDurable) {
		t.Errorf("the attachment got %v, want %v", err, bridge.ErrNoDurable)
	}
}

// TestDeletedDurableIsToldToAll deletes a durable subscription from which full receivers of two nodes read.
func TestDeletedDurableIsToldToAll(t *testing.T) {
	srv := startNATS(t)
	one, two := newNode(t, srv, nil), newNode(t, srv, nil)
	id := bridge.DurableID{Identity: "me", Name: "n"}
	s, here := one.fullAt("/topic-store/a", id)
	far, there := two.fullAt("/topic-store/a", id)
	stays := bridge.DurableID{Identity: "me", Name: "stays"}
	kept, other := one.fullAt("/topic-store/a", stays)
	one.deletes("/topic-store/a", id)
	here.wantLost(t, s)
	there.wantLost(t, far)
	if len(other.lost) > 0 {
		t.Errorf("who reads from another one was told: %v", <-other.lost)
	}
	one.deletes("/topic-store/a", stays)
	other.wantLost(t, kept)
}

// TestDurableDeletedInAnOutage deletes a durable subscription, and makes one of its name to another destination, while
// a node that reads from it is away. It must not go on with the other one.
func TestDurableDeletedInAnOutage(t *testing.T) {
	for _, again := range []bool{false, true} {
		srv := externalServer(t)
		store := func(cfg *bridge.Config) { cfg.Store.Subjects = "stomp.store.>" }
		away, there := newRemote(t, srv, store), newRemote(t, srv, store)
		id := bridge.DurableID{Identity: "me", Name: "n"}
		s, c := away.fullAt("/topic-store/a", id)
		away.link.Disconnect()
		away.noticed()
		there.deletes("/topic-store/a", id)
		if again {
			other := newConsumer(1)
			there.attach("/topic-store/b", id, nil, other).Stop(other.takeHeld)
			there.rig.stored("/topic-store/b", "secret")
		}
		away.link.Restore()
		c.wantLost(t, s)
		if len(c.got) > 0 {
			t.Errorf("got %q of another destination", <-c.got)
		}
	}
}

// TestDurableReplacedBehindOurBack: NATS deletes a durable subscription without a word to us, and there is another one of
// its name, to another destination. Who read from the first is shown nothing of it.
func TestDurableReplacedBehindOurBack(t *testing.T) {
	srv := startNATS(t)
	one, two := newNode(t, srv, nil), newNode(t, srv, nil)
	id := bridge.DurableID{Identity: "me", Name: "n"}
	s, c := one.fullAt("/topic-store/a", id)
	for _, name := range one.consumers() {
		if err := one.js.DeleteConsumer(t.Context(), "STORE", name); err != nil {
			t.Fatal(err)
		}
	}
	other := newConsumer(1)
	again := two.attach("/topic-store/b", id, nil, other)
	defer func() {
		other.close()
		again.Stop(other.takeHeld)
	}()
	one.stored("/topic-store/b", "held", "secret")
	other.next(t)
	c.wantLost(t, s)
	c.close()
	s.Stop(c.takeHeld)
	if len(c.got) > 0 {
		t.Errorf("who was subscribed to another destination got %q", <-c.got)
	}
	two.ackHeld(other)
	again.Wake()
	other.want(t, "secret")
}
