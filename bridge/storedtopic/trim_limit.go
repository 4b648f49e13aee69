package storedtopic

import (
	"math"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// reserveBytes is how much larger the stream is than its limit. The reserve must hold what publishers send while
	// room is being made. That amount depends on the publish rate and not on the limit, so the reserve has a fixed
	// size.
	reserveBytes = 256 << 20
	// maxSlackBytes bounds how far below its limit a stream is trimmed.
	maxSlackBytes = 64 << 20
)

// configureForTrimming prepares a stream's configuration for a [trimmer]. It selects limits retention, and makes a full
// stream reject new messages instead of deleting old ones. If cfg would delete old ones, cfg.MaxBytes must be the
// stream's limit, and configureForTrimming adds the reserve to it.
func configureForTrimming(cfg *jetstream.StreamConfig) {
	if cfg.Discard != jetstream.DiscardNew && cfg.MaxBytes > 0 {
		cfg.MaxBytes = min(cfg.MaxBytes, math.MaxInt64-reserveBytes) + reserveBytes
	}
	cfg.Retention, cfg.Discard = jetstream.LimitsPolicy, jetstream.DiscardNew
}

// sizeLimits holds the sizes, in bytes, at which a trimmer acts.
type sizeLimits struct {
	target   int64 // trimming reduces the stream to this size
	limit    int64 // a larger stream is trimmed
	throttle int64 // publishers to a larger stream are slowed down
	capacity int64 // JetStream rejects messages beyond this size
}

// limitsOf returns the limits of a stream, or zero if it has none. They come from the stream and not from this node's
// settings, so that all nodes agree on them.
func limitsOf(cfg *jetstream.StreamConfig) sizeLimits {
	if cfg.MaxBytes <= 0 || cfg.Discard != jetstream.DiscardNew {
		return sizeLimits{}
	}
	limit := cfg.MaxBytes - reserveBytes
	if limit <= 0 {
		limit = cfg.MaxBytes / 2 // An operator has made the stream smaller than the reserve.
	}
	return sizeLimits{
		target: limit - min(limit/10, maxSlackBytes), limit: limit, throttle: limit + (cfg.MaxBytes-limit)/4, capacity: cfg.MaxBytes,
	}
}

// slack returns how far below its limit the stream is trimmed.
func (l sizeLimits) slack() int64 { return l.limit - l.target }
