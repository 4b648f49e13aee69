package stream

import (
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// maxAckHold is the longest time for which an ack is held back.
const maxAckHold = 20 * time.Millisecond

// heldAck keeps a busy queue from becoming empty. It is safe for concurrent use.
//
// When the last message of a stream is acked, nats-server deletes the stream's block file and creates a new one, which
// also slows down the next disk sync. A queue whose consumers keep up would pay for that with every message. If a queue
// runs empty twice within maxAckHold, its newest ack is therefore held back until the next ack, but at most for
// maxAckHold. JetStream still gets all acks in their original order.
//
// Statistics, browsing and the like must not see the acked message. They all begin with a request to the JetStream API,
// so the ack is also sent before each such request; see Client.settleHeldAcks.
type heldAck struct {
	mu      sync.Mutex
	subject string      // guarded by mu; empty if no ack is held
	emptyAt time.Time   // guarded by mu; when an ack last emptied the queue, or would have
	timer   *time.Timer // guarded by mu; nil until the first ack is held
}

// take returns the subject of the held ack, which the caller must send, or an empty string.
func (h *heldAck) take() (subject string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	subject, h.subject = h.subject, ""
	return subject
}

// holdAck sends the ack that the stream has held so far, and reports whether it holds the ack of d instead.
func (st *Stream) holdAck(d *Delivery) (isHeld bool) {
	if !d.wasLast || st.MayHoldAck == nil || !st.MayHoldAck(d.Size) {
		st.sendHeldAck()
		return false
	}
	h, now := &st.heldAck, time.Now()
	h.mu.Lock()
	previous := h.subject
	isHeld, h.subject, h.emptyAt = now.Sub(h.emptyAt) < maxAckHold, "", now
	if isHeld {
		if h.subject = d.Reply; h.timer == nil {
			h.timer = time.AfterFunc(maxAckHold, st.sendHeldAck)
		}
		h.timer.Reset(maxAckHold)
	}
	h.mu.Unlock()
	st.sendAckIfAny(previous)
	return isHeld
}

func (st *Stream) sendHeldAck() { st.sendAckIfAny(st.heldAck.take()) }

func (st *Stream) sendAckIfAny(subject string) {
	if subject != "" {
		_ = st.client.sendAck(subject, ackPayload) // This fails only if the connection is closed.
	}
}

// settleHeldAcks is called before a request to the JetStream API. It settles the streams that the request's subject
// names, or all streams if the request lists them.
func (c *Client) settleHeldAcks(apiSubject string) {
	if strings.HasSuffix(apiSubject, "STREAM.LIST") {
		c.settle(c.KnownStreams()...)
		return
	}
	for token := range strings.SplitSeq(apiSubject, ".") {
		if st, ok := c.streams.Load(token); ok {
			c.settle(st.(*Stream))
		}
	}
}

// settle sends the held acks of streams, and waits until JetStream has applied them or the requests have failed.
func (c *Client) settle(streams ...*Stream) {
	var confirmed sync.WaitGroup
	for _, st := range streams {
		if subject := st.heldAck.take(); subject != "" {
			confirmed.Add(1)
			c.cfg.Broker.ControlConn.RequestAsync(&nats.Msg{Subject: subject, Data: ackPayload}, func(*nats.Msg, error) { confirmed.Done() })
		}
	}
	confirmed.Wait()
}
