package storedtopic

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file applies the limits of a held log (see retention.go). It deletes the oldest messages that no durable
// subscription needs. A purge disturbs the subscriptions (see consumerActivity), so it deletes in large steps.

// ageStepCount is how often old messages are deleted within the age limit. For 7 days, that is once an hour.
const ageStepCount = 168

// isLogDue reports whether a periodic round has work to do in a held log.
func (t *trimmer) isLogDue(info *jetstream.StreamInfo) bool {
	isWarningDue := usedPercent(info) >= warningPercent && t.history.roundCount%roundsPerSlowCheck == 0
	return isWarningDue || t.isAgeStepDue(info) || isBelowTarget(freeBytes(info), reserveBytes(info))
}

func (t *trimmer) isAgeStepDue(info *jetstream.StreamInfo) bool {
	age := heldAge(&info.Config)
	return age > 0 && info.TimeStamp.Sub(info.State.FirstTime) > age && time.Since(t.history.ageStepAt) > age/ageStepCount
}

// isBelowTarget reports whether so little room is free that a periodic round makes more.
func isBelowTarget(free, target int64) bool { return free < target/4*3 }

// deleteOld applies the age limit.
func (r *trimRound) deleteOld() error {
	if !r.isAgeStepDue(r.info) {
		return nil
	}
	seq, err := r.lastSeqOlderThan(heldAge(&r.info.Config))
	if err == nil {
		err = r.deleteUpTo(seq)
	}
	if err == nil {
		r.history.ageStepAt = time.Now()
	}
	return err
}

// deleteOldest applies the size limit. It frees the stream's reserve, but at most half of what the subscriptions leave,
// because the other topics would otherwise retain nothing.
func (r *trimRound) deleteOldest() error {
	if freeBytes(r.info) >= reserveBytes(r.info)+r.wantedBytes {
		return nil
	}
	holders, err := r.findHolders()
	if err != nil {
		return err
	}
	reserve := reserveBytes(r.info)
	unheldBytes := r.info.Config.MaxBytes - totalBytes(holders)
	target := max(min(reserve+r.wantedBytes, unheldBytes/2), reserve/10)
	if r.wantedBytes <= unheldBytes {
		target = max(target, r.wantedBytes)
	}
	if !r.isUrgent && !isBelowTarget(freeBytes(r.info), target) {
		return nil
	}
	if err := r.raiseIdleFloors(); err != nil {
		return err
	}
	for start := r.lastSeqBeforeUnneeded(); start < r.lastSeq && freeBytes(r.info) < target; start = r.lastSeqBeforeUnneeded() {
		seq, err := r.seqAfter(start, target-freeBytes(r.info))
		if err == nil {
			err = r.deleteUpTo(seq)
		}
		if err == nil {
			err = r.refreshInfo()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteUpTo deletes the messages up to seq that no subscription needs.
func (r *trimRound) deleteUpTo(seq uint64) error {
	if err := r.raiseIdleFloors(); err != nil {
		return err
	}
	// Usually no subscription is that far behind, and one request deletes everything.
	if _, err := r.purge(">", r.scopeOf(">", seq).floor); err != nil {
		return err
	}
	return r.sweep(waiting, seq)
}

// lastSeqBeforeUnneeded returns a sequence up to which the subscriptions need all stored messages.
func (r *trimRound) lastSeqBeforeUnneeded() uint64 {
	lowest := r.lastSeq
	for subject := range r.state.Subjects {
		emptySeq := r.state.FirstSeq - 1
		for _, filter := range enclosingFilters(subject) {
			emptySeq = max(emptySeq, r.history.emptySeqs[filter])
		}
		if emptySeq < lowest && emptySeq < r.scopeOf(subject, r.lastSeq).floor {
			lowest = emptySeq
		}
	}
	return lowest
}

// seqAfter returns the sequence at which about byteCount bytes of the messages after start end. It is above start. The
// sequences can have large gaps, so it counts the messages.
func (r *trimRound) seqAfter(start uint64, byteCount int64) (uint64, error) {
	all, err := r.probe(backlogPosition{">", start})
	count := byteCount/max(all.firstSize, int64(r.state.Bytes/max(r.state.Msgs, 1)), 1) + 1
	low := min(max(all.firstSeq, start+1)+uint64(count)-1, r.lastSeq)
	high := r.lastSeq
	for seq := low; err == nil && low < high; seq = (low + high) / 2 {
		var later backlogProbe
		later, err = r.probe(backlogPosition{">", seq})
		if all.count-later.count >= count {
			high = seq
		} else {
			low = seq + 1
		}
	}
	return high, err
}
