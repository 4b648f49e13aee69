package resend

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

// CorePublisher publishes messages that no stream stores, such as those to plain topics, over core NATS. It keeps them
// in the order of the calls, even across an outage. Its methods are safe for concurrent use.
type CorePublisher struct {
	sender       Sender
	timeout      time.Duration
	droppedCount *atomic.Uint64
}

// NewCorePublisher returns a CorePublisher that publishes on conn. A message that needs a confirmation waits for up to
// timeout. Dropped messages are added to droppedCount. The CorePublisher does not need to be closed.
func NewCorePublisher(scheduler *Scheduler, conn *broker.Conn, timeout time.Duration, droppedCount *atomic.Uint64) *CorePublisher {
	return &CorePublisher{sender: Sender{Scheduler: scheduler, Conn: conn}, timeout: timeout, droppedCount: droppedCount}
}

// Flush calls done when the server has received all earlier messages that were not dropped. done must not block.
func (p *CorePublisher) Flush(done func(error)) {
	p.SendConfirmed(nil, time.Now().Add(p.timeout), done)
}

// Send publishes m. The caller may reuse m.Data afterwards. Send can block while the connection's write buffer is full.
//
// If done is not nil, Send calls it with the result: nil when the server has received the message, or an error. done
// must not block. During an outage the message waits for up to the timeout. If the connection breaks while the
// message is in flight, the message is sent again.
//
// If done is nil and NATS is unavailable, Send drops the message, counts it and returns nil.
func (p *CorePublisher) Send(m nats.Msg, done func(error)) error {
	if done != nil {
		// Take the address of a copy. Taking the address of m would allocate m on the heap in every call, even when
		// done is nil.
		msgCopy := m
		msgCopy.Data = bytes.Clone(m.Data) // The caller may reuse m.Data, but a resend still needs the body.
		p.SendConfirmed(&msgCopy, time.Now().Add(p.timeout), done)
		return nil
	}
	err := p.sender.tryPublish(&m)
	if IsDisconnected(err) {
		p.droppedCount.Add(1)
		return nil
	}
	return err
}

// SendConfirmed is like Send with a done callback, but waits until deadline, and does not copy m. If m is nil, it only
// confirms the earlier messages.
func (p *CorePublisher) SendConfirmed(m *nats.Msg, deadline time.Time, done func(error)) {
	p.sender.Send(&pendingCorePublish{RetryState: RetryState{Deadline: deadline}, msg: m, done: done})
}

// pendingCorePublish is a message that is published over core NATS, where there is no PubAck. It counts as confirmed
// once a later flush of the connection succeeds.
type pendingCorePublish struct {
	RetryState
	msg  *nats.Msg // nil for a Flush, which only confirms earlier messages
	done func(error)
}

// Transmit implements Resendable.
func (m *pendingCorePublish) Transmit(attempt int, connGeneration uint64) {
	sentAt := time.Now()
	if m.msg != nil {
		if err := m.Conn().PublishMsg(m.msg); err != nil {
			m.ReportResult(attempt, err, IsDisconnected(err))
			return
		}
	}
	m.Conn().ConfirmPublishAsync(connGeneration, func(err error) {
		if err == nil && m.msg != nil {
			err = m.Conn().CheckDenied(true, m.msg.Subject, sentAt)
		}
		m.ReportResult(attempt, err, IsDisconnected(err))
	})
}

// Complete implements Resendable.
func (m *pendingCorePublish) Complete(err error) { m.done(err) }

// IsDisconnected reports whether err means that the connection to NATS was down.
func IsDisconnected(err error) bool {
	return err != nil && (errors.Is(err, broker.ErrUnavailable) || errors.Is(err, nats.ErrDisconnected))
}
