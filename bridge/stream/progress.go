package stream

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// progressState tracks whether a subscription's progress reports have reached JetStream in time. While they have,
// JetStream cannot have redelivered a message that the client holds. It is safe for concurrent use.
type progressState struct {
	mu sync.Mutex
	// reportedAt is when the last confirmed reports were sent, and generation is the broker.Conn.ReconnectGeneration of
	// that time.
	reportedAt time.Time
	generation uint64
	// doubtfulUntil is when the messages that arrive are trusted again after reports were late or lost.
	doubtfulUntil time.Time
}

// isLate reports whether the next confirmation is overdue. The caller holds p.mu.
func (p *progressState) isLate(ackWait time.Duration, generation uint64) bool {
	// The other half of the ack wait is the time that a COMMIT has to send its acks.
	return time.Since(p.reportedAt) > ackWait/2 || generation != p.generation
}

// reportProgress sends a progress report for each delivery. It returns an error if NATS is unavailable.
func (s *Subscription) reportProgress(held []Delivery) error {
	conn := s.client.cfg.Broker.ControlConn
	sentAt, generation := time.Now(), conn.ReconnectGeneration()
	if len(held) == 0 {
		s.recordProgress(sentAt, generation, true)
		return nil
	}
	for _, d := range held[1:] {
		if err := conn.Publish(d.Reply, progressPayload); err != nil {
			s.recordProgress(sentAt, generation, false)
			return err
		}
	}
	// JetStream processes a consumer's acks in order, so the response to the last report confirms all of them.
	conn.RequestAsync(&nats.Msg{Subject: held[0].Reply, Data: progressPayload}, func(m *nats.Msg, err error) {
		s.recordProgress(sentAt, generation, err == nil && !message.IsNoResponders(m))
	})
	return nil
}

func (s *Subscription) recordProgress(sentAt time.Time, generation uint64, isConfirmed bool) {
	p := &s.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	if !isConfirmed || p.isLate(s.consumer.ackWait, generation) {
		// A message that arrives shortly after a pause of this process may have waited in a buffer all that time.
		p.doubtfulUntil = time.Now().Add(s.consumer.ackWait / 2)
	}
	if isConfirmed && sentAt.After(p.reportedAt) {
		p.reportedAt, p.generation = sentAt, generation
	}
}

// IsAckOverdue reports whether JetStream may have redelivered a message that the receiver has held since deliveredAt,
// because a progress report was late or lost. It does not block.
func (s *Subscription) IsAckOverdue(deliveredAt time.Time) bool {
	generation, p := s.client.cfg.Broker.ControlConn.ReconnectGeneration(), &s.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isLate(s.consumer.ackWait, generation) || deliveredAt.Before(p.doubtfulUntil)
}
