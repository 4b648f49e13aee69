package soak_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	modelFrameCount = flag.Int("model-steps", 50_000, "frames that the clients of TestModel send")
	modelSeed       = flag.Uint64("model-seed", 10, "seed of TestModel")
)

const (
	modelQueue = "/queue/model"
	modelDLQ   = "/queue/dlq/model"
	// modelMaxDeliveries and modelMaxReturns are the settings queues.max_deliveries and queues.max_returns.
	modelMaxDeliveries, modelMaxReturns = 3, 2
	// modelQueueDepth is the approximate number of messages in the queue at any time.
	modelQueueDepth = 1_000
)

// TestModel has three clients perform random operations on one queue: send, ack in every mode, nack, exceed the ack
// timeout and disconnect in every way, with and without transactions. An in-memory model tracks the state of each
// message and checks every frame against it.
//
// No message may be lost or delivered after it was acked, and every redelivery must be flagged. Exactly the messages
// that failed too often must reach the dead-letter queue, each of them once.
func TestModel(t *testing.T) {
	tier.Long(t)
	t.Logf("-model-seed %d -model-steps %d", *modelSeed, *modelFrameCount)
	srv := rig.Start(t, func(cfg *connector.Config) {
		cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.StoreDir = "127.0.0.1:0", natstest.StoreDir(t)
		cfg.Queues.MaxDeliveries, cfg.Queues.MaxReturns = modelMaxDeliveries, modelMaxReturns
		cfg.Queues.RedeliveryDelay, cfg.Queues.RedeliveryDelayMax = time.Millisecond, 10*time.Millisecond
	})
	m := &queueModel{t: t, srv: srv, rand: rand.New(rand.NewPCG(*modelSeed, 0)), messages: map[string]*modelMessage{}}
	m.neverAckingWorker = &modelWorker{model: m, name: "idle worker", ackMode: "client-individual"}
	m.dlqReader = rig.Connect(t, srv.ListenerAddr("tcp"))
	m.dlqReader.Subscribe("dead", modelDLQ)
	m.causeTimeoutDeadLetter()
	for i := range 3 {
		w := &modelWorker{model: m, name: fmt.Sprint("worker ", i)}
		m.workers = append(m.workers, w)
		w.subscribeAtRandom()
	}
	// Run at least modelFrameCount steps. A long run (50,000 steps or more) then continues until messages have been
	// dead-lettered for all four possible reasons. It stops at the latest after five times modelFrameCount.
	for m.sentFrameCount < *modelFrameCount || m.sentFrameCount >= 50_000 && len(m.deadLettersByReason) < 4 && m.sentFrameCount < 5**modelFrameCount {
		m.runRound()
	}
	m.drainAndVerify()
}

// queueModel holds the expected state of the queue and the clients that use it. Only the test's goroutine accesses it.
type queueModel struct {
	t                       *testing.T
	srv                     *rig.Server
	rand                    *rand.Rand
	workers                 []*modelWorker
	neverAckingWorker       *modelWorker // receives messages and never acks them
	dlqReader               *rig.Client
	sentFrameCount          int // number of frames sent
	lastMessageNumber       int // number of the most recently created message
	messages                map[string]*modelMessage
	outstandingMessageCount int // number of messages that are neither acked nor dead-lettered
	deadLettersByReason     map[string]int
}

// modelMessage is the expected state of one message.
type modelMessage struct {
	body          string
	holdingWorker *modelWorker // the worker that has the message unacked; nil if it is in the queue
	// noRedeliveryReason says why the message must not be delivered again. It is empty while another delivery is
	// allowed.
	noRedeliveryReason string
	seq                uint64
	deliveryCount      uint64 // x-delivery-count of the latest delivery
	// minFailedDeliveries is the number of failed deliveries (nacks and ack timeouts) that the server has certainly
	// counted.
	minFailedDeliveries int
	// maxFailedDeliveries is the highest number of failed deliveries that the server may have counted. It can exceed
	// minFailedDeliveries, because the test cannot tell whether an ack timeout expired just before the message was
	// requeued.
	maxFailedDeliveries int
	lastFailureKind     string // "nack" or "timeout"
	// requeuesAfterConnLoss is how often the message was requeued because its consumer's connection was lost. The
	// setting queues.max_returns limits this count.
	requeuesAfterConnLoss int
	isRejected            bool // The message was nacked with requeue:false.
}

// causeTimeoutDeadLetter leaves a message to the worker that never acks, until it becomes a dead letter. Among the
// other workers, that happens too rarely to rely on.
func (m *queueModel) causeTimeoutDeadLetter() {
	w := m.neverAckingWorker
	w.subscribe("x-ack-wait", "1000", "prefetch-count", "30")
	msg := m.newMessage()
	w.bufferAndCountFrame(rig.Send(modelQueue, msg.body))
	m.recordSent(msg)
	poll.True(m.t, "the message has timed out too often", func() bool {
		w.flushAndWaitForServer()
		m.readDeadLetters()
		return m.deadLettersByReason["timeout"] > 0
	})
}

// runRound lets each worker send some frames, and then processes the responses.
func (m *queueModel) runRound() {
	for _, w := range m.workers {
		w.actAtRandom()
	}
	for _, w := range m.workers {
		w.flushAndWaitForServer()
	}
	switch {
	case m.neverAckingWorker.conn == nil && m.rand.IntN(20) == 0:
		m.neverAckingWorker.subscribe("x-ack-wait", "1000", "prefetch-count", "30")
	case m.neverAckingWorker.conn != nil && m.rand.IntN(300) == 0:
		m.neverAckingWorker.disconnect()
	case m.neverAckingWorker.conn != nil:
		m.neverAckingWorker.flushAndWaitForServer()
	}
	m.readDeadLetters()
}

// drainAndVerify acks the remaining messages until every message is accounted for, and then checks that the streams are
// empty.
func (m *queueModel) drainAndVerify() {
	if m.neverAckingWorker.conn != nil {
		m.neverAckingWorker.disconnect()
	}
	poll.Until(m.t, func() error {
		for _, w := range m.workers {
			for len(w.unacked) > 0 {
				w.sendAckOrNack("ACK", "")
			}
			w.flushAndWaitForServer()
		}
		m.readDeadLetters()
		if m.outstandingMessageCount == 0 {
			return nil
		}
		for _, msg := range m.messages {
			if msg.noRedeliveryReason == "" {
				return fmt.Errorf("%d messages are lost, such as %+v", m.outstandingMessageCount, *msg)
			}
		}
		return fmt.Errorf("%d are open", m.outstandingMessageCount)
	})
	m.t.Logf("%d messages, dead letters %v", len(m.messages), m.deadLettersByReason)
	for _, reason := range []string{"nack", "requeue", "timeout", "returned"} {
		if m.sentFrameCount >= 50_000 && m.deadLettersByReason[reason] == 0 {
			m.t.Errorf("no dead letter with the reason %s, so that case was not tested", reason)
		}
	}
	_, js := natstest.Connect(m.t, m.srv.Status().NATS.ClientAddress)
	for name, subjects := range map[string]string{rig.QueueStream("model"): ">", rig.QueueStream("dlq.model"): ">", "natstomp_redo": "_natstomp.redo.>"} {
		poll.Until(m.t, func() error {
			s, err := js.Stream(m.t.Context(), name)
			if err != nil {
				return err
			}
			info, err := s.Info(m.t.Context(), jetstream.WithSubjectFilter(subjects))
			if err == nil && len(info.State.Subjects) > 0 {
				err = fmt.Errorf("%s still has %v", name, info.State.Subjects)
			}
			return err
		})
	}
}

// newMessage returns a message with the next number. The model does not track the message until recordSent is called.
func (m *queueModel) newMessage() *modelMessage {
	m.lastMessageNumber++
	return &modelMessage{body: strconv.Itoa(m.lastMessageNumber)}
}

// recordSent records that the messages are in the queue.
func (m *queueModel) recordSent(msgs ...*modelMessage) {
	for _, msg := range msgs {
		m.messages[msg.body] = msg
		m.outstandingMessageCount++
	}
}

// markDone records that msg must not be delivered again, and why.
func (m *queueModel) markDone(msg *modelMessage, reason string) {
	msg.holdingWorker, msg.noRedeliveryReason = nil, reason
	m.outstandingMessageCount--
}

func (m *queueModel) fatalf(f stompclient.Frame, msg *modelMessage, format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("step %d: %s: %s; model state: %+v", m.sentFrameCount, f, fmt.Sprintf(format, args...), msg)
}

// readDeadLetters reads the available dead letters and checks each against the model.
func (m *queueModel) readDeadLetters() {
	m.dlqReader.SendCommand("BEGIN", "transaction", "sync")
	m.dlqReader.SendCommand("ABORT", "transaction", "sync", "receipt", "sync")
	for f := m.dlqReader.ReadAny(); f.Command != "RECEIPT"; f = m.dlqReader.ReadAny() {
		msg, reason := m.messages[string(f.Body)], f.Get("x-dead-letter-reason")
		if f.Command != "MESSAGE" || msg == nil {
			m.fatalf(f, msg, "unknown message")
		}
		if reason == "timeout" && m.neverAckingWorker.conn != nil {
			m.neverAckingWorker.flushAndWaitForServer()
		}
		if msg.holdingWorker == m.neverAckingWorker {
			msg.recordTimeout()
		}
		isValidReason := map[string]bool{
			"requeue": msg.isRejected, "returned": msg.requeuesAfterConnLoss >= modelMaxReturns,
			"nack": msg.lastFailureKind == "nack" && msg.maxFailedDeliveries >= modelMaxDeliveries, "timeout": msg.lastFailureKind == "timeout" && msg.maxFailedDeliveries >= modelMaxDeliveries,
		}
		if !isValidReason[reason] || msg.noRedeliveryReason != "" || msg.holdingWorker != nil || f.Get("x-dead-letter-from") != modelQueue {
			m.fatalf(f, msg, "unexpected dead letter, or wrong reason")
		}
		m.markDone(msg, "it is a dead letter")
		if m.deadLettersByReason == nil {
			m.deadLettersByReason = map[string]int{}
		}
		m.deadLettersByReason[reason]++
	}
}

// recordTimeout records that the message exceeded the ack timeout.
func (msg *modelMessage) recordTimeout() {
	msg.holdingWorker, msg.lastFailureKind = nil, "timeout"
	msg.minFailedDeliveries++
	msg.maxFailedDeliveries++
}
