package bridge_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// TestEagerDeletionShared is TestEagerDeletion for two nodes on an external NATS.
func TestEagerDeletionShared(t *testing.T) {
	srv := externalServer(t)
	eagerDeletion(t, newRemote(t, srv, nil).rig, newRemote(t, srv, nil).rig)
}

// TestDeletedWhileAway deletes queues while another node that knows them is away: its subscription and what it sends go on
// with new ones, and they do not count as lost.
func TestDeletedWhileAway(t *testing.T) {
	srv := externalServer(t)
	n := newRemote(t, srv, expires(3*time.Second))
	c := newConsumer(10)
	s := n.subscribe("/queue/read", c)
	defer func() { s.Stop(c.takeHeld) }()
	results := make(chan error, 10)
	n.begin("/queue/sent", 0, 1, results)
	all(t, results, 1)
	n.link.Disconnect()
	n.noticed()
	n.begin("/queue/sent", 1, 4, results)
	newRemote(t, srv, expires(3*time.Second))
	comesTrue(t, "the queues are deleted", func() bool { return !n.exists("read") && !n.exists("sent") })
	n.link.Restore()
	all(t, results, 3)
	if got, want := n.bodies(bridge.QueueStream("sent")), []string{"1", "2", "3"}; !slices.Equal(got, want) {
		t.Errorf("stored: got %q, want %q", got, want)
	}
	if err := n.send("/queue/read", "x"); err != nil {
		t.Error(err)
	}
	if _, got := c.next(t); got != "x" {
		t.Errorf("got %q, want x", got)
	}
	if lost := n.Stats().LostStreams; lost > 0 {
		t.Errorf("%d streams count as lost", lost)
	}
}

// TestSubjectLeftAwayShared: a node that died while it looked whether a queue is empty must not keep others from it.
func TestSubjectLeftAwayShared(t *testing.T) {
	came := subjectLeftAway(t, newRemote(t, externalServer(t), nil).rig)
	slices.Sort(came) // Some may have been on their way when the subject came back.
	for i, got := range came {
		if got != i {
			t.Fatalf("message %d: got %d", i, got)
		}
	}
}

// TestQueueOfADeadNodeMakesRoom: a node died after it had taken the subject of an empty queue away, to delete it.
func TestQueueOfADeadNodeMakesRoom(t *testing.T) {
	srv := externalServer(t)
	dead := newRemote(t, srv, nil)
	if err := dead.EnsureQueue(dead.route("/queue/left", router.Send), false); err != nil {
		t.Fatal(err)
	}
	dead.takeSubject("left")
	n := newRemote(t, srv, func(cfg *bridge.Config) { cfg.Queues.Limit = 1 })
	if err := n.send("/queue/next", "x"); err != nil {
		t.Error(err)
	}
	if n.exists("left") {
		t.Error("the empty queue is still there")
	}
}

// TestForeignQueueIsKept: a stream that somebody else made for a queue is not natstomp's to delete.
func TestForeignQueueIsKept(t *testing.T) {
	srv := externalServer(t)
	n := newRemote(t, srv, expires(time.Second))
	_, err := n.js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: bridge.QueueStream("foreign"), Subjects: []string{"stomp.queue.foreign"}, Retention: jetstream.WorkQueuePolicy,
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, channel := range []string{"foreign", "own"} {
		c := newConsumer(1)
		s := n.subscribe("/queue/"+channel, c)
		if err := n.send("/queue/"+channel, strconv.Itoa(i)); err != nil {
			t.Fatal(err)
		}
		c.next(t)
		n.leaveAll(s, c)
	}
	comesTrue(t, "the own queue is deleted", func() bool { return !n.exists("own") })
	if !n.exists("foreign") {
		t.Error("the stream of somebody else was deleted")
	}
}

// TestQueueOfADeadNodeExpires: the last subscription of a queue goes with its node, and another one, which never used the
// queue, deletes it.
func TestQueueOfADeadNodeExpires(t *testing.T) {
	srv := externalServer(t)
	dead := newRemote(t, srv, nil)
	c := newConsumer(1)
	s := dead.subscribeFor("/queue/orphan", time.Second, c)
	dead.link.Disconnect()
	dead.noticed()
	n := newRemote(t, srv, nil)
	comesTrue(t, "the queue is deleted", func() bool { return !n.exists("orphan") })
	s.Stop(c.takeHeld)
}

// TestDedupOverAnOutage loses the PubAck of a batch in which one message was stored before: that one is left out, and the
// rest stored once.
func TestDedupOverAnOutage(t *testing.T) {
	n := newRemote(t, externalServer(t), nil)
	name := bridge.QueueStream("ids")
	options := func(id string) bridge.SendOptions { return bridge.SendOptions{DedupID: id} }
	results := make(chan error, 1)
	put := func(id string) error {
		n.SendQueue(n.message("/queue/ids", id, options(id)), func(err error) { results <- err })
		return outcome(t, "SendQueue", results)
	}
	if err := put("a"); err != nil {
		t.Fatal(err)
	}
	if err := put("a"); !errors.Is(err, stream.ErrDuplicate) {
		t.Errorf("the same again: got %v, want %v", err, stream.ErrDuplicate)
	}
	n.link.DropResponses()
	n.SendQueue(n.message("/queue/ids", "a", options("a")), func(err error) { results <- err })
	retries := n.Stats().Retries
	n.link.Disconnect()
	n.link.Restore()
	if err := outcome(t, "SendQueue", results); !errors.Is(err, stream.ErrDuplicate) || n.Stats().Retries == retries {
		t.Errorf("the same, sent twice: got %v, want %v", err, stream.ErrDuplicate)
	}
	batch := func(ids ...string) {
		var sends []bridge.Send
		for _, id := range ids {
			o := options(id)
			if id == "-" {
				o = bridge.SendOptions{}
			}
			sends = append(sends, n.message("/queue/ids", id, o))
		}
		n.SendBatch(sends, func(err error) { results <- err })
	}
	n.link.Disconnect()
	n.noticed()
	batch("a", "b", "-")
	n.link.Restore()
	all(t, results, 1)
	n.link.DropResponses()
	batch("c", "-")
	n.stored(name, 5)
	n.link.Disconnect()
	n.link.Restore()
	all(t, results, 1)
	if got, want := n.bodies(name), []string{"a", "b", "-", "c", "-"}; !slices.Equal(got, want) {
		t.Errorf("stored: got %q, want %q", got, want)
	}
	batch("a", "b")
	if err := outcome(t, "SendBatch", results); !errors.Is(err, stream.ErrDuplicate) {
		t.Errorf("a batch of which all is there: got %v, want %v", err, stream.ErrDuplicate)
	}
}

// TestDelayOverAnOutage delays messages while the link is down or says nothing: each comes once, and not early.
func TestDelayOverAnOutage(t *testing.T) {
	n := newRemote(t, externalServer(t), nil)
	results := make(chan error, 20)
	const delay = 400 * time.Millisecond
	put := func(from, to int) time.Time {
		due := time.Now().Add(delay) // None is due before.
		for i := from; i < to; i++ {
			o := bridge.SendOptions{Delay: delay}
			n.SendQueue(n.message("/queue/late", strconv.Itoa(i), o), func(err error) { results <- err })
		}
		return due
	}
	put(0, 1)
	all(t, results, 1)
	n.link.Disconnect()
	n.noticed()
	put(1, 10)
	n.link.Restore()
	all(t, results, 9)
	n.stored(bridge.QueueStream("late"), 10)
	n.link.DropResponses()
	due := put(10, 20)
	n.stored(bridge.QueueStream("late"), 20)
	n.link.Disconnect()
	n.link.Restore()
	all(t, results, 10)
	c := newConsumer(100)
	s := n.subscribe("/queue/late", c)
	defer func() { s.Stop(c.takeHeld) }()
	got := map[string]bool{}
	for range 20 {
		_, body := c.next(t)
		if i, err := strconv.Atoi(body); err != nil || got[body] || i >= 10 && time.Now().Before(due) {
			t.Errorf("got %q again or early", body)
		}
		got[body] = true
	}
}

// TestAway tells faults that pass from others: a client is told that NATS is away, not of an internal error.
func TestAway(t *testing.T) {
	for err, want := range map[error]bool{
		nats.ErrConnectionClosed: true, nats.ErrDisconnected: true, nats.ErrTimeout: true, nats.ErrNoResponders: true,
		nats.ErrConnectionDraining: true, context.DeadlineExceeded: true, stream.ErrTimeout: true,
		&jetstream.APIError{Code: 503}: true, &jetstream.APIError{Code: 400}: false, stream.ErrQueueFull: false, stream.ErrNoRoom: false,
	} {
		if got := stream.Away(fmt.Errorf("doing: %w", err)); got != want {
			t.Errorf("%v: got %v, want %v", err, got, want)
		}
	}
}

// TestSilentDeletion: a node said that it deletes a queue, and died: others use the queue after a while.
func TestSilentDeletion(t *testing.T) {
	n := newRemote(t, externalServer(t), nil)
	deleting := &nats.Msg{Subject: "_natstomp.queue.deleting", Header: nats.Header{"Natstomp-Node": {"other"}}, Data: []byte("silent")}
	if err := n.nc.PublishMsg(deleting); err != nil {
		t.Fatal(err)
	}
	if err := n.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := n.Streams.FlushControl(); err != nil {
		t.Fatal(err)
	}
	if err := n.send("/queue/silent", "x"); err != nil {
		t.Errorf("SEND: %v", err)
	}
}
