package bridge_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/router"
)

// wantCount checks what the head of a MESSAGE says about earlier deliveries.
func wantCount(t *testing.T, head, want string, redelivered bool) {
	t.Helper()
	if !strings.Contains(head, "x-delivery-count:"+want+"\n") {
		t.Errorf("%q lacks x-delivery-count:%s", head, want)
	}
	if got := strings.Contains(head, "redelivered:true"); got != redelivered {
		t.Errorf("redelivered is %t, want %t, in %q", got, redelivered, head)
	}
}

// refuser opens a subscription on a queue that takes nothing, as one does whose client has just gone, and waits until
// the server knows of it.
func (g *rig) refuser(queue string) (end func()) {
	g.t.Helper()
	c := newConsumer(10)
	c.close()
	before := g.Stats().Pulls
	s := g.subscribe(queue, c)
	g.untilPulls(before + 1)
	return func() { s.Stop(c.takeHeld) }
}

func (g *rig) untilPulls(n uint64) {
	g.t.Helper()
	until(g.t, "a pull is open", func() bool { return g.Stats().Pulls >= n })
	if err := g.Streams.FlushControl(); err != nil {
		g.t.Fatal(err)
	}
}

// untilWaiting waits until at least so many pulls wait at the durable of a channel's queue.
func (g *rig) untilWaiting(channel string, pulls int) {
	g.t.Helper()
	until(g.t, "the pulls wait", func() bool {
		c, err := g.js.Consumer(g.t.Context(), bridge.QueueStream(channel), "stomp")
		return err == nil && c.CachedInfo().NumWaiting >= pulls
	})
}

// TestEveryDeliveryCounts: one that reached a client which was about to go is a delivery like any other, as on RabbitMQ,
// and the next node knows of it.
func TestEveryDeliveryCounts(t *testing.T) {
	const queue = "/queue/counted"
	srv := startNATS(t)
	a, b := newNode(t, srv, nil), newNode(t, srv, nil)
	for _, g := range []*rig{a, b} { // In order: b makes nothing that a has.
		if err := g.EnsureQueue(g.route(queue, router.Send), false); err != nil {
			t.Fatal(err)
		}
	}
	end := a.refuser(queue)
	if err := a.send(queue, "x"); err != nil {
		t.Fatal(err)
	}
	until(t, "the message is delivered", func() bool { return a.deliveries(bridge.QueueStream("counted")) == 1 })
	end()
	c := newConsumer(1)
	s := b.subscribe(queue, c)
	head, _ := c.next(t)
	wantCount(t, head, "2", true)
	c.close()
	s.Stop(c.takeHeld)
}

// TestMessageComesThroughLingeringPulls: somebody listens to everything, so the pulls of subscriptions that have ended
// stay open and take a message, one after the other, and give it back at once.
func TestMessageComesThroughLingeringPulls(t *testing.T) {
	const queue = "/queue/linger"
	g := newRig(t, nil)
	if _, err := g.nc.SubscribeSync(">"); err != nil {
		t.Fatal(err)
	}
	if err := g.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		g.refuser(queue)()
	}
	if err := g.send(queue, "x"); err != nil {
		t.Fatal(err)
	}
	c := newConsumer(1)
	s := g.subscribe(queue, c)
	if _, body := c.next(t); body != "x" {
		t.Errorf("got %q, want x", body)
	}
	c.close()
	s.Stop(c.takeHeld)
}

// deliveries is how many the only consumer of a stream has made.
func (g *rig) deliveries(stream string) uint64 {
	g.t.Helper()
	s, err := g.js.Stream(g.t.Context(), stream)
	if err != nil {
		g.t.Fatal(err)
	}
	for info := range s.ListConsumers(g.t.Context()).Info() {
		return info.Delivered.Consumer
	}
	return 0
}
