package bridge_test

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// taken counts the messages that the members of a group have taken, by their bodies.
type taken struct {
	mu    sync.Mutex
	count map[string]int
	total int
}

func (t *taken) sum() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total
}

// worker is a member that takes so many messages and has ended then.
type worker struct {
	to *taken

	mu   sync.Mutex
	left int
	full chan struct{} // closed when it has ended
}

func (t *taken) worker(messages int) *worker {
	return &worker{to: t, left: messages, full: make(chan struct{})}
}

func (w *worker) DeliverTopic(tail []byte, _ bool, _ string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.left == 0 {
		return false
	}
	if w.left--; w.left == 0 {
		close(w.full)
	}
	_, body, _ := bytes.Cut(tail, []byte("\n\n"))
	w.to.mu.Lock()
	defer w.to.mu.Unlock()
	w.to.total++
	w.to.count[string(body)]++
	return true
}

// end ends the worker.
func (w *worker) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.left > 0 {
		w.left = 0
		close(w.full)
	}
}

// join makes a worker a member and waits until the server knows.
func (g *rig) join(w *worker) *bridge.TopicSubscription {
	g.t.Helper()
	live := make(chan error, 1)
	view := message.View{Version: frame.V12, Destination: "/topic/work"}
	s := g.SubscribeTopic(g.route("/topic/work", router.Subscribe), "workers", view, w, func(err error) { live <- err })
	if err := outcome(g.t, "SubscribeTopic", live); err != nil {
		g.t.Fatal(err)
	}
	return s
}

// TestNothingIsLostWithAMember has members of two nodes come and go while messages are published: those that are on their
// way to one who has gone come to the others, once.
func TestNothingIsLostWithAMember(t *testing.T) {
	g := newRig(t, nil)
	n := g.second()
	all := &taken{count: map[string]int{}}
	last := n.join(all.worker(math.MaxInt))
	accountedFor := func() int { return all.sum() + int(g.Stats().GroupDrops+n.Stats().GroupDrops) }
	messages, enough := 0, make(chan struct{})
	var publisher sync.WaitGroup
	publisher.Go(func() {
		for ; ; messages++ {
			select {
			case <-enough:
				return
			default:
			}
			m := nats.Msg{Subject: "work", Data: fmt.Append(nil, messages)}
			if messages%2 == 0 {
				m.Header = nats.Header{"a": {"b"}}
			}
			if err := g.nc.PublishMsg(&m); err != nil {
				t.Error(err)
			}
			for accountedFor() < messages-1_000 { // Do not outrun the members.
				runtime.Gosched()
			}
		}
	})
	for i := range 100 {
		w := all.worker(1 + i%20)
		s := []*rig{g, n}[i%2].join(w)
		if i%3 == 0 {
			w.end()
		}
		<-w.full // Its place is given up later.
		s.Close()
	}
	close(enough)
	publisher.Wait()
	eventually(t, "messages received or dropped", func() (got, want any) { return accountedFor(), messages })
	for body, times := range all.count {
		if times != 1 {
			t.Errorf("message %q was taken %d times", body, times)
		}
	}
	last.Close()
}

// TestLastMemberLeaves counts what comes to a group whose only member has gone.
func TestLastMemberLeaves(t *testing.T) {
	g := newRig(t, nil)
	all := &taken{count: map[string]int{}}
	s := g.join(all.worker(1))
	for i := range 100 {
		if err := g.nc.Publish("work", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := g.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	// NATS drops what is published once it knows that nobody is there.
	eventually(t, "drops", func() (got, want any) { return g.Stats().GroupDrops > 0, true })
	s.Close()
	if got := all.sum(); got != 1 {
		t.Errorf("got %d messages, want 1", got)
	}
}
