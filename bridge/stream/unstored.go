package stream

import (
	"bytes"
	"time"

	"github.com/nats-io/nats.go"
)

// Unstored sends what is not stored, in order, also over an outage of NATS. Its methods are safe for concurrent use; the order is
// that of the calls.
//
// done, where it is not nil, is called when the server has the message, or with the error that prevented it, unless the call
// returns an error; it must not block. While NATS is away such a message waits, up to the publish timeout; one that was on its way
// when the link broke is sent again. A message without done is dropped and counted then, which is no error. A call may block while
// the link to NATS takes no more octets.
type Unstored struct{ sends resender }

// NewUnstored returns an Unstored. It needs no end.
func (c *Client) NewUnstored() *Unstored { return &Unstored{resender{c: c, conn: c.cfg.Broker.Data}} }

// Flush calls done when the server has every message before this call that was not dropped.
func (p *Unstored) Flush(done func(error)) { p.confirm(nil, done) }

// Send sends a message, whose data may change afterwards.
func (p *Unstored) Send(m nats.Msg, done func(error)) error {
	if done != nil {
		kept := m                       // What is not kept needs no memory.
		kept.Data = bytes.Clone(m.Data) // It may have to be sent again.
		p.confirm(&kept, done)
		return nil
	}
	err := p.sends.sendOnce(&m)
	if isOutage(err) {
		p.sends.c.drops.Add(1)
		return nil
	}
	return err
}

func (p *Unstored) confirm(m *nats.Msg, done func(error)) {
	p.sends.send(&unstored{unacked: unacked{until: time.Now().Add(p.sends.c.cfg.PublishTimeout)}, msg: m, done: done})
}

// unstored is a message whose arrival is to be confirmed.
type unstored struct {
	unacked
	msg  *nats.Msg // nil: only what was sent before it is to be confirmed
	done func(error)
}

// transmit implements sendable.
func (m *unstored) transmit(try int, link uint64) {
	since := time.Now()
	if m.msg != nil {
		if err := m.r.conn.PublishMsg(m.msg); err != nil {
			m.answered(try, err, isOutage(err))
			return
		}
	}
	m.r.conn.ConfirmAsync(link, func(err error) {
		if err == nil && m.msg != nil {
			err = m.r.conn.Denied(true, m.msg.Subject, since)
		}
		m.answered(try, err, isOutage(err))
	})
}

// ended implements sendable.
func (m *unstored) ended(err error) { m.done(err) }
