package queue

import (
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// CheckBoundArguments calls check with the arguments that correspond to the limits of a bound stream, and returns its
// result. The first call for a binding waits for NATS.
func (m *Manager) CheckBoundArguments(route router.Route, check func(inEffect Arguments) error) error {
	return m.cfg.Streams.CheckBoundConfig(route, func(cfg *jetstream.StreamConfig) error {
		inEffect := Arguments{MessageTTL: cfg.MaxAge}
		if cfg.Discard == jetstream.DiscardOld {
			inEffect.MaxLength = max(cfg.MaxMsgs, 0)
			inEffect.MaxLengthBytes = max(cfg.MaxBytes, 0)
		}
		if !cfg.DiscardNewPerSubject && stream.IsLower(cfg.MaxMsgsPerSubject, inEffect.MaxLength) {
			inEffect.MaxLength = cfg.MaxMsgsPerSubject
		}
		return check(inEffect)
	})
}
