package external_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	nackedQueue     = "/queue/refused"
	deadLetterQueue = "/queue/dlq/refused"
	// maxDeliveries is the default of queues.max_deliveries.
	maxDeliveries = 5
)

// nackingConsumer nacks every message in nackedQueue, and also reads the dead-letter queue.
type nackingConsumer struct {
	srv                 *testserver.Server
	conn                *stompclient.Conn
	deliveryCountByBody map[string]int // number of deliveries by body
	// deadLetterSeqsByBody maps each message body to the stream sequences (x-seq) that it had in the dead-letter queue.
	deadLetterSeqsByBody map[string]map[string]bool
}

// run sends messageCount messages and nacks them until all are dead-lettered. It then checks how often each message was
// delivered.
//
// If injectFailure is not nil, run calls it each time that another messageCount deliveries have arrived. The calls stop
// once injectFailure returns false.
func (nacker *nackingConsumer) run(t *testing.T, messageCount int, injectFailure func(i int) (callAgain bool)) {
	t.Helper()
	c := rig.Connect(t, nacker.srv.TCPAddr)
	for i := range messageCount {
		c.SendFrameWithReceipt(rig.Send(nackedQueue, strconv.Itoa(i)))
	}
	nacker.deliveryCountByBody, nacker.deadLetterSeqsByBody = map[string]int{}, map[string]map[string]bool{}
	injectedFailureCount := 0
	for n := 1; len(nacker.deadLetterSeqsByBody) < messageCount; n++ {
		if injectFailure != nil && n%messageCount == 0 && !injectFailure(injectedFailureCount) {
			injectFailure = nil
		} else if n%messageCount == 0 {
			injectedFailureCount++
		}
		nacker.handleNextMessage(t)
	}
	// Detect surplus deliveries: send a final "end" message to the nacked queue and to the dead-letter queue, and read
	// until both have arrived. A surplus delivery would arrive before "end" and be counted.
	c = rig.Connect(t, nacker.srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Send(nackedQueue, "end"))
	c.SendFrameWithReceipt(rig.Send(deadLetterQueue, "end"))
	for nacker.deliveryCountByBody["end"] == 0 || len(nacker.deadLetterSeqsByBody["end"]) == 0 {
		nacker.handleNextMessage(t)
	}
	for i := range messageCount {
		body := strconv.Itoa(i)
		if n := nacker.deliveryCountByBody[body]; n < maxDeliveries || n > maxDeliveries && injectedFailureCount == 0 {
			t.Errorf("message %d was delivered %d times, want %d", i, n, maxDeliveries)
		}
		if seqs := nacker.deadLetterSeqsByBody[body]; len(seqs) != 1 {
			t.Errorf("message %d is a dead letter %d times, want once", i, len(seqs))
		}
	}
	_ = nacker.conn.Close()
}

// handleNextMessage reads one message and acks or nacks it. It reconnects first if the connection was closed.
func (nacker *nackingConsumer) handleNextMessage(t *testing.T) {
	t.Helper()
	for nacker.conn == nil {
		poll.Until(t, func() (err error) {
			nacker.conn, err = rig.Open(nacker.srv.TCPAddr)
			return err
		})
		err := errors.Join(nacker.conn.Send(rig.Subscribe("letters", deadLetterQueue, "ack", "client-individual")),
			nacker.conn.Send(rig.Subscribe("refused", nackedQueue, "ack", "client-individual")))
		if err != nil {
			nacker.conn = nil
		}
	}
	f, err := nacker.conn.Read(2 * poll.Timeout)
	if err != nil || f.Command == "ERROR" {
		t.Logf("a connection has ended: %v %s", err, f)
		_ = nacker.conn.Close()
		nacker.conn = nil
		return
	}
	body, command := string(f.Body), "ACK"
	if f.Get("subscription") == "letters" {
		if nacker.deadLetterSeqsByBody[body] == nil {
			nacker.deadLetterSeqsByBody[body] = map[string]bool{}
		}
		// Record the message's stream sequence (x-seq). A redelivery repeats the same sequence, so two different
		// sequences for one body mean that the message was dead-lettered twice.
		nacker.deadLetterSeqsByBody[body][f.Get("x-seq")] = true
	} else if nacker.deliveryCountByBody[body]++; body != "end" {
		command = "NACK"
	}
	// A send error is ignored. If the connection is closed, the next call fails to read and reconnects.
	_ = nacker.conn.Send(stompclient.New(command, "id", f.Get("ack")))
}

// TestCrashWhileAlwaysNacked checks that a message that is always nacked is delivered queues.max_deliveries times and
// then dead-lettered once. If servers are killed, it may be delivered more often, but never less often.
func TestCrashWhileAlwaysNacked(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	shortDelayFlags := []string{"--queues-redelivery-delay", "10ms", "--queues-redelivery-delay-max", "20ms"}
	t.Run("no failures", func(t *testing.T) {
		t.Parallel()
		nacker := nackingConsumer{srv: testserver.Start(t, shortDelayFlags...)}
		nacker.run(t, 500, nil)
	})
	t.Run("killed", func(t *testing.T) {
		t.Parallel()
		nacker := nackingConsumer{srv: testserver.Start(t, shortDelayFlags...)}
		nacker.run(t, 300, func(i int) bool {
			nacker.srv.Kill()
			if err := nacker.srv.Restart(); err != nil {
				t.Fatal(err)
			}
			return i < 6
		})
	})
	t.Run("three replicas", func(t *testing.T) {
		t.Parallel()
		natsServers := testserver.StartNATSCluster(t)
		_, js := connectNative(t, testserver.NATSURLs(natsServers))
		nacker := nackingConsumer{srv: testserver.Start(t, append(shortDelayFlags, "--nats-url", testserver.NATSURLs(natsServers))...)}
		nacker.run(t, 200, func(i int) bool {
			n := streamLeader(t, js, natsServers, []string{rig.QueueStream("refused"), rig.QueueStream("dlq.refused")}[i])
			n.Kill()
			n.Restart(t)
			return i < 1
		})
	})
}

// TestNackedByManyConsumers checks that a message is not dead-lettered just because it was prefetched and requeued many
// times. Consumers connect one after another. Each nacks one message and then disconnects, which requeues its other
// prefetched messages.
func TestNackedByManyConsumers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const messageCount = 500
	// With a redelivery delay of 10 minutes, a nacked message is not delivered again during the test.
	srv := testserver.Start(t, "--queues-redelivery-delay", "10m", "--queues-redelivery-delay-max", "10m")
	c := rig.Connect(t, srv.TCPAddr)
	for i := range messageCount {
		c.SendFrameWithReceipt(rig.Send("/queue/many", strconv.Itoa(i)))
	}
	nackedBodies := map[string]bool{}
	for i := range messageCount {
		worker := rig.Connect(t, srv.TCPAddr)
		worker.SendFrame(rig.Subscribe("s", "/queue/many", "ack", "client-individual"))
		f := worker.ExpectFrame("MESSAGE")
		if nackedBodies[string(f.Body)] {
			t.Fatalf("%s comes before its delay is over", f)
		}
		nackedBodies[string(f.Body)] = true
		worker.SendCommand("NACK", "id", f.Get("ack"))
		if i%2 == 0 {
			worker.SendCommand("UNSUBSCRIBE", "id", "s")
		}
		worker.SendCommand("DISCONNECT", "receipt", "bye")
		for f := worker.ReadAny(); f.Command != "RECEIPT"; f = worker.ReadAny() {
			if f.Command != "MESSAGE" {
				t.Fatal(f)
			}
		}
		_ = worker.Close()
	}
	_, js := connectNative(t, srv.NATSURL)
	poll.Until(t, func() error {
		s, err := js.Stream(t.Context(), rig.QueueStream("many"))
		if err != nil {
			return err
		}
		if n := s.CachedInfo().State.Msgs; n != messageCount {
			t.Fatalf("%d messages are left, want %d", n, messageCount)
		}
		return nil
	})
	if _, err := js.Stream(t.Context(), rig.QueueStream("dlq.many")); err == nil {
		t.Error("there is a dead-letter queue")
	}
}

// TestCrashDuringDeadLetter kills a node while it moves a message to the dead-letter queue. Another node must complete
// or repeat the move, so that the message is dead-lettered exactly once.
//
// A move consists of several messages to NATS. The test runs many rounds and kills the node one message later in each,
// so that every step of the move is interrupted.
func TestCrashDuringDeadLetter(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startNATSForKillTests(t)
	survivingNode := testserver.Start(t, "--nats-url", n.URL())
	c := rig.Connect(t, survivingNode.TCPAddr)
	rounds, publishesBeforeKill, interruptedRoundCount := *killRoundCount/2, int64(0), 0
	for i := range rounds {
		c.SendFrameWithReceipt(rig.Send(nackedQueue, strconv.Itoa(i)))
		nodeToKill, proxy := startNodeToKill(t, n)
		worker := rig.Connect(t, nodeToKill.TCPAddr)
		worker.SendFrame(rig.Subscribe("s", nackedQueue, "ack", "client-individual", "prefetch-count", "1"))
		job := worker.ExpectFrame("MESSAGE")
		worker.ExpectIdle()
		proxy.remainingPublishes.Store(publishesBeforeKill)
		worker.SendCommand("NACK", "id", job.Get("ack"), "requeue", "false", "receipt", "r")
		f, err := readAckResponse(worker)
		if err == nil {
			if f.Command != "RECEIPT" {
				t.Fatalf("got %s, want a RECEIPT", f)
			}
			proxy.remainingPublishes.Store(-1)
			publishesBeforeKill = 0
		} else {
			interruptedRoundCount++
			publishesBeforeKill++
		}
		_ = worker.Close()
		nodeToKill.Kill()
	}
	if interruptedRoundCount < rounds/2 {
		t.Errorf("only %d of %d were interrupted", interruptedRoundCount, rounds)
	}
	nacker := nackingConsumer{srv: survivingNode, deliveryCountByBody: map[string]int{}, deadLetterSeqsByBody: map[string]map[string]bool{}}
	for len(nacker.deadLetterSeqsByBody) < rounds {
		nacker.handleNextMessage(t)
	}
	for body, seqs := range nacker.deadLetterSeqsByBody {
		if len(seqs) != 1 {
			t.Errorf("message %s is a dead letter %d times, want once", body, len(seqs))
		}
	}
	_ = nacker.conn.Close()
}
