package stream

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// maxAckHold is how long the newest ack of a queue is held back.
	maxAckHold = time.Second
	// A node lets one queue become empty per emptyingTurnInterval. The other queues keep their newest ack for up to
	// maxClusterAckHold in a cluster, and maxLoggedAckHold with a log of acks. Both are a third of the ack wait.
	emptyingTurnInterval                = 250 * time.Millisecond
	maxClusterAckHold, maxLoggedAckHold = 4 * time.Second, 10 * time.Second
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

// heldAcks holds back the acks of a queue, and a confirmed one only if the broker has logged it. JetStream still gets
// them in their original order. It is safe for concurrent use. Two kinds of ack are expensive:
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
	newest    AckedMessage // of the last ack that has been held
	maxSeq    uint64       // the highest sequence whose ack has been held
	subjects  []string
	bodyBytes int
	ackedAt   time.Time   // when the last ack came that could be held
	timer     *time.Timer // nil until the first ack is held
	// isCollecting is true while the timer runs for maxCollectTime. If keepsNewest is true, one ack stays after that.
	isCollecting, keepsNewest bool
	// settled is closed when JetStream has applied the acks of the latest sendConfirmed, or is overdue. It may be nil.
	settled <-chan struct{}
	// awaited is the message that startRemoval has last returned.
	awaited      AckedMessage
	awaitedUntil time.Time

	emptiedAt  time.Time // when isEmptyingDue last returned true
	ackedBytes int       // since emptiedAt

	// The latest acks were for the consecutive messages from runStart to runEnd.
	runStart AckedMessage
	runEnd   uint64
}

// extendRun records any ack of the queue.
func (h *heldAcks) extendRun(d *Delivery) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if d.Sequence != h.runEnd+1 || h.runStart.StoredAt < d.subscription.stream.recreatedAtNanos.Load() {
		h.runStart = AckedMessage{d.Sequence, d.storedAt}
	}
	h.runEnd = d.Sequence
}

// wasAckHeld reports whether the last ack that the stream has held was for the message of d.
func (st *Stream) wasAckHeld(d *Delivery) bool {
	st.heldAcks.mu.Lock()
	defer st.heldAcks.mu.Unlock()
	return st.heldAcks.newest == AckedMessage{d.Sequence, d.storedAt}
}

// holdAck reports whether the stream holds the ack of d. If not, it has sent all earlier acks.
func (st *Stream) holdAck(d *Delivery) (isHeld bool) {
	h := &st.heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	isBusy := false
	if h.isCluster || d.wasLast {
		now := time.Now()
		isBusy = h.isCluster && now.Sub(h.ackedAt) < maxCollectTime
		h.ackedAt = now
	}
	if !isBusy {
		h.send(st.client)
	}
	h.ackedBytes += d.Size + estimatedOverheadBytes
	h.keepsNewest = d.wasLast && st.isCurrent(d) && !h.isEmptyingDue()
	if !isBusy && !h.keepsNewest || !st.MayHoldAcks(len(h.subjects)+1, h.bodyBytes+d.Size, st.areOldestAcked(d)) {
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
	h.newest = AckedMessage{d.Sequence, d.storedAt}
	h.maxSeq = max(h.maxSeq, d.Sequence)
	return true
}

// areOldestAcked returns a function that reports whether all messages up to d are known to be acked. Its caller holds
// st.heldAcks.mu.
func (st *Stream) areOldestAcked(d *Delivery) func() bool {
	seq := d.Sequence
	return func() bool {
		h := &st.heldAcks
		return h.runEnd == seq && st.client.cfg.Broker.FirstSequence(st.Name) >= h.runStart.Sequence
	}
}

// maxHold returns how long the queue may wait for its turn to become empty.
func (st *Stream) maxHold() time.Duration {
	switch {
	case st.heldAcks.isCluster:
		return maxClusterAckHold
	case st.client.cfg.Broker.HasAckLog():
		return maxLoggedAckHold
	}
	return maxAckHold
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
	timeLeft := st.maxHold() - time.Since(h.ackedAt)
	switch {
	case len(h.subjects) == 0:
	case h.isCollecting && h.keepsNewest:
		newest := h.takeNewest()
		h.send(st.client)
		h.subjects = append(h.subjects, newest)
		st.startAckTimer(maxAckHold - maxCollectTime)
	case h.keepsNewest && timeLeft > 0 && !st.client.takeEmptyingTurn():
		st.startAckTimer(min(maxAckHold, timeLeft))
	default:
		h.flush(st.client)
	}
}

// takeEmptyingTurn reports whether another queue may become empty now.
func (c *Client) takeEmptyingTurn() bool {
	last := c.emptiedAt.Load()
	isDue := last == nil || time.Since(*last) >= emptyingTurnInterval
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
		return st.IsKnownToExist() && d.storedAt >= st.recreatedAtNanos.Load()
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
