package cluster_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	refusedQueue = "/queue/refused"
	letterQueue  = "/queue/dlq/refused"
	// tries is queues.max_deliveries.
	tries = 5
)

// refuser is a consumer that refuses every message, and reads the dead letters.
type refuser struct {
	srv     *testserver.Server
	conn    *stompclient.Conn
	seen    map[string]int             // deliveries by message
	letters map[string]map[string]bool // places in the dead-letter queue by message
}

// run goes on until all messages are dead letters. disturb is called after every so many deliveries, few times.
func (r *refuser) run(t *testing.T, messages int, disturb func(i int) (more bool)) {
	t.Helper()
	c := rig.Connect(t, r.srv.TCPAddr)
	for i := range messages {
		c.SendFrameWithReceipt(rig.Send(refusedQueue, strconv.Itoa(i)))
	}
	r.seen, r.letters = map[string]int{}, map[string]map[string]bool{}
	disturbed := 0
	for n := 1; len(r.letters) < messages; n++ {
		if disturb != nil && n%messages == 0 && !disturb(disturbed) {
			disturb = nil
		} else if n%messages == 0 {
			disturbed++
		}
		r.next(t)
	}
	// Nothing comes after the last one.
	c = rig.Connect(t, r.srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Send(refusedQueue, "end"))
	c.SendFrameWithReceipt(rig.Send(letterQueue, "end"))
	for r.seen["end"] == 0 || len(r.letters["end"]) == 0 {
		r.next(t)
	}
	for i := range messages {
		body := strconv.Itoa(i)
		if n := r.seen[body]; n < tries || n > tries && disturbed == 0 {
			t.Errorf("message %d was delivered %d times, want %d", i, n, tries)
		}
		if places := r.letters[body]; len(places) != 1 {
			t.Errorf("message %d is a dead letter %d times, want once", i, len(places))
		}
	}
	_ = r.conn.Close()
}

// next reads one message, on a new connection if the last one has ended.
func (r *refuser) next(t *testing.T) {
	t.Helper()
	for r.conn == nil {
		poll.Until(t, func() (err error) {
			r.conn, err = rig.Open(r.srv.TCPAddr)
			return err
		})
		err := errors.Join(r.conn.Send(rig.Subscribe("letters", letterQueue, "ack", "client-individual")),
			r.conn.Send(rig.Subscribe("refused", refusedQueue, "ack", "client-individual")))
		if err != nil {
			r.conn = nil
		}
	}
	f, err := r.conn.Read(2 * poll.Timeout)
	if err != nil || f.Command == "ERROR" {
		t.Logf("a connection has ended: %v %s", err, f)
		_ = r.conn.Close()
		r.conn = nil
		return
	}
	body, verdict := string(f.Body), "ACK"
	if f.Get("subscription") == "letters" {
		if r.letters[body] == nil {
			r.letters[body] = map[string]bool{}
		}
		r.letters[body][f.Get("x-seq")] = true // The same place again is the same message.
	} else if r.seen[body]++; body != "end" {
		verdict = "NACK"
	}
	_ = r.conn.Send(stompclient.New(verdict, "id", f.Get("ack"))) // If the connection has ended, the next read says so.
}

// TestRefusedForEver has a consumer refuse all messages: it sees each exactly queues.max_deliveries times, with kills never fewer, and then it
// is a dead letter, once.
func TestRefusedForEver(t *testing.T) {
	quick := []string{"--queues-redelivery-delay", "10ms", "--queues-redelivery-delay-max", "20ms"}
	t.Run("exactly", func(t *testing.T) {
		t.Parallel()
		r := refuser{srv: testserver.Start(t, quick...)}
		r.run(t, 500, nil)
	})
	t.Run("killed", func(t *testing.T) {
		t.Parallel()
		r := refuser{srv: testserver.Start(t, quick...)}
		r.run(t, 300, func(i int) bool {
			r.srv.Kill()
			if err := r.srv.Restart(); err != nil {
				t.Fatal(err)
			}
			return i < 6
		})
	})
	t.Run("three replicas", func(t *testing.T) {
		t.Parallel()
		nodes := natsCluster(t)
		_, js := native(t, urls(nodes))
		r := refuser{srv: testserver.Start(t, append(quick, "--nats-url", urls(nodes))...)}
		r.run(t, 200, func(i int) bool {
			n := leader(t, js, nodes, []string{rig.QueueStream("refused"), rig.QueueStream("dlq.refused")}[i])
			n.kill()
			n.start(t)
			return i < 1
		})
	})
}

// TestRefusedByMany has each message of a queue refused once, by another consumer each, which has been sent others, too, and leaves: none of
// them is a dead letter, however often it was on the way to somebody.
func TestRefusedByMany(t *testing.T) {
	t.Parallel()
	const messages = 500
	srv := testserver.Start(t, "--queues-redelivery-delay", "10m", "--queues-redelivery-delay-max", "10m") // None comes to a second one.
	c := rig.Connect(t, srv.TCPAddr)
	for i := range messages {
		c.SendFrameWithReceipt(rig.Send("/queue/many", strconv.Itoa(i)))
	}
	done := map[string]bool{}
	for i := range messages {
		w := rig.Connect(t, srv.TCPAddr)
		w.SendFrame(rig.Subscribe("s", "/queue/many", "ack", "client-individual"))
		f := w.ExpectFrame("MESSAGE")
		if done[string(f.Body)] {
			t.Fatalf("%s comes before its delay is over", f)
		}
		done[string(f.Body)] = true
		w.SendCommand("NACK", "id", f.Get("ack"))
		if i%2 == 0 {
			w.SendCommand("UNSUBSCRIBE", "id", "s")
		}
		w.SendCommand("DISCONNECT", "receipt", "bye")
		for f := w.ReadAny(); f.Command != "RECEIPT"; f = w.ReadAny() {
			if f.Command != "MESSAGE" {
				t.Fatal(f)
			}
		}
		_ = w.Close()
	}
	_, js := native(t, srv.NATSURL)
	poll.Until(t, func() error {
		s, err := js.Stream(t.Context(), rig.QueueStream("many"))
		if err != nil {
			return err
		}
		if n := s.CachedInfo().State.Msgs; n != messages {
			t.Fatalf("%d messages are left, want %d", n, messages)
		}
		return nil
	})
	if _, err := js.Stream(t.Context(), rig.QueueStream("dlq.many")); err == nil {
		t.Error("there is a dead-letter queue")
	}
}

// TestDeadLetterBetweenTwoCalls ends a natstomp by SIGKILL before each of the messages that it sends to NATS to make a dead letter. Another one
// finishes that, or has the message still: it is a dead letter once.
func TestDeadLetterBetweenTwoCalls(t *testing.T) {
	t.Parallel()
	n := stepsNATS(t)
	survivor := testserver.Start(t, "--nats-url", n.url())
	c := rig.Connect(t, survivor.TCPAddr)
	rounds, step, cut := *steps/2, int64(0), 0
	for i := range rounds {
		c.SendFrameWithReceipt(rig.Send(refusedQueue, strconv.Itoa(i)))
		victim, p := startVictim(t, n)
		w := rig.Connect(t, victim.TCPAddr)
		w.SendFrame(rig.Subscribe("s", refusedQueue, "ack", "client-individual", "prefetch-count", "1"))
		job := w.ExpectFrame("MESSAGE")
		w.ExpectIdle()
		p.left.Store(step)
		w.SendCommand("NACK", "id", job.Get("ack"), "requeue", "false", "receipt", "r")
		f, err := answer(w)
		if err == nil {
			if f.Command != "RECEIPT" {
				t.Fatalf("got %s, want a RECEIPT", f)
			}
			p.left.Store(-1)
			step = 0
		} else {
			cut++
			step++
		}
		_ = w.Close()
		victim.Kill()
	}
	if cut < rounds/2 {
		t.Errorf("only %d of %d were cut off", cut, rounds)
	}
	r := refuser{srv: survivor, seen: map[string]int{}, letters: map[string]map[string]bool{}}
	for len(r.letters) < rounds {
		r.next(t)
	}
	for body, places := range r.letters {
		if len(places) != 1 {
			t.Errorf("message %s is a dead letter %d times, want once", body, len(places))
		}
	}
	_ = r.conn.Close()
}

// TestCommitOverKilledLeaders has workers take from a queue and store in four places, in one transaction each, while the servers that lead those
// streams are killed: each message that went in comes out everywhere, once.
func TestCommitOverKilledLeaders(t *testing.T) {
	t.Parallel()
	const messages = 400
	nodes := natsCluster(t)
	_, js := native(t, urls(nodes))
	srv := testserver.Start(t, "--nats-url", urls(nodes))
	c := rig.Connect(t, srv.TCPAddr)
	for i := range messages {
		c.SendFrameWithReceipt(rig.Send("/queue/steps/in", strconv.Itoa(i)))
	}
	done, stop, ended := make(chan error), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-stop:
				return
			case done <- workOnce(srv):
			}
		}
	}()
	for _, stream := range []string{"natstomp_redo", rig.QueueStream("steps.in"), rig.QueueStream("steps.a")} {
		for range 3 { // Many connections, each with some transactions.
			if err := <-done; err != nil {
				t.Log(err)
			}
		}
		n := leader(t, js, nodes, stream)
		n.kill()
		for range 3 {
			if err := <-done; err != nil {
				t.Log(err)
			}
		}
		n.start(t)
	}
	close(stop)
	<-ended
	counted(t, srv, messages)
}

// workOnce does some transactions on a connection of its own.
func workOnce(srv *testserver.Server) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", "/queue/steps/in", "ack", "client-individual", "prefetch-count", "1")); err != nil {
		return err
	}
	for range 10 {
		job, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return err
		}
		for _, f := range transaction(job, "") {
			if err := c.Send(f); err != nil {
				return err
			}
		}
	}
	if err := c.Send(stompclient.New("DISCONNECT", "receipt", "bye")); err != nil {
		return err
	}
	for {
		f, err := c.Read(2 * poll.Timeout)
		switch {
		case err != nil:
			return err
		case f.Command == "RECEIPT":
			return nil
		case f.Command != "MESSAGE":
			return fmt.Errorf("got %s", f)
		}
	}
}
