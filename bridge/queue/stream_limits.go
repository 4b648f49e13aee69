package queue

import (
	"cmp"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// minSpareBytes is the room that must remain free if a queue's size limit is lowered while the queue receives messages.
// It is more than the nodes can store between the check and the update.
const minSpareBytes = 256 << 20

// canSetMaxBytes reports whether a stream keeps all its messages if its size limit becomes maxBytes. canGrow is true if
// clients may store messages in the meantime.
//
// When a limit is lowered, older NATS servers, which an external cluster may include, delete the messages that exceed
// it. The stream must therefore be so far from the limit that it cannot pass the limit before the update.
func canSetMaxBytes(info *jetstream.StreamInfo, maxBytes int64, canGrow bool) bool {
	spareBytes := maxBytes - int64(info.State.Bytes)
	isIdle := info.TimeStamp.Sub(info.State.LastTime) >= time.Second
	return !isLower(maxBytes, info.Config.MaxBytes) || spareBytes >= minSpareBytes || spareBytes >= 0 && !canGrow ||
		isIdle && info.State.Bytes <= uint64(maxBytes)/2
}

// applyMaxLength makes JetStream enforce MaxLength if the queue drops overflow.
//
// If the queue rejects overflow, only natstomp enforces MaxLength (see length.go), because JetStream deletes
// the oldest messages of a stream that is above its limit. That happens when the limit is lowered, and when a crash
// brings back acked messages.
func (a Arguments) applyMaxLength(cfg *jetstream.StreamConfig) {
	cfg.MaxMsgsPerSubject, cfg.DiscardNewPerSubject = cmp.Or(a.MaxLength, -1), false
	if a.rejectsOverflow() {
		cfg.MaxMsgsPerSubject = -1
	}
}

// isLower reports whether limit is stricter than other. A value below 1 means no limit.
func isLower(limit, other int64) bool { return limit > 0 && (other <= 0 || limit < other) }
