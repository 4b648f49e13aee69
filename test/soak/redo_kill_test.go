package soak_test

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// The input queue of TestRedoOfAnotherNode and its dead-letter queue.
const (
	redoInputQueue = "/queue/redo/in"
	redoDLQ        = "/queue/dlq/redo/in"
)

// redoIdleTimeout is how long the tests wait for the next output message before they fail. It must be longer than
// JetStream's ack timeout of 30 s, because the unacked messages of a killed node are redelivered only after that
// timeout.
const redoIdleTimeout = time.Minute

var redoOutputQueues = []string{"/queue/redo/a", "/queue/redo/b", redoDLQ}

// TestRedoOfAnotherNode repeatedly kills one of two nodes on an external NATS server while its workers process a queue.
// For some messages, a worker uses one transaction to ack the message and send copies to two output queues. It nacks
// the others with requeue:false. The other node must complete the interrupted transactions, so that every confirmed
// message appears exactly once in both output queues, or exactly once in the dead-letter queue.
func TestRedoOfAnotherNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	serverWithEmbeddedNATS := testserver.Start(t)
	srv := testserver.Start(t, "--nats-url", serverWithEmbeddedNATS.NATSURL)
	p := &redoWorkload{receiptedByNumber: map[int]bool{}, streamSeqsByOutputMessage: map[string]map[string]bool{}}
	for round := range 4 {
		nodeToKill := testserver.Start(t, "--nats-url", serverWithEmbeddedNATS.NATSURL)
		group := p.start(nodeToKill, srv)
		p.waitForOutput(t, p.outputMessageCount()+50+17*round)
		nodeToKill.Kill()
		if err := group.wait(); err != nil {
			t.Fatal(err)
		}
	}
	p.drainAndVerify(t, srv)
}

// redoWorkload runs the producer, workers and readers of TestRedoOfAnotherNode. It records which messages were sent
// and which reached the output queues.
type redoWorkload struct {
	skipProducer bool // If skipProducer is set, start runs no producer.

	mu                sync.Mutex
	nextMessageNumber int // owned by the producer
	// receiptedByNumber has an entry for every message that was sent. The value is true once the message's RECEIPT has
	// arrived. The map is guarded by mu.
	receiptedByNumber map[int]bool
	// streamSeqsByOutputMessage maps "<queue> <message number>" to the stream sequences (x-seq) under which the message
	// arrived. It is guarded by mu.
	streamSeqsByOutputMessage map[string]map[string]bool
}

// start starts a producer and three workers on workerServer, which run until their connections are closed. It also
// starts a reader for each output queue on readerServer. The readers stop when the workers have stopped.
func (p *redoWorkload) start(workerServer, readerServer *testserver.Server) *errorGroup {
	group, stop := &errorGroup{}, make(chan struct{})
	var workers errorGroup
	if !p.skipProducer {
		workers.start(func() error { return ignoreDisconnect(p.produce(workerServer)) })
	}
	for range 3 {
		workers.start(func() error { return ignoreDisconnect(p.runWorker(workerServer)) })
	}
	group.start(func() error {
		defer close(stop)
		return workers.wait()
	})
	for _, queue := range redoOutputQueues {
		group.start(func() error { return ignoreDisconnect(p.readOutput(readerServer, queue, stop)) })
	}
	return group
}

// drainAndVerify processes the remaining messages, stops the server, and compares the output with the input.
func (p *redoWorkload) drainAndVerify(t *testing.T, srv *testserver.Server) {
	t.Helper()
	p.skipProducer = true
	group := p.start(srv, srv)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	lastOutputCount, lastProgressAt := p.outputMessageCount(), time.Now()
	// Wait until the output is complete. The timeout restarts whenever another message reaches an output queue.
	for err := p.check(); err != nil; err = p.check() {
		if n := p.outputMessageCount(); n > lastOutputCount {
			lastOutputCount, lastProgressAt = n, time.Now()
		}
		if time.Since(lastProgressAt) > redoIdleTimeout {
			t.Fatalf("not within %v: %v", redoIdleTimeout, err)
		}
		<-tick.C
	}
	if err := srv.Stop(); err != nil {
		t.Error(err)
	}
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
	if err := p.check(); err != nil { // Check again, because duplicates may have arrived while the server was stopping.
		t.Error(err)
	}
}

func (p *redoWorkload) produce(srv *testserver.Server) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	// Send at most 300 messages per connection. The workers are slower than the producer, so the backlog would
	// otherwise keep growing.
	for range 300 {
		n := p.nextMessageNumber
		p.nextMessageNumber++
		p.mu.Lock()
		p.receiptedByNumber[n] = false
		p.mu.Unlock()
		if err := c.Confirm(rig.Send(redoInputQueue, strconv.Itoa(n)), poll.Timeout); err != nil {
			return err
		}
		p.mu.Lock()
		p.receiptedByNumber[n] = true
		p.mu.Unlock()
	}
	return nil
}

// runWorker processes messages from the input queue until the connection is closed.
func (p *redoWorkload) runWorker(srv *testserver.Server) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", redoInputQueue, "ack", "client-individual", "prefetch-count", "1")); err != nil {
		return err
	}
	// job is the next message to process. It is kept across iterations, because it may arrive while the worker still
	// waits for the previous job's receipt.
	var job *stompclient.Frame
	for {
		if job == nil {
			f, err := c.Expect("MESSAGE", redoIdleTimeout)
			if err != nil {
				return err
			}
			job = &f
		}
		frames, err := workerResponseFrames(*job)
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
				return protocolError(f, "a receipt")
			}
			job = &f
		}
	}
}

// workerResponseFrames returns the frames with which a worker processes the MESSAGE f.
func workerResponseFrames(f stompclient.Frame) ([]stompclient.Frame, error) {
	n, err := strconv.Atoi(string(f.Body))
	if shouldDeadLetter(n) {
		return []stompclient.Frame{rig.Frame("NACK", "id", f.Get("ack"), "requeue", "false", "receipt", "done")}, err
	}
	return []stompclient.Frame{
		rig.Frame("BEGIN", "transaction", "t"), rig.Frame("ACK", "id", f.Get("ack"), "transaction", "t"),
		rig.Send(redoOutputQueues[0], f.Body, "transaction", "t"), rig.Send(redoOutputQueues[1], f.Body, "transaction", "t"),
		rig.Frame("COMMIT", "transaction", "t", "receipt", "done"),
	}, err
}

func shouldDeadLetter(n int) bool { return n%10 == 0 }

func (p *redoWorkload) readOutput(srv *testserver.Server, queue string, stop <-chan struct{}) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	var connCloserWG sync.WaitGroup
	defer connCloserWG.Wait()
	connCloserWG.Go(func() {
		<-stop
		_ = c.Close()
	})
	if err := c.Send(rig.Subscribe("s", queue, "ack", "client-individual")); err != nil {
		return err
	}
	for {
		f, err := c.Read(redoIdleTimeout)
		if err != nil {
			return err
		}
		if f.Command != "MESSAGE" {
			return protocolError(f, "a message")
		}
		p.mu.Lock()
		key := queue + " " + string(f.Body)
		if p.streamSeqsByOutputMessage[key] == nil {
			p.streamSeqsByOutputMessage[key] = map[string]bool{}
		}
		// Record the message's stream sequence (x-seq). A redelivery repeats the same sequence, so two different
		// sequences for one key mean that the message was stored twice.
		p.streamSeqsByOutputMessage[key][f.Get("x-seq")] = true
		p.mu.Unlock()
		if err := c.Send(rig.Frame("ACK", "id", f.Get("ack"))); err != nil {
			return err
		}
	}
}

func (p *redoWorkload) outputMessageCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.streamSeqsByOutputMessage)
}

// waitForOutput waits until the readers have received at least minCount distinct messages.
func (p *redoWorkload) waitForOutput(t *testing.T, minCount int) {
	t.Helper()
	poll.Until(t, func() error {
		if n := p.outputMessageCount(); n < minCount {
			return fmt.Errorf("%d came out, want %d", n, minCount)
		}
		return nil
	})
}

// check returns an error unless each message sent to the input queue has appeared exactly once in the expected output
// queues. If a message's RECEIPT never arrived, the server may not have stored it, so it may also be missing from all
// output queues.
func (p *redoWorkload) check() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n, receipted := range p.receiptedByNumber {
		var got [3]int
		for i, queue := range redoOutputQueues {
			got[i] = len(p.streamSeqsByOutputMessage[fmt.Sprint(queue, " ", n)])
		}
		want := [3]int{1, 1, 0}
		if shouldDeadLetter(n) {
			want = [3]int{0, 0, 1}
		}
		if got != want && (receipted || got != [3]int{}) {
			return fmt.Errorf("message %d came out %v times of %v, want %v", n, got, redoOutputQueues, want)
		}
	}
	return nil
}
