package queue

import (
	"context"
	"time"
)

// Progress is JetStream's view of how a queue is consumed, by STOMP clients and native clients alike.
type Progress struct {
	// LastAckAt is the time of the latest ack, or zero.
	LastAckAt time.Time
	// SkippedCount grows by one for each sequence that has left the head of the queue without being delivered, and
	// falls by one for each redelivery.
	SkippedCount int64
}

// Progress returns the progress of a listed queue that is not a bound queue.
func (m *Monitor) Progress(ctx context.Context, q *State) (p Progress, _ error) {
	c, err := m.cfg.Broker.JS.Consumer(ctx, q.Stream, q.Consumer)
	if err != nil {
		return p, err
	}
	info := c.CachedInfo()
	if info.AckFloor.Last != nil {
		p.LastAckAt = *info.AckFloor.Last
	}
	p.SkippedCount = max(int64(q.listedState.FirstSeq)-1, int64(info.Delivered.Stream)) - int64(info.Delivered.Consumer)
	return p, nil
}
