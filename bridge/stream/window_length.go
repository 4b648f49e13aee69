package stream

import (
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
)

// Length measures messages for the length limits of a queue. It excludes headers and markers.
type Length struct{ Messages, BodyBytes int64 }

func (l Length) covers(other Length) bool {
	return l.Messages >= other.Messages && l.BodyBytes >= other.BodyBytes
}

// LengthLimit asks the server how much more a queue accepts. It may underestimate the room, but returns at least needed
// if the queue has that much room. Unless mustNotDrop is set, a queue that drops its oldest messages has unlimited
// room.
type LengthLimit func(needed Length, mustNotDrop bool) (free Length, err error)

// lengthLimit holds the arguments of SetLengthLimit.
type lengthLimit struct {
	measure         LengthLimit
	rejectsOverflow bool
}

// SetLengthLimit makes AdmitWithoutDrop check every publish against limit. If rejectsOverflow is set, Admit checks the
// limit too. A nil limit ends the checks.
func (w *PublishWindow) SetLengthLimit(limit LengthLimit, rejectsOverflow bool) {
	if limit == nil {
		w.lengthLimit.Store(nil)
	} else {
		w.lengthLimit.Store(&lengthLimit{limit, rejectsOverflow})
	}
}

// takeLength subtracts needed from the room in the queue, or returns ErrQueueFull. It asks the server only when the
// last measured room is used up or may be outdated. The caller must hold w.admission.
func (w *PublishWindow) takeLength(limit *lengthLimit, needed Length) error {
	// If the queue drops overflow, other publishes have used its room without subtracting from w.freeLength.
	if !limit.rejectsOverflow || limit != w.freeLengthOf || time.Since(w.freeLengthAt) >= maxMeasurementAge || !w.freeLength.covers(needed) {
		if !w.Drain(w.timeout) {
			return broker.ErrTimeout
		}
		free, err := limit.measure(needed, !limit.rejectsOverflow)
		if err != nil {
			return err
		}
		w.freeLength, w.freeLengthAt, w.freeLengthOf = free, time.Now(), limit
		if free.Messages < needed.Messages {
			return &FullError{w.Queue, MaxLength}
		} else if free.BodyBytes < needed.BodyBytes {
			return &FullError{w.Queue, MaxLengthBytes}
		}
	}
	w.freeLength.Messages -= needed.Messages
	w.freeLength.BodyBytes -= needed.BodyBytes
	return nil
}

// PublishedBytes returns the total size of the publishes that have ended. It changes whenever this node may have added
// a message to the stream.
func (w *PublishWindow) PublishedBytes() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.releasedBytes
}
