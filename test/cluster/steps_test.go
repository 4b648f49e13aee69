package cluster_test

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

var steps = flag.Int("steps", 40, "how often a natstomp is ended between two calls to NATS")

var stepsClustered = flag.Bool("steps-clustered", false, "that NATS is a cluster of three")

// stepsNATS starts the NATS of such a test, and returns a server of it.
func stepsNATS(t *testing.T) *natsServer {
	t.Helper()
	if *stepsClustered {
		return natsCluster(t)[0]
	}
	return single(t, "")
}

// counting is a link to NATS that passes on one message of its client at a time, and says so before.
type counting struct {
	l    net.Listener
	to   string
	wg   sync.WaitGroup
	left atomic.Int64 // messages that may pass; then over is called, once; below 0: all may
	once sync.Once
	over func()
}

func newCounting(t *testing.T, to string) *counting {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &counting{l: l, to: to}
	p.left.Store(-1)
	p.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.serve(c) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		p.wg.Wait()
	})
	return p
}

func (p *counting) serve(c net.Conn) {
	defer c.Close()
	s, err := net.Dial("tcp", p.to)
	if err != nil {
		return
	}
	defer s.Close()
	p.wg.Go(func() {
		_, _ = io.Copy(c, s) // Ends with either side.
		_ = c.Close()
	})
	r := bufio.NewReader(c)
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		words := strings.Fields(line)
		if op := strings.ToUpper(words[0]); op == "PUB" || op == "HPUB" {
			size, err := strconv.Atoi(words[len(words)-1])
			payload := make([]byte, size+2)
			if _, fault := io.ReadFull(r, payload); err != nil || fault != nil {
				return
			}
			line += string(payload)
			if p.left.Load() >= 0 && p.left.Add(-1) < 0 {
				p.left.Store(0)
				p.once.Do(p.over)
				return
			}
		}
		if _, err := io.WriteString(s, line); err != nil {
			return
		}
	}
}

// startVictim starts a natstomp that is ended by SIGKILL when its link lets no more pass. The caller calls Kill in any case, which waits for that.
func startVictim(t *testing.T, n *natsServer) (*testserver.Server, *counting) {
	t.Helper()
	p := newCounting(t, n.url()[len("nats://"):])
	victim := testserver.Start(t, "--nats-url", "nats://"+p.l.Addr().String())
	pid := victim.PID()
	p.over = func() { _ = syscall.Kill(pid, syscall.SIGKILL) } // It may have ended.
	return victim, p
}

// answer reads what a worker with a prefetch of 1 is answered when it has settled its message. The next one may come first.
func answer(w *rig.Client) (stompclient.Frame, error) {
	f, err := w.Read(poll.Timeout)
	if f.Command == "MESSAGE" {
		return w.Read(poll.Timeout)
	}
	return f, err
}

// TestCommitBetweenTwoCalls ends a natstomp by SIGKILL before each of the messages that it sends to NATS for a COMMIT, which takes from one queue and
// stores in three others and in /topic-store. The client repeats it on another natstomp, which finishes what was decided. Each message that went
// in comes out everywhere, once.
func TestCommitBetweenTwoCalls(t *testing.T) {
	t.Parallel()
	n := stepsNATS(t)
	survivor := testserver.Start(t, "--nats-url", n.url())
	c := rig.Connect(t, survivor.TCPAddr, "client-id", "steps")
	cut, step := 0, int64(0)
	for i := range *steps {
		c.SendFrameWithReceipt(rig.Send("/queue/steps/in", strconv.Itoa(i)))
		victim, p := startVictim(t, n)
		w := rig.Connect(t, victim.TCPAddr, "client-id", "steps")
		w.SendFrame(rig.Subscribe("s", "/queue/steps/in", "ack", "client-individual", "prefetch-count", "1"))
		job := w.ExpectFrame("MESSAGE")
		tx := transaction(job, fmt.Sprint("steps", i))
		for _, f := range tx[:len(tx)-1] {
			w.SendFrame(f)
		}
		w.ExpectIdle() // All of them are read.
		p.left.Store(step)
		w.SendFrame(tx[len(tx)-1])
		f, err := answer(w)
		if err == nil {
			if f.Command != "RECEIPT" {
				t.Fatalf("got %s, want a RECEIPT", f)
			}
			t.Logf("a COMMIT takes %d messages to NATS", step-p.left.Load())
			p.left.Store(-1)
			_ = w.Close()
			victim.Kill()
			step = 0
			continue
		}
		victim.Kill()
		cut++
		step++
		again := rig.Connect(t, survivor.TCPAddr, "client-id", "steps")
		for _, f := range tx {
			again.SendFrame(f)
		}
		if f := again.ReadAny(); f.Command == "RECEIPT" && f.Get("x-duplicate") != "true" {
			t.Errorf("got %s: a transaction was done with the ACK of another connection", f)
		}
		_ = again.Close()
	}
	if cut < *steps/2 {
		t.Errorf("only %d of %d were cut off", cut, *steps)
	}
	counted(t, survivor, *steps)
}

// TestKilledAfterCommit: the node that finds the record of a COMMIT which had its RECEIPT does not send to its topics again.
func TestKilledAfterCommit(t *testing.T) {
	t.Parallel()
	n := single(t, "")
	args := []string{"--nats-url", n.url(), "--destinations-stored-topics", "/topic/kept"}
	survivor, victim := testserver.Start(t, args...), testserver.Start(t, args...)
	_, js := native(t, n.url())
	c, w := rig.Connect(t, survivor.TCPAddr), rig.Connect(t, victim.TCPAddr)
	c.Subscribe("s", "/topic/kept")
	w.SendWithReceipt("BEGIN", "transaction", "t")
	w.SendFrame(rig.Send("/queue/a", "job", "transaction", "t"))
	w.SendFrame(rig.Send("/topic/kept", "event", "transaction", "t"))
	w.SendWithReceipt("COMMIT", "transaction", "t")
	victim.Kill()
	c.ExpectMessage("event")
	rig.WaitForRedo(t, js)
	c.SendFrame(rig.Send("/topic/kept", "next"))
	c.ExpectMessage("next")
}

// transaction takes a message, and stores it in four places. With an id it can be repeated, and has a receipt.
func transaction(job stompclient.Frame, id string) []stompclient.Frame {
	fs := []stompclient.Frame{rig.Frame("BEGIN", "transaction", "t"), rig.Frame("ACK", "id", job.Get("ack"), "transaction", "t")}
	for _, to := range places {
		fs = append(fs, rig.Send(to, job.Body, "transaction", "t"))
	}
	if id == "" {
		return append(fs, rig.Frame("COMMIT", "transaction", "t"))
	}
	return append(fs, rig.Frame("COMMIT", "transaction", "t", "x-dedup-id", id, "receipt", "c"))
}

var places = []string{"/queue/steps/a", "/queue/steps/b", "/queue/steps/c", "/topic-store/steps"}

// counted has what is left in the queue worked on, and looks whether everything came out everywhere, once.
func counted(t *testing.T, srv *testserver.Server, count int) {
	t.Helper()
	w := rig.Connect(t, srv.TCPAddr)
	w.SendFrame(rig.Subscribe("s", "/queue/steps/in", "ack", "client-individual", "prefetch-count", "1"))
	for i, to := range places {
		if i < len(places)-1 {
			w.SendFrame(rig.Subscribe(to, to))
		} else {
			w.SendFrame(rig.Subscribe(to, to, "x-start", "first"))
		}
	}
	got := map[string]int{}
	for rest := count * len(places); rest > 0; {
		f := w.ReadAny()
		if f.Get("subscription") == "s" {
			for _, f := range transaction(f, "") {
				w.SendFrame(f)
			}
			continue
		}
		switch f.Command {
		case "MESSAGE":
			got[f.Get("subscription")+" "+string(f.Body)]++
			rest--
		case "ERROR":
			t.Fatal(f)
		}
	}
	w.ExpectIdle()
	for i := range count {
		for _, to := range places {
			if n := got[fmt.Sprint(to, " ", i)]; n != 1 {
				t.Errorf("%s has message %d %d times, want once", to, i, n)
			}
		}
	}
}
