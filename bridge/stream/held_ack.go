package stream

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

const (
	// maxAckHold is how long the newest ack of a queue is held back.
	maxAckHold = time.Second
	// A cluster node lets one queue become empty per minClusterEmptyingInterval. The other queues keep their newest ack
	// for up to maxClusterAckHold, which must stay well below broker.FastAckWait.
	minClusterEmptyingInterval, maxClusterAckHold = 250 * time.Millisecond, 4 * time.Second
	// maxCollectTime is how long a cluster node collects the acks of a busy queue.
	maxCollectTime = 20 * time.Millisecond
	// maxSettleTime and maxClusterSettleTime limit the wait for held acks. A slow disk needs seconds to replace the
	// files of a thousand queues. In a cluster, a consumer without a leader does not confirm the acks at all.
	maxSettleTime, maxClusterSettleTime = 5 * time.Second, 500 * time.Millisecond
	// Acked messages stay in the newest block, and thus in memory, until the queue becomes empty. One hold is
	// therefore skipped after maxAckedBytes, but at most once per minEmptyingInterval.
	maxAckedBytes, minEmptyingInterval = 128 << 10, 2 * time.Second
	// estimatedOverheadBytes is the typical size of a stored message without its body.
	estimatedOverheadBytes = 256
)

// heldAcks holds back the unconfirmed acks of a queue. JetStream still gets them in their original order. It is safe
// for concurrent use. Two kinds of ack are expensive:
//
//   - The ack of the last message makes nats-server replace the stream's block file. That slows down the next sync, and
//     each node of a cluster also syncs the directory. Holding the newest ack keeps the stream from becoming empty.
//   - In a cluster, each ack takes two Raft entries. Acks that arrive together share them, so acks that follow each
//     other within maxCollectTime are collected. A single held ack shares the entry of the next pull.
//
// Statistics, browsing and the like must not see the acked messages: see settle.go.
type heldAcks struct {
	isCluster bool
	// mu guards the fields below. It is held while the acks are published, so that no later request overtakes them.
	mu        sync.Mutex
	maxSeq    uint64 // the highest sequence whose ack has been held
	subjects  []string
	bodyBytes int
	ackedAt   time.Time   // when the last ack came, in a cluster
	timer     *time.Timer // nil until the first ack is held
	// isCollecting is true while the timer runs for maxCollectTime. If keepsNewest is true, one ack stays after that.
	isCollecting, keepsNewest bool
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
	isBusy := false
	if h.isCluster {
		now := time.Now()
		isBusy = now.Sub(h.ackedAt) < maxCollectTime
		h.ackedAt = now
	}
	if !isBusy {
		h.send(st.client)
	}
	h.ackedBytes += d.Size + estimatedOverheadBytes
	h.keepsNewest = d.wasLast && st.isCurrent(d) && !h.isEmptyingDue()
	if !isBusy && !h.keepsNewest || !st.MayHoldAcks(len(h.subjects)+1, h.bodyBytes+d.Size) {
		h.send(st.client)
		return false
	}
	if !isBusy {
		st.startAckTimer(maxAckHold)
	} else if !h.isCollecting {
		h.isCollecting = true
		st.startAckTimer(maxCollectTime)
	}
	h.subjects = append(h.subjects, d.Reply)
	h.bodyBytes += d.Size
	h.maxSeq = max(h.maxSeq, d.Sequence)
	return true
}

// startAckTimer makes releaseAcks run after delay. The caller holds st.heldAcks.mu.
func (st *Stream) startAckTimer(delay time.Duration) {
	if h := &st.heldAcks; h.timer == nil {
		h.timer = time.AfterFunc(delay, st.releaseAcks)
	} else {
		h.timer.Reset(delay)
	}
}

// releaseAcks sends the acks whose time is up.
func (st *Stream) releaseAcks() {
	h := &st.heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case len(h.subjects) == 0:
	case h.isCollecting && h.keepsNewest:
		newest := h.takeNewest()
		h.send(st.client)
		h.subjects = append(h.subjects, newest)
		st.startAckTimer(maxAckHold - maxCollectTime)
	case h.isCluster && h.keepsNewest && time.Since(h.ackedAt) < maxClusterAckHold && !st.client.takeEmptyingTurn():
		st.startAckTimer(min(maxAckHold, maxClusterAckHold-time.Since(h.ackedAt)))
	default:
		h.flush(st.client)
	}
}

// takeEmptyingTurn reports whether another queue of a cluster node may become empty now.
func (c *Client) takeEmptyingTurn() bool {
	last := c.emptiedAt.Load()
	isDue := last == nil || time.Since(*last) >= minClusterEmptyingInterval
	return isDue && c.emptiedAt.CompareAndSwap(last, new(time.Now()))
}

// takeNewest removes the newest of the held acks, and returns its subject. The caller holds h.mu.
func (h *heldAcks) takeNewest() string {
	newest := h.subjects[len(h.subjects)-1]
	h.subjects = h.subjects[:len(h.subjects)-1]
	return newest
}

// sendPull publishes a pull request for the consumer. In a cluster, the request travels in the held ack if a later
// message has been delivered meanwhile. JetStream then puts both into one Raft entry.
func (c *Consumer) sendPull(subject, inbox string, request []byte) error {
	h, client := &c.Source.heldAcks, c.Source.client
	if !h.isCluster || !c.IsDispatchable { // Only the consumer of a queue has held acks.
		return client.cfg.Broker.ControlConn.PublishRequest(subject, inbox, request)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.subjects) == 1 && !h.isCollecting && h.maxSeq < c.highestSequence.Load() {
		subject = h.takeNewest()
		request = append([]byte("+NXT "), request...)
		h.bodyBytes = 0
	}
	return client.cfg.Broker.ControlConn.PublishRequest(subject, inbox, request)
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
	h.subjects = h.subjects[:0]
	h.bodyBytes = 0
	h.isCollecting = false
}

// sendConfirmed is like send, but also sets h.settled.
func (h *heldAcks) sendConfirmed(c *Client) {
	if len(h.subjects) == 0 {
		return
	}
	timeout := maxSettleTime
	if h.isCluster {
		timeout = maxClusterSettleTime
	}
	last := &nats.Msg{Subject: h.takeNewest(), Data: ackPayload}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	h.settled = ctx.Done()
	h.send(c)
	c.cfg.Broker.ControlConn.RequestAsync(last, func(*nats.Msg, error) { cancel() })
}

// SendHeldAcks sends the acks that the stream holds back. It does not wait for JetStream.
func (st *Stream) SendHeldAcks() {
	h := &st.heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	h.flush(st.client)
}

// flush is SendHeldAcks for a caller that holds h.mu.
func (h *heldAcks) flush(c *Client) {
	if h.isCluster {
		h.send(c)
	} else {
		h.sendConfirmed(c) // A request could overtake the ack while nats-server replaces the file.
	}
}
