package stream

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
)

const (
	// maxAckHold and maxClusterAckHold are the longest times for which a single node and a cluster hold back an ack.
	maxAckHold, maxClusterAckHold = time.Second, 20 * time.Millisecond
	// maxSettleTime and maxClusterSettleTime limit the wait for held acks. A slow disk needs seconds to replace the
	// files of a thousand queues. In a cluster, a consumer without a leader does not confirm the acks at all.
	maxSettleTime, maxClusterSettleTime = 5 * time.Second, 500 * time.Millisecond
	// Acked messages stay in the newest block, and thus in memory, until the queue becomes empty. A single node
	// therefore skips one hold after maxAckedBytes, but at most once per minEmptyingInterval.
	maxAckedBytes, minEmptyingInterval = 128 << 10, 2 * time.Second
	// estimatedOverheadBytes is the typical size of a stored message without its body.
	estimatedOverheadBytes = 256
)

// heldAcks holds back the unconfirmed acks of a queue. JetStream still gets them in their original order. It is safe
// for concurrent use. Two kinds of ack are expensive:
//
//   - In a cluster, each ack takes two Raft entries, which every node syncs. Acks that arrive together share the syncs,
//     so an ack is held if it follows another one within maxClusterAckHold.
//   - On a single node, the ack of the last message makes nats-server replace the stream's block file, which also slows
//     down the next sync. Holding only the newest ack is enough to keep the stream from becoming empty.
//
// Statistics, browsing and the like must not see the acked messages. They all begin with a request to the JetStream
// API, so the acks are also sent before each such request; see Client.settleHeldAcks and Client.hideHeldAcks.
type heldAcks struct {
	isCluster bool
	// mu guards the fields below. It is held while the acks are published, so that no later request overtakes them.
	mu        sync.Mutex
	maxSeq    uint64 // the highest sequence whose ack has been held
	subjects  []string
	bodyBytes int
	ackedAt   time.Time   // when the last ack came, in a cluster
	timer     *time.Timer // nil until the first ack is held
	// settled is closed when JetStream has applied the acks of the latest sendConfirmed, or is overdue. It may be nil.
	settled <-chan struct{}

	emptiedAt  time.Time // when isEmptyingDue last returned true
	ackedBytes int       // since emptiedAt
}

// holdAck reports whether the stream holds the ack of d. If not, it has sent all earlier acks.
func (st *Stream) holdAck(d *Delivery) (isHeld bool) {
	if st.MayHoldAcks == nil {
		return false
	}
	h := &st.heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	shouldHold, delay := false, maxAckHold
	if h.isCluster {
		now := time.Now()
		shouldHold, delay = now.Sub(h.ackedAt) < maxClusterAckHold, maxClusterAckHold
		h.ackedAt = now
	} else {
		h.send(st.client)
		h.ackedBytes += d.Size + estimatedOverheadBytes
		shouldHold = d.wasLast && st.isCurrent(d) && !h.isEmptyingDue()
	}
	switch {
	case !shouldHold || !st.MayHoldAcks(len(h.subjects)+1, h.bodyBytes+d.Size):
		h.send(st.client)
		return false
	case h.timer == nil:
		h.timer = time.AfterFunc(delay, st.SendHeldAcks)
	case len(h.subjects) == 0:
		h.timer.Reset(delay)
	}
	h.subjects, h.bodyBytes, h.maxSeq = append(h.subjects, d.Reply), h.bodyBytes+d.Size, max(h.maxSeq, d.Sequence)
	return true
}

// isCurrent reports whether the subscription of d is still running, and the stream has not been recreated since it
// stored the message. Otherwise, a held ack could remove a new message that gets the same sequence in the meantime.
func (st *Stream) isCurrent(d *Delivery) bool {
	select {
	case <-d.subscription.stop:
		return false
	default:
		info, _ := message.ParseAckSubject(d.Reply)
		return st.IsKnownToExist() && info.StoredAt.UnixNano() >= st.recreatedAtNanos.Load()
	}
}

// isEmptyingDue reports whether the queue should become empty now, and if so counts from zero. The caller holds h.mu.
func (h *heldAcks) isEmptyingDue() bool {
	if h.ackedBytes < maxAckedBytes || time.Since(h.emptiedAt) < minEmptyingInterval {
		return false
	}
	h.ackedBytes, h.emptiedAt = 0, time.Now()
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

// sendConfirmed is like send, but also sets h.settled.
func (h *heldAcks) sendConfirmed(c *Client) {
	n, timeout := len(h.subjects), maxSettleTime
	if n == 0 {
		return
	}
	if h.isCluster {
		timeout = maxClusterSettleTime
	}
	last := &nats.Msg{Subject: h.subjects[n-1], Data: ackPayload}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	h.subjects, h.settled = h.subjects[:n-1], ctx.Done()
	h.send(c)
	c.cfg.Broker.ControlConn.RequestAsync(last, func(*nats.Msg, error) { cancel() })
}

// SendHeldAcks sends the acks that the stream holds back. It does not wait for JetStream.
func (st *Stream) SendHeldAcks() {
	h := &st.heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isCluster {
		h.send(st.client)
	} else {
		h.sendConfirmed(st.client) // A request could overtake the ack while nats-server replaces the file.
	}
}

// settleHeldAcks is called before a request to the JetStream API. It settles the streams that the request's subject
// names. In a cluster, it settles all streams if the request lists them.
func (c *Client) settleHeldAcks(apiSubject string) {
	if c.cfg.Broker.IsCluster() && strings.HasSuffix(apiSubject, "STREAM.LIST") {
		c.settle(c.KnownStreams()...)
		return
	}
	for token := range strings.SplitSeq(apiSubject, ".") {
		if st, ok := c.streams.Load(token); ok {
			c.settle(st.(*Stream))
		}
	}
}

// hideHeldAcks removes the messages of held acks from a single node's list of streams. Streams are listed as often as
// once a second, and settling them all would replace the file of every active queue each time.
func (c *Client) hideHeldAcks(ctx context.Context, infos []*jetstream.StreamInfo) {
	inexact := slices.DeleteFunc(slices.Clone(infos), func(info *jetstream.StreamInfo) bool {
		st, ok := c.streams.Load(info.Config.Name)
		return !ok || st.(*Stream).heldAcks.correctState(&info.State)
	})
	InParallel(inexact, func(info *jetstream.StreamInfo) {
		if settled, err := c.StreamInfo(ctx, info.Config.Name); err == nil { // The stream may have been deleted.
			*info = *settled
		}
	})
}

// correctState makes s empty if its only message is that of the held ack. It returns false if s may still include a
// message whose ack was held.
func (h *heldAcks) correctState(s *jetstream.StreamState) (isExact bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.Msgs == 1 && len(h.subjects) == 1 {
		if held, _ := message.ParseAckSubject(h.subjects[0]); held.Sequence == s.FirstSeq {
			*s = jetstream.StreamState{FirstSeq: s.LastSeq + 1, LastSeq: s.LastSeq, LastTime: s.LastTime, Consumers: s.Consumers}
		}
	}
	return s.Msgs == 0 || s.FirstSeq > h.maxSeq
}

// settle sends the held acks of streams. It waits until JetStream has applied them and those that were in flight.
func (c *Client) settle(streams ...*Stream) {
	var results []<-chan struct{}
	for _, st := range streams {
		h := &st.heldAcks
		h.mu.Lock()
		if h.sendConfirmed(c); h.settled != nil {
			results = append(results, h.settled)
		}
		h.mu.Unlock()
	}
	for _, settled := range results {
		<-settled
	}
}
