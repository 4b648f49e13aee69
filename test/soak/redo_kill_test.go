package soak_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// The queues of TestRedoKill.
const (
	redoIn   = "/queue/redo/in"
	redoDead = "/queue/dlq/redo/in"
)

// redoPatience is how long nothing may come: what a node held when it died is back after the ack wait of 30 s.
const redoPatience = time.Minute

var redoOut = []string{"/queue/redo/a", "/queue/redo/b", redoDead}

// TestRedoKill ends the process by SIGKILL, again and again, while workers take messages from one queue and, in one transaction each, put what
// they make of it into two others, or refuse it for ever. Readers empty those at once. Each message that was receipted comes out in both, or
// as a dead letter; none comes out twice, nor half.
func TestRedoKill(t *testing.T) {
	srv := testserver.Start(t)
	m := &mill{sent: map[int]bool{}, out: map[string]map[string]bool{}}
	r := rand.New(rand.NewPCG(3, 4)) // The course of a run is up to the machine anyway.
	for range *kills / 2 {
		team := m.work(srv, srv)
		m.until(t, m.count()+50+r.IntN(200))
		srv.Kill()
		if err := team.wait(); err != nil {
			t.Fatal(err)
		}
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
	}
	m.finish(t, srv)
}

// TestRedoOfAnotherNode ends one of two natstomps on a NATS by SIGKILL while its workers do the same: the other one finishes what it left.
func TestRedoOfAnotherNode(t *testing.T) {
	home := testserver.Start(t)
	srv := testserver.Start(t, "--nats-url", home.NATSURL)
	m := &mill{sent: map[int]bool{}, out: map[string]map[string]bool{}}
	for life := range 4 {
		dying := testserver.Start(t, "--nats-url", home.NATSURL)
		team := m.work(dying, srv)
		m.until(t, m.count()+50+17*life)
		dying.Kill()
		if err := team.wait(); err != nil {
			t.Fatal(err)
		}
	}
	m.finish(t, srv)
}

// mill is what goes in and what comes out.
type mill struct {
	full bool // nothing more goes in

	mu   sync.Mutex
	next int                        // number of the next message; of the one producer
	sent map[int]bool               // guarded by mu; true: receipted
	out  map[string]map[string]bool // guarded by mu; places in each queue by "queue number"
}

// work starts a producer and workers on one server that go on until their connections end, and readers on another that go on until then.
func (m *mill) work(at, readAt *testserver.Server) *crew {
	team, stop := &crew{}, make(chan struct{})
	var workers crew
	if !m.full {
		workers.launch(func() error { return ended(m.produce(at)) })
	}
	for range 3 {
		workers.launch(func() error { return ended(m.grind(at)) })
	}
	team.launch(func() error {
		defer close(stop)
		return workers.wait()
	})
	for _, queue := range redoOut {
		team.launch(func() error { return ended(m.read(readAt, queue, stop)) })
	}
	return team
}

// finish has the rest worked on, and compares what went in with what came out.
func (m *mill) finish(t *testing.T, srv *testserver.Server) {
	t.Helper()
	m.full = true
	team := m.work(srv, srv)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	last, since := m.count(), time.Now()
	for fault := m.check(); fault != nil; fault = m.check() { // As long as it goes on.
		if n := m.count(); n > last {
			last, since = n, time.Now()
		}
		if time.Since(since) > redoPatience {
			t.Fatalf("not within %v: %v", redoPatience, fault)
		}
		<-tick.C
	}
	if err := srv.Stop(); err != nil {
		t.Error(err)
	}
	if err := team.wait(); err != nil {
		t.Fatal(err)
	}
	if err := m.check(); err != nil { // Nothing came that was too much.
		t.Error(err)
	}
}

func (m *mill) produce(srv *testserver.Server) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	for range 300 { // Workers are slower.
		n := m.next
		m.next++
		m.mu.Lock()
		m.sent[n] = false
		m.mu.Unlock()
		if err := c.Confirm(rig.Send(redoIn, strconv.Itoa(n)), poll.Timeout); err != nil {
			return err
		}
		m.mu.Lock()
		m.sent[n] = true
		m.mu.Unlock()
	}
	return nil
}

// grind takes messages: every tenth it refuses for ever.
func (m *mill) grind(srv *testserver.Server) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", redoIn, "ack", "client-individual", "prefetch-count", "1")); err != nil {
		return err
	}
	var job *stompclient.Frame // It may come before the receipt of the last one.
	for {
		if job == nil {
			f, err := c.Expect("MESSAGE", redoPatience)
			if err != nil {
				return err
			}
			job = &f
		}
		frames, err := product(*job)
		if err != nil {
			return err
		}
		for _, f := range frames {
			if err := c.Send(f); err != nil {
				return err
			}
		}
		for job = nil; ; {
			f, err := c.Read(poll.Timeout)
			if err != nil {
				return err
			}
			if f.Command == "RECEIPT" {
				break
			}
			if f.Command != "MESSAGE" || job != nil {
				return other(f, "a receipt")
			}
			job = &f
		}
	}
}

// product are the frames for a message.
func product(f stompclient.Frame) ([]stompclient.Frame, error) {
	n, err := strconv.Atoi(string(f.Body))
	if dead(n) {
		return []stompclient.Frame{rig.Frame("NACK", "id", f.Get("ack"), "requeue", "false", "receipt", "done")}, err
	}
	return []stompclient.Frame{
		rig.Frame("BEGIN", "transaction", "t"), rig.Frame("ACK", "id", f.Get("ack"), "transaction", "t"),
		rig.Send(redoOut[0], f.Body, "transaction", "t"), rig.Send(redoOut[1], f.Body, "transaction", "t"),
		rig.Frame("COMMIT", "transaction", "t", "receipt", "done"),
	}, err
}

func dead(n int) bool { return n%10 == 0 }

func (m *mill) read(srv *testserver.Server, queue string, stop <-chan struct{}) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	var closing sync.WaitGroup
	defer closing.Wait()
	closing.Go(func() {
		<-stop
		_ = c.Close()
	})
	if err := c.Send(rig.Subscribe("s", queue, "ack", "client-individual")); err != nil {
		return err
	}
	for {
		f, err := c.Read(redoPatience)
		if err != nil {
			return err
		}
		if f.Command != "MESSAGE" {
			return other(f, "a message")
		}
		m.mu.Lock()
		of := queue + " " + string(f.Body)
		if m.out[of] == nil {
			m.out[of] = map[string]bool{}
		}
		m.out[of][f.Get("x-seq")] = true // The same place again is the same message.
		m.mu.Unlock()
		if err := c.Send(rig.Frame("ACK", "id", f.Get("ack"))); err != nil {
			return err
		}
	}
}

func (m *mill) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.out)
}

// until waits until so much has come out.
func (m *mill) until(t *testing.T, least int) {
	t.Helper()
	poll.Until(t, func() error {
		if n := m.count(); n < least {
			return fmt.Errorf("%d came out, want %d", n, least)
		}
		return nil
	})
}

// check compares what went in with what came out.
func (m *mill) check() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for n, receipted := range m.sent {
		var got [3]int
		for i, queue := range redoOut {
			got[i] = len(m.out[fmt.Sprint(queue, " ", n)])
		}
		want := [3]int{1, 1, 0}
		if dead(n) {
			want = [3]int{0, 0, 1}
		}
		if got != want && (receipted || got != [3]int{}) {
			return fmt.Errorf("message %d came out %v times of %v, want %v", n, got, redoOut, want)
		}
	}
	return nil
}
