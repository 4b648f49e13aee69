package queueargs

import (
	"cmp"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// minSpareBytes is the room that must remain free if a queue's size limit is lowered while the queue receives messages.
// It is more than the nodes can store between the check and the update.
const minSpareBytes = 256 << 20

// CanSetMaxBytes reports whether a stream keeps all its messages if its size limit becomes maxBytes. canGrow is true if
// clients may store messages in the meantime.
func CanSetMaxBytes(info *jetstream.StreamInfo, maxBytes int64, canGrow bool) bool {
	spareBytes := maxBytes - int64(info.State.Bytes)
	return !IsLower(maxBytes, info.Config.MaxBytes) || spareBytes >= minSpareBytes || spareBytes >= 0 && !canGrow ||
		CanLowerLimit(info, info.State.Bytes, maxBytes)
}

// ApplyMaxLength makes JetStream enforce MaxLength in a stream whose discard policy is DiscardNew. existing is the
// current state of the stream, or nil if cfg is for a new one.
//
// A queue that rejects overflow must not lose messages. It therefore keeps its higher limit in JetStream if lowering
// the limit is not safe (see CanLowerLimit). natstomp's own check then enforces MaxLength (see package queuelength).
func (a Arguments) ApplyMaxLength(cfg *jetstream.StreamConfig, existing *jetstream.StreamInfo) {
	limit := cmp.Or(a.MaxLength, -1)
	if existing != nil && a.RejectsOverflow() && IsLower(limit, existing.Config.MaxMsgsPerSubject) &&
		!CanLowerLimit(existing, existing.State.Msgs, limit) {
		limit = existing.Config.MaxMsgsPerSubject
	}
	cfg.MaxMsgsPerSubject, cfg.DiscardNewPerSubject = limit, limit > 0 && a.RejectsOverflow()
}

// IsLower reports whether limit is stricter than other. A value below 1 means no limit.
func IsLower(limit, other int64) bool { return limit > 0 && (other <= 0 || limit < other) }

// CanLowerLimit reports whether it is safe to lower a limit of a stream, given the stream's current usage.
//
// When a limit is lowered, JetStream deletes the oldest messages that exceed it, whatever the discard policy. The
// stream must therefore be far enough from the limit, and idle, so that it cannot pass the limit before the update.
func CanLowerLimit(info *jetstream.StreamInfo, used uint64, limit int64) bool {
	return used <= uint64(limit)/2 && info.TimeStamp.Sub(info.State.LastTime) >= time.Second
}
