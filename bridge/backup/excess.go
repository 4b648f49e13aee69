package backup

import (
	"time"

	"github.com/nats-io/nats-server/v2/server/archive"

	"github.com/natstomp/natstomp/bridge/stream"
)

// excess counts the messages of a saved stream that this server's settings would delete after a restore.
type excess struct {
	limits stream.DeletingLimits
	// savedMaxAge is the stream's own age limit. A restore is expected to drop the messages that exceed it.
	savedMaxAge time.Duration

	expiredCount    int
	lengthBySubject map[string]int64
	bodySizes       []int64 // of the newest messages that fit within limits.MaxBodyBytes
	bodyBytes       int64   // the sum of bodySizes
	// These count the messages beyond limits.MaxPerSubject and limits.MaxBodyBytes. Both limits drop the oldest ones.
	overLengthCount, overBytesCount int
}

func (r *restoration) newExcess(s *plannedStream) *excess {
	e := &excess{savedMaxAge: s.config.MaxAge, lengthBySubject: make(map[string]int64)}
	switch b := r.cfg.Bridge; s.kind {
	case queueStream:
		e.limits = b.Queues.DeletingLimits(r.queueChannel(&s.config), &s.config)
	case sessionStream:
		e.limits = b.SessionQueues.DeletingLimits()
	default:
		e.limits = b.StoredTopics.DeletingLimits(&s.config)
	}
	if !stream.IsLower(e.limits.MaxPerSubject, s.config.MaxMsgsPerSubject) {
		e.limits.MaxPerSubject = 0
	}
	return e
}

// add must be called for the messages in the order of their sequences.
func (e *excess) add(m *archive.Header) {
	age := max(time.Since(time.Unix(0, m.Timestamp)), 1) // IsLower would take a lower age for unlimited.
	if stream.IsLower(e.savedMaxAge, age) {
		return
	}
	if stream.IsLower(e.limits.MaxAge, age) {
		e.expiredCount++
		return
	}
	if e.limits.MaxPerSubject > 0 {
		e.lengthBySubject[m.Name]++
		if e.lengthBySubject[m.Name] > e.limits.MaxPerSubject {
			e.overLengthCount++
		}
	}
	if e.limits.MaxBodyBytes > 0 {
		e.bodySizes = append(e.bodySizes, m.PayloadSize)
		e.bodyBytes += m.PayloadSize
		for e.bodyBytes > e.limits.MaxBodyBytes {
			e.bodyBytes -= e.bodySizes[0]
			e.bodySizes = e.bodySizes[1:]
			e.overBytesCount++
		}
	}
}

func (e *excess) count() int { return e.expiredCount + max(e.overLengthCount, e.overBytesCount) }
