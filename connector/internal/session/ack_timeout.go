package session

import (
	"cmp"
	"time"
)

// ackProgress records how far a client has come with the messages of a subscription or a queueList. Conn.mu guards it.
//
// An ack restarts the ack timeout of the later messages, which may still be waiting in the client's prefetch buffer. It
// does not restart that of earlier ones, because the client has skipped them. To keep acks cheap, the restarts are
// collected until the next check of the timeouts.
type ackProgress struct {
	lastAckAt   time.Time // when the client last sent an ACK or NACK, or an ack:auto message was written
	reachedNum  uint64    // the highest message number that the client has acked, nacked or reported as in progress
	restartFrom uint64    // the lowest message number whose timeout is to be restarted, or 0
	largeBytes  int       // the size of the unacked large messages; see memlimit.Guard.CountLarge
	newestNum   uint64    // the number of the newest message that needs an ack
}

// record notes that the client has reached message n, and restarts the timeouts from message restartFrom on.
func (p *ackProgress) record(n, restartFrom uint64) {
	p.lastAckAt, p.reachedNum = time.Now(), max(p.reachedNum, n)
	p.restartFrom = min(cmp.Or(p.restartFrom, restartFrom), restartFrom)
}

// recordUncommitted is like record, for an ACK or NACK in an open transaction.
func (p *ackProgress) recordUncommitted(ack ackRequest) {
	restartFrom := ack.msgNum
	if ack.isCumulative() {
		restartFrom = 1 // The earlier messages wait for the COMMIT too.
	}
	p.record(ack.msgNum, restartFrom)
}

// progress returns the ackProgress of the subscription, or of its queueList. The caller holds conn.mu.
func (s *consumerSubscription) progress() *ackProgress {
	if s.entry != nil {
		return &s.entry.list.prefetch.progress
	}
	return &s.ownProgress
}

// isBusy reports whether the client has acked any message within the ack timeout.
func (s *consumerSubscription) isBusy() bool {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return time.Since(*s.lastAckTime()) < s.ackWait
}

// applyTimeoutRestarts restarts the ack timeouts that the ackProgress has collected. The caller holds conn.mu.
func (s *consumerSubscription) applyTimeoutRestarts() {
	progress := s.progress()
	if progress.restartFrom == 0 {
		return
	}
	apply := func(pendingAcks map[uint64]pendingAck) {
		for n, p := range pendingAcks {
			if n >= progress.restartFrom || p.uncommittedAckCount > 0 {
				p.restartedAt = progress.lastAckAt
				pendingAcks[n] = p
			}
		}
	}
	if s.entry == nil {
		apply(s.pendingAcks)
	} else {
		for _, e := range s.entry.list.prefetch.entries {
			apply(e.sub.pendingAcks)
		}
	}
	progress.restartFrom = 0
}

// countUncommitted adds delta to the uncommittedAckCount of the message that a names. The caller holds conn.mu.
func (a ackRequest) countUncommitted(delta int) {
	if a.sub == nil || a.sub.consumer == nil {
		return
	}
	if p, ok := a.sub.consumer.pendingAcks[a.msgNum]; ok {
		p.uncommittedAckCount += delta
		a.sub.consumer.pendingAcks[a.msgNum] = p
	}
}
