package queue

import (
	"cmp"

	"github.com/nats-io/nats.go/jetstream"
)

// applyMaxLength makes JetStream enforce MaxLength if the queue drops overflow.
//
// If the queue rejects overflow, only natstomp enforces MaxLength (see length.go), because JetStream deletes
// the oldest messages of a stream that is above its limit. That happens when the limit is lowered, and when a crash
// brings back acked messages (see TestDeletedMessageReturns in test/natsserver).
func (a Arguments) applyMaxLength(cfg *jetstream.StreamConfig) {
	cfg.MaxMsgsPerSubject, cfg.DiscardNewPerSubject = cmp.Or(a.MaxLength, -1), false
	if a.rejectsOverflow() {
		cfg.MaxMsgsPerSubject = -1
	}
}
