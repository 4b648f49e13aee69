package bridge_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// expires are the settings of queues that are deleted after that time without use.
func expires(after time.Duration) func(*bridge.Config) {
	return func(cfg *bridge.Config) {
		cfg.Queues.Settings = func(string) bridge.QueueSettings { return bridge.QueueSettings{Expires: after} }
	}
}

// logged is what was logged.
type logged struct {
	mu  sync.Mutex
	buf bytes.Buffer // guarded by mu
}

func (l *logged) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logged) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// exists says whether a channel's stream is there.
func (g *rig) exists(channel string) bool {
	g.t.Helper()
	_, err := g.js.Stream(g.t.Context(), bridge.QueueStream(channel))
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		g.t.Fatal(err)
	}
	return err == nil
}

// comesTrue waits until a condition holds.
func comesTrue(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(patience); !holds(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatal("it never came about: " + what)
		}
	}
}

// sendSoon sends without waiting; the outcome comes through the channel.
func (g *rig) sendSoon(destination, body string) <-chan error {
	c := make(chan error, 1)
	g.SendQueue(g.message(destination, body, bridge.SendOptions{}), func(err error) { c <- err })
	return c
}

// leaveAll ends a subscription after acknowledging all that it holds.
func (g *rig) leaveAll(s *stream.Subscription, c *consumer) {
	g.t.Helper()
	done := make(chan error, 1)
	g.Streams.ConfirmAck(c.takeHeld(), func(err error) { done <- err })
	if err := outcome(g.t, "ConfirmAck", done); err != nil {
		g.t.Fatal(err)
	}
	c.close()
	s.Stop(c.takeHeld)
}

// TestEagerDeletion has two nodes delete queues all the time, while consumers come and go at both: a queue is never taken
// from under a consumer, and nothing that was confirmed to a sender is lost to a consumer that was there.
func TestEagerDeletion(t *testing.T) {
	srv := startNATS(t)
	eagerDeletion(t, newNode(t, srv, nil), newNode(t, srv, nil))
}

func eagerDeletion(t *testing.T, nodes ...*rig) {
	t.Helper()
	const queues = 4
	rounds := 60
	if testing.Short() {
		rounds = 15
	}
	var users, deleters sync.WaitGroup
	var over atomic.Bool
	for n := range queues {
		channel := fmt.Sprint("eager", n)
		for _, g := range nodes {
			deleters.Go(func() {
				for !over.Load() {
					if err := g.ExpireQueue(channel); err != nil && !errors.Is(err, bridge.ErrInUse) {
						t.Errorf("deleting %s: %v", channel, err)
					}
				}
			})
		}
		users.Go(func() {
			for i := range rounds {
				reader, sender := nodes[(n+i)%len(nodes)], nodes[(n+i/2)%len(nodes)]
				if err := stay(reader, sender, channel, i); err != nil {
					t.Errorf("%s, round %d: %v", channel, i, err)
					return
				}
			}
		})
	}
	defer deleters.Wait()
	defer over.Store(true)
	users.Wait()
	over.Store(true)
	deleters.Wait()
	deleted := uint64(0)
	for _, g := range nodes {
		deleted += g.Stats().DeletedQueues
		if lost := g.Stats().LostStreams; lost > 0 {
			t.Errorf("%d streams count as lost", lost)
		}
	}
	t.Logf("%d deletions in %d rounds", deleted, queues*rounds)
	if deleted == 0 {
		t.Error("nothing was deleted")
	}
}

// stay has a consumer come, get what is sent while it is there, and leave.
func stay(reader, sender *rig, channel string, round int) error {
	c := newConsumer(100)
	s := reader.subscribe("/queue/"+channel, c)
	defer reader.leaveAll(s, c)
	made := reader.born(channel)
	const messages = 5
	results := make(chan error, messages)
	for i := range messages {
		sender.SendQueue(sender.message("/queue/"+channel, fmt.Sprintf("%d-%d", round, i), bridge.SendOptions{}), func(err error) { results <- err })
	}
	for range messages {
		if err := <-results; err != nil {
			return fmt.Errorf("SEND: %w", err)
		}
	}
	for i := 0; i < messages; {
		select {
		case tail := <-c.got:
			switch head, body, _ := strings.Cut(tail, "\n\n"); {
			case strings.HasPrefix(body, fmt.Sprintf("%d-%d\x00", round, i)):
				i++
			case !strings.Contains(head, "redelivered:true"): // Who wanted to delete the queue took the durable for a moment.
				return fmt.Errorf("got %q, want %d-%d", tail, round, i)
			}
		case <-time.After(patience):
			return fmt.Errorf("confirmed message %d did not come", i)
		}
	}
	if now := reader.born(channel); !now.Equal(made) {
		return fmt.Errorf("the queue of %s was deleted under its consumer, this one is of %s", made, now)
	}
	return nil
}

// born tells streams of one name apart.
func (g *rig) born(channel string) time.Time {
	s, err := g.js.Stream(g.t.Context(), bridge.QueueStream(channel))
	if err != nil {
		return time.Time{}
	}
	return s.CachedInfo().Created
}

// TestExpiryWaitsForOtherNodes: a queue that one SUBSCRIBE wants deleted stays as long as any node has a consumer, and a while
// longer; then it goes with what is in it.
func TestExpiryWaitsForOtherNodes(t *testing.T) {
	srv := startNATS(t)
	a, b := newNode(t, srv, nil), newNode(t, srv, nil)
	first, second := newConsumer(10), newConsumer(10)
	s := a.subscribeFor("/queue/x", time.Second, first)
	other := b.subscribe("/queue/x", second)
	first.close()
	s.Stop(first.takeHeld)
	<-time.After(2500 * time.Millisecond) // It must not go.
	if err := a.send("/queue/x", "1"); err != nil {
		t.Fatal(err)
	}
	if head, body := second.next(t); body != "1" {
		t.Errorf("the other node's consumer got %q %q", head, body)
	}
	b.ackHeld(second)
	a.stored("/queue/x", "2") // While the queue cannot go. It is given back.
	second.want(t, "2")
	left := time.Now()
	second.close()
	other.Stop(second.takeHeld)
	comesTrue(t, "the queue is deleted", func() bool { return !b.exists("x") })
	if after := time.Since(left); after < time.Second {
		t.Errorf("deleted %v after its last consumer left, want 1s", after)
	}
	if a.Stats().LostStreams+b.Stats().LostStreams != 0 {
		t.Error("the queue counts as lost")
	}
	// It comes back empty.
	c := newConsumer(1)
	s = b.subscribe("/queue/x", c)
	defer func() { s.Stop(c.takeHeld) }()
	if err := a.send("/queue/x", "3"); err != nil {
		t.Fatal(err)
	}
	if head, body := c.next(t); body != "3" {
		t.Errorf("got %q %q, want 3", head, body)
	}
}

// TestOldQueueDoesNotExpire: who wants a queue that goes gets one that is there as it is, with what others keep in it.
func TestOldQueueDoesNotExpire(t *testing.T) {
	srv := startNATS(t)
	nodes := []*rig{newNode(t, srv, nil), newNode(t, srv, nil)}
	if err := nodes[0].send("/queue/old", "kept"); err != nil { // The second one does not know it yet.
		t.Fatal(err)
	}
	for i, g := range nodes {
		c := newConsumer(1)
		s := g.subscribeFor("/queue/old", time.Second, c)
		c.next(t)
		s.Stop(c.takeHeld)
		st, err := g.js.Stream(t.Context(), bridge.QueueStream("old"))
		if err != nil {
			t.Fatal(err)
		}
		if got := st.CachedInfo().Config.Metadata["natstomp_expires"]; got != "" {
			t.Errorf("node %d: the queue is deleted after %s ms", i, got)
		}
	}
}

// subscribeFor is subscribe with a wish for when the queue is to be deleted.
func (g *rig) subscribeFor(destination string, expires time.Duration, c *consumer) *stream.Subscription {
	g.t.Helper()
	hold := stream.Hold{Check: time.Second, Delay: func(stream.Delivery) time.Duration { return 0 }}
	view := message.View{Version: frame.V12, Destination: destination}
	s, err := g.SubscribeQueue(g.route(destination, router.Subscribe), view, c.prefetch, hold, bridge.QueueOptions{Expires: expires}, c)
	if err != nil {
		g.t.Fatal(err)
	}
	return s
}

// TestQueuesExpire: by a setting, unless they are declared, or used, be it by a native client.
func TestQueuesExpire(t *testing.T) {
	srv := startNATS(t)
	a := newNode(t, srv, func(cfg *bridge.Config) {
		cfg.Queues.Settings = func(channel string) bridge.QueueSettings {
			return bridge.QueueSettings{Expires: 2 * time.Second, Keep: channel == "kept"}
		}
	})
	b := newNode(t, srv, nil)
	none := newConsumer(0) // It takes nothing, and keeps the queues until their users are there.
	keepers := []*stream.Subscription{a.subscribe("/queue/native", none), a.subscribe("/queue/used", none)}
	for _, channel := range []string{"kept", "native", "used"} {
		if err := a.send("/queue/"+channel, "x"); err != nil {
			t.Fatal(err)
		}
	}
	native, err := a.js.Consumer(t.Context(), bridge.QueueStream("native"), "stomp")
	if err != nil {
		t.Fatal(err)
	}
	pull, err := native.Consume(func(m jetstream.Msg) { _ = m.Ack() })
	if err != nil {
		t.Fatal(err)
	}
	defer pull.Stop()
	c := newConsumer(1)
	s := b.subscribe("/queue/used", c)
	a.untilWaiting("native", 1)
	for _, keeper := range keepers {
		keeper.Stop(none.takeHeld)
	}
	a.stored("/queue/sent", "x")
	comesTrue(t, "the queue without consumer is deleted", func() bool { return !a.exists("sent") })
	<-time.After(2 * time.Second) // The others must not go.
	for _, channel := range []string{"kept", "native", "used"} {
		if !a.exists(channel) {
			t.Errorf("queue %s was deleted", channel)
		}
	}
	b.leaveAll(s, c)
	comesTrue(t, "the queue that is used no more is deleted", func() bool { return !a.exists("used") })
	if err := b.send("/queue/used", "y"); err != nil {
		t.Errorf("SEND to a queue that another node deleted: %v", err)
	}
}

// TestSubjectLeftAwayIsGivenBack: a node that died while it looked whether a queue is empty must not keep others from it.
func TestSubjectLeftAwayIsGivenBack(t *testing.T) {
	for i, got := range subjectLeftAway(t, newRig(t, nil)) {
		if got != i {
			t.Fatalf("message %d: got %d", i, got)
		}
	}
}

// takeSubject takes the subject of a queue away, as who deletes an empty one does.
func (g *rig) takeSubject(channel string) {
	g.t.Helper()
	s, err := g.js.Stream(g.t.Context(), bridge.QueueStream(channel))
	if err != nil {
		g.t.Fatal(err)
	}
	cfg := s.CachedInfo().Config
	cfg.Subjects = slices.DeleteFunc(cfg.Subjects, func(subject string) bool { return subject == "stomp.queue."+channel })
	if _, err := g.js.UpdateStream(g.t.Context(), cfg); err != nil {
		g.t.Fatal(err)
	}
}

// subjectLeftAway returns what was sent to such a queue, as it came.
func subjectLeftAway(t *testing.T, g *rig) (came []int) {
	t.Helper()
	if err := g.send("/queue/left", "0"); err != nil {
		t.Fatal(err)
	}
	g.takeSubject("left")
	var waiting []<-chan error
	for i := 1; i <= 20; i++ {
		waiting = append(waiting, g.sendSoon("/queue/left", fmt.Sprint(i)))
	}
	for i, c := range waiting {
		if err := outcome(t, "SEND", c); err != nil {
			t.Errorf("SEND %d: %v", i+1, err)
		}
	}
	c := newConsumer(100)
	sub := g.subscribe("/queue/left", c)
	defer func() { sub.Stop(c.takeHeld) }()
	for range 21 {
		_, body := c.next(t)
		i, err := strconv.Atoi(body)
		if err != nil {
			t.Fatal(err)
		}
		came = append(came, i)
	}
	return came
}

func TestSettingsChangeAtStart(t *testing.T) {
	srv := startNATS(t)
	first := newNode(t, srv, func(cfg *bridge.Config) { cfg.Queues.Settings = size(1 << 20) })
	if err := first.send("/queue/set", "x"); err != nil {
		t.Fatal(err)
	}
	newNode(t, srv, func(cfg *bridge.Config) {
		cfg.Queues.Settings = func(string) bridge.QueueSettings {
			return bridge.QueueSettings{MaxBytes: 2 << 20, MaxAge: time.Hour, Policy: stream.Exclusive}
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s, err := first.js.Stream(ctx, bridge.QueueStream("set"))
	if err != nil {
		t.Fatal(err)
	}
	if c := s.CachedInfo().Config; c.MaxBytes != 2<<20 || c.MaxAge != time.Hour {
		t.Errorf("stream: max_bytes %d, max_age %s", c.MaxBytes, c.MaxAge)
	}
	if n := s.CachedInfo().State.Msgs; n != 1 {
		t.Errorf("%d messages, want 1", n)
	}
	consumer, err := s.Consumer(ctx, "stomp")
	if err != nil {
		t.Fatal(err)
	}
	if p := consumer.CachedInfo().Config.PriorityPolicy; p != jetstream.PriorityPolicyPinned {
		t.Errorf("policy of the durable: %v", p)
	}
}

// TestSilenceOfUsers: a node that stands still keeps its queue as long as NATS has its interest. Who listens to much keeps none.
func TestSilenceOfUsers(t *testing.T) {
	for subject, want := range map[string]error{
		"_natstomp.users." + bridge.QueueStream("x"): bridge.ErrInUse,
		"_natstomp.>": nil,
		">":           nil,
	} {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			g := newRig(t, nil)
			g.stored("/queue/x", "1")
			silent, err := g.nc.SubscribeSync(subject)
			if err = errors.Join(err, g.nc.Flush()); err != nil {
				t.Fatal(err)
			}
			if want != nil {
				for range 3 {
					if err := g.ExpireQueue("x"); !errors.Is(err, want) || !g.exists("x") {
						t.Fatalf("got %v, want %v and the queue", err, want)
					}
				}
				if err := silent.Unsubscribe(); err != nil {
					t.Fatal(err)
				}
			}
			comesTrue(t, "the queue is deleted", func() bool { return g.ExpireQueue("x") == nil && !g.exists("x") })
		})
	}
}
