package stream

import (
	"bytes"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/resend"
)

// CorePublisher publishes messages that no stream stores, such as those to plain topics, over core NATS. It keeps them
// in the order of the calls, even across an outage. Its methods are safe for concurrent use.
type CorePublisher struct {
	client *Client
	sender resend.Sender
}

// NewCorePublisher returns a CorePublisher. It does not need to be closed.
func (c *Client) NewCorePublisher() *CorePublisher {
	return &CorePublisher{client: c, sender: resend.Sender{Scheduler: c.scheduler, Conn: c.cfg.Broker.DataConn}}
}

// Flush calls done when the server has received all earlier messages that were not dropped. done must not block.
func (p *CorePublisher) Flush(done func(error)) { p.sendConfirmed(nil, done) }

// Send publishes m. The caller may reuse m.Data afterwards. Send can block while the connection's write buffer is full.
//
// If done is not nil, Send calls it with the result: nil when the server has received the message, or an error. done
// must not block. During an outage the message waits for up to the publish timeout. If the connection breaks while the
// message is in flight, the message is sent again.
//
// If done is nil and NATS is unavailable, Send drops the message, counts it in Stats.DroppedMessages and returns nil.
func (p *CorePublisher) Send(m nats.Msg, done func(error)) error {
	if done != nil {
		// Take the address of a copy. Taking the address of m would allocate m on the heap in every call, even when
		// done is nil.
		msgCopy := m
		msgCopy.Data = bytes.Clone(m.Data) // The caller may reuse m.Data, but a resend still needs the body.
		p.sendConfirmed(&msgCopy, done)
		return nil
	}
	err := p.sender.TryPublish(&m)
	if isDisconnected(err) {
		p.client.droppedMessageCount.Add(1)
		return nil
	}
	return err
}

func (p *CorePublisher) sendConfirmed(m *nats.Msg, done func(error)) {
	p.sender.Send(&pendingCorePublish{RetryState: resend.RetryState{Deadline: time.Now().Add(p.client.cfg.PublishTimeout)}, msg: m, done: done})
}

// pendingCorePublish is a message that is published over core NATS, where there is no PubAck. It counts as confirmed
// once a later flush of the connection succeeds.
type pendingCorePublish struct {
	resend.RetryState
	msg  *nats.Msg // nil for a Flush, which only confirms earlier messages
	done func(error)
}

// Transmit implements resend.Resendable.
func (m *pendingCorePublish) Transmit(attempt int, connGeneration uint64) {
	sentAt := time.Now()
	if m.msg != nil {
		if err := m.Conn().PublishMsg(m.msg); err != nil {
			m.ReportResult(attempt, err, isDisconnected(err))
			return
		}
	}
	m.Conn().ConfirmPublishAsync(connGeneration, func(err error) {
		if err == nil && m.msg != nil {
			err = m.Conn().CheckDenied(true, m.msg.Subject, sentAt)
		}
		m.ReportResult(attempt, err, isDisconnected(err))
	})
}

// Complete implements resend.Resendable.
func (m *pendingCorePublish) Complete(err error) { m.done(err) }
