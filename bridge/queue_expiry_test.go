package bridge_test

import (
	"errors"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/router"
)

// TestQueueOfTheSameNameDoesNotExpire: the node has missed that the one which was to expire is gone, and that another was made to stay.
func TestQueueOfTheSameNameDoesNotExpire(t *testing.T) {
	t.Parallel() // It waits most of the time.
	g, c := newRig(t, nil), newConsumer(1)
	s := g.subscribeFor("/queue/x", time.Second, c)
	info, err := g.Streams.Info(t.Context(), bridge.QueueStream("x"))
	if err != nil {
		t.Fatal(err)
	}
	delete(info.Config.Metadata, "natstomp_expires")
	if _, err := g.js.UpdateStream(t.Context(), info.Config); err != nil {
		t.Fatal(err)
	}
	g.leaveAll(s, c)
	g.leaveAll(g.subscribeFor("/queue/later", 2*time.Second, c), c)
	comesTrue(t, "a queue with more time has gone", func() bool { return !g.exists("later") })
	if !g.exists("x") {
		t.Error("it was deleted")
	}
}

// TestQueueOfANodeThatDies: its consumer got nothing for long, and was there until the end.
func TestQueueOfANodeThatDies(t *testing.T) {
	t.Parallel() // See above.
	const after = 10 * time.Second
	srv := externalServer(t)
	stays, dies := newRemote(t, srv, expires(after)), newRemote(t, srv, expires(after))
	c := newConsumer(0) // It asks for nothing, so only its node knows of it.
	if err := stays.EnsureQueue(stays.route("/queue/x", router.Send), true); err != nil {
		t.Fatal(err)
	}
	s := dies.subscribe("/queue/x", c)
	<-time.After(after * 3 / 4)
	died := time.Now()
	dies.link.Disconnect()
	comesTrue(t, "the queue is deleted", func() bool { return !stays.exists("x") })
	if since := time.Since(died); since <= after/2 {
		t.Errorf("deleted %v after its consumer was lost, want about %v", since, after)
	}
	dies.link.Restore()
	c.close()
	s.Stop(c.takeHeld)
}

// TestDeadLetterQueuesAreCountedApart: a client that refuses messages of ever new topics makes neither any number of queues, nor keeps others
// from being made.
func TestDeadLetterQueuesAreCountedApart(t *testing.T) {
	g := newRig(t, func(cfg *bridge.Config) { cfg.Queues.Limit = 2 })
	c := newConsumer(3)
	defer g.leaveAll(g.attach("/topic-store/a/>", bridge.DurableID{Name: "n"}, nil, c), c)
	for _, topic := range []string{"1", "2", "3"} {
		g.stored("/topic-store/a/"+topic, topic)
		c.want(t, topic)
	}
	r, done := g.redo(&logged{}), make(chan error, 1)
	for i, d := range c.takeHeld() {
		r.Bury(redo.Letter{Delivery: d, From: g.route("/topic-store/a/>", router.Subscribe), Done: func(err error) { done <- err }})
		if err, want := outcome(t, "Bury", done), []error{nil, nil, bridge.ErrQueueLimit}[i]; !errors.Is(err, want) {
			t.Errorf("letter %d: got %v, want %v", i, err, want)
		}
	}
	g.stored("/queue/orders", "1")
	if err := g.EnsureQueue(g.route("/queue/empty", router.Send), true); err != nil {
		t.Fatal(err)
	}
	g.stored("/queue/invoices", "1") // The empty one makes room, though no dead-letter queue could a moment ago.
	if err := g.send("/queue/third", "1"); !errors.Is(err, bridge.ErrQueueLimit) {
		t.Errorf("got %v, want %v", err, bridge.ErrQueueLimit)
	}
}
