package stream

import (
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// maxAckHold and maxClusterAckHold are the longest times for which a single node and a cluster hold back an ack.
	maxAckHold, maxClusterAckHold = time.Second, 20 * time.Millisecond
	// maxSettleTime limits the wait for held acks. A consumer without a leader does not confirm them.
	maxSettleTime = 500 * time.Millisecond
)

// heldAcks holds back the unconfirmed acks of a busy queue, for at most maxAckHold. JetStream still gets them in their
// original order. It is safe for concurrent use. Two kinds of ack are expensive, and are held if they follow another
// one within maxAckHold:
//
//   - In a cluster, each ack takes two Raft entries, which every node syncs. Acks that arrive together share the syncs.
//   - On a single node, the ack of the last message makes nats-server replace the stream's block file, which also slows
//     down the next sync. Holding only the newest ack is enough to keep the stream from becoming empty.
//
// Statistics, browsing and the like must not see the acked messages. They all begin with a request to the JetStream
// API, so the acks are also sent before each such request; see Client.settleHeldAcks.
type heldAcks struct {
	isCluster bool
	// mu guards the fields below. It is held while the acks are published, so that no later request overtakes them.
	mu        sync.Mutex
	subjects  []string
	bodyBytes int
	ackedAt   time.Time   // when the last ack came, in a cluster
	timer     *time.Timer // nil until the first ack is held
}

// holdAck reports whether the stream holds the ack of d. If not, it has sent all earlier acks.
func (st *Stream) holdAck(d *Delivery) (isHeld bool) {
	if st.MayHoldAcks == nil {
		return false
	}
	h := &st.heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	isExpensive, delay := d.wasLast, maxAckHold
	if h.isCluster {
		now := time.Now()
		isExpensive, delay = now.Sub(h.ackedAt) < maxClusterAckHold, maxClusterAckHold
		h.ackedAt = now
	} else {
		h.send(st.client)
	}
	switch {
	case !isExpensive || !st.MayHoldAcks(len(h.subjects)+1, h.bodyBytes+d.Size):
		h.send(st.client)
		return false
	case h.timer == nil:
		h.timer = time.AfterFunc(delay, st.sendHeldAcks)
	case len(h.subjects) == 0:
		h.timer.Reset(delay)
	}
	h.subjects, h.bodyBytes = append(h.subjects, d.Reply), h.bodyBytes+d.Size
	return true
}

// send sends the held acks. The caller holds h.mu.
func (h *heldAcks) send(c *Client) {
	for _, subject := range h.subjects {
		_ = c.sendAck(subject, ackPayload) // This fails only if the connection is closed.
	}
	clear(h.subjects)
	h.subjects, h.bodyBytes = h.subjects[:0], 0
}

func (st *Stream) sendHeldAcks() {
	st.heldAcks.mu.Lock()
	defer st.heldAcks.mu.Unlock()
	st.heldAcks.send(st.client)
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

// settle sends the held acks of streams, and waits until JetStream has applied them, but at most for maxSettleTime.
func (c *Client) settle(streams ...*Stream) {
	results, count := make(chan struct{}, len(streams)), 0
	for _, st := range streams {
		h := &st.heldAcks
		h.mu.Lock()
		if n := len(h.subjects); n > 0 {
			last := &nats.Msg{Subject: h.subjects[n-1], Data: ackPayload}
			h.subjects = h.subjects[:n-1]
			h.send(c)
			c.cfg.Broker.ControlConn.RequestAsync(last, func(*nats.Msg, error) { results <- struct{}{} })
			count++
		}
		h.mu.Unlock()
	}
	for deadline := time.Now().Add(maxSettleTime); count > 0; count-- {
		select {
		case <-results:
		case <-time.After(time.Until(deadline)):
			return
		}
	}
}
