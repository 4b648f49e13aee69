package sessionqueue

import (
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// The redelivery delays of a queue are stored in one marker, which expires with the longest of them. The next
// subscriber reads it, so the delays outlast a restart and a move to another node.

func (n *Node) retryMarkerSubject(q *queue) string {
	return n.stream.DedupMarkerSubject(stream.RetryMarkerPrefix + nameOf(q.subject))
}

func (p *position) addRetry(seq uint64, retryAt time.Time) {
	if p.retryAtBySeq == nil {
		p.retryAtBySeq = make(map[uint64]time.Time)
	}
	if retryAt.After(p.retryAtBySeq[seq]) {
		p.retryAtBySeq[seq] = retryAt
	}
}

// takeUnsavedRetries returns the content of the queue's marker, or nil if no delay has begun since the last call. The
// caller holds Node.mu.
func (p *position) takeUnsavedRetries() map[uint64]time.Time {
	if !p.hasUnsavedRetries {
		return nil
	}
	p.hasUnsavedRetries = false
	now := time.Now()
	maps.DeleteFunc(p.retryAtBySeq, func(_ uint64, retryAt time.Time) bool { return !retryAt.After(now) })
	return maps.Clone(p.retryAtBySeq)
}

// saveRetries replaces the queue's marker if a delay has begun. After a failure, the delays apply only on this node.
func (n *Node) saveRetries(q *queue) {
	n.mu.Lock()
	retryAtBySeq := q.takeUnsavedRetries()
	n.mu.Unlock()
	if len(retryAtBySeq) == 0 {
		return
	}
	var maxDelay time.Duration
	for _, retryAt := range retryAtBySeq {
		maxDelay = max(maxDelay, time.Until(retryAt))
	}
	marker := nats.NewMsg(n.retryMarkerSubject(q))
	marker.Data, _ = json.Marshal(retryAtBySeq) // The map can always be encoded.
	var ack *jetstream.PubAck
	err := n.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		ack, err = n.cfg.Broker.JS.PublishMsg(ctx, marker, jetstream.WithMsgTTL(maxDelay.Round(time.Second)+2*time.Second))
		return err
	})
	if err == nil {
		_, err = n.purge(marker.Subject, ack.Sequence)
	}
	if err != nil {
		n.cfg.Logger.Debug("failed to save the redelivery delays of a session queue", "subject", q.subject, "err", err)
	}
}

// loadRetries reads the queue's marker, if it has one.
func (n *Node) loadRetries(q *queue) error {
	marker, err := n.getFromLeader(map[string]any{"last_by_subj": n.retryMarkerSubject(q)})
	if err != nil || marker.seq == 0 {
		return err
	}
	var retryAtBySeq map[uint64]time.Time
	_ = json.Unmarshal(marker.Data, &retryAtBySeq) // An unreadable marker must not block the queue.
	n.mu.Lock()
	defer n.mu.Unlock()
	for seq, retryAt := range retryAtBySeq {
		q.addRetry(seq, retryAt)
	}
	return nil
}
