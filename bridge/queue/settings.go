package queue

import (
	"cmp"
	"time"
)

// Settings are the values that the configuration has for one queue.
type Settings struct {
	// MaxBytes is the maximum size of the queue in bytes. 0 means no limit.
	MaxBytes int64
	// MaxAge is how long the queue retains a message. It takes precedence over the Arguments.MessageTTL of a client. 0
	// means forever.
	MaxAge time.Duration
	// MaxLength, MaxLengthBytes and Overflow take precedence over the Arguments of the same names, unless
	// they are zero.
	MaxLength, MaxLengthBytes int64
	Overflow                  string
	// HasNoMaxAge and HasNoMaxLength are true if the configuration turns the age limit or a length limit off for this
	// queue. The corresponding Arguments of a client are then ignored.
	HasNoMaxAge, HasNoMaxLength bool
	// IsExclusive makes all consumers exclusive. IsPrioritized keeps the queue dispatched, so that consumer priorities
	// apply without a switch. MaxPriority, if not 0, takes precedence over the value that clients request.
	IsExclusive, IsPrioritized bool
	MaxPriority                int
	// IdleExpiry is the idle time after which the queue is deleted with its messages. 0 means never.
	IdleExpiry time.Duration
	// HasOwnExpiry is true if IdleExpiry was set for this queue in particular. It then replaces a client's expiry,
	// even if it is 0. Otherwise the shorter of the two applies.
	HasOwnExpiry bool
	// AutoDeleteDelay is like IdleExpiry, but applies only once the queue has had a subscription.
	AutoDeleteDelay time.Duration
	// DeadLetterQueue is the channel of the queue that receives this queue's dead letters. If it is empty,
	// queues.dead_letter_queue applies.
	DeadLetterQueue string
	// IsDeclared is true for a queue that is declared in the configuration. It ignores the arguments of clients.
	IsDeclared bool
	// IsTarget is true if a dead_letter_queue setting names the queue.
	IsTarget bool
}

// isPermanent reports whether the queue is never deleted automatically, and does not count towards limits.queues.
func (s Settings) isPermanent() bool { return s.IsDeclared || s.IsTarget }

// Arguments returns the arguments in effect for a queue that has these settings and the given stored arguments. The
// overrides take precedence over the settings, and the settings over the creator's arguments. A declared queue ignores
// the arguments of clients.
func (s Settings) Arguments(stored Arguments) Arguments {
	configured := Arguments{
		MessageTTL: s.MaxAge, MaxLength: s.MaxLength, MaxLengthBytes: s.MaxLengthBytes, Overflow: s.Overflow,
		AutoDelete: s.AutoDeleteDelay > 0, DeadLetterQueue: s.DeadLetterQueue, MaxPriority: s.MaxPriority,
	}
	if s.IdleExpiry > 0 && (s.HasOwnExpiry || stored.Expires == 0 || stored.Expires > s.IdleExpiry) {
		stored.Expires = s.IdleExpiry
	}
	if s.HasOwnExpiry {
		configured.Expires = s.IdleExpiry
		stored.Expires = 0
		stored.AutoDelete = false
	}
	if s.HasNoMaxAge {
		stored.MessageTTL = 0
	}
	if s.HasNoMaxLength {
		stored.MaxLength, stored.MaxLengthBytes, stored.Overflow = 0, 0, ""
	}
	if s.IsDeclared {
		stored = Arguments{Overrides: stored.Overrides, Revision: stored.Revision}
	}
	inEffect := stored.overriddenBy(configured).withOverrides()
	if s.isPermanent() {
		inEffect.Expires, inEffect.AutoDelete = 0, false
	}
	if inEffect.DeadLetterQueue != "" && inEffect.hasLengthLimit() {
		// Dropped messages would not reach the target, so dropping must be chosen explicitly.
		inEffect.Overflow = cmp.Or(inEffect.Overflow, RejectPublish)
	}
	if s.StreamMaxAge(stored) > 0 && (inEffect.MessageTTL == 0 || inEffect.MessageTTL > s.MaxAge) {
		inEffect.MessageTTL = s.MaxAge // JetStream applies MaxAge to all messages, so an override can only be shorter.
	}
	return inEffect
}

// ownTarget returns the Arguments.DeadLetterQueue in effect for a queue with the given stored arguments.
func (s Settings) ownTarget(stored Arguments) string {
	if s.IsDeclared {
		return s.DeadLetterQueue
	}
	return cmp.Or(s.DeadLetterQueue, stored.DeadLetterQueue)
}

// StreamMaxAge returns the age at which JetStream deletes the messages of the queue, or 0 for never. In a queue with a
// target of its own, MaxAge works like Arguments.MessageTTL instead, so that expired messages can be moved.
func (s Settings) StreamMaxAge(stored Arguments) time.Duration {
	if s.ownTarget(stored) != "" {
		return 0
	}
	return s.MaxAge
}

// StreamMaxBytes returns the size limit of the queue's stream, or 0 for no limit.
func (s Settings) StreamMaxBytes(o Overrides) int64 { return override(s.MaxBytes, o.MaxBytes) }

// expiry returns the idle time after which the queue is deleted, or 0 for never. requested is the time that a client
// asked for, or 0. If both the settings and a client set an expiry, the shorter one applies, unless HasOwnExpiry is
// set.
func (s Settings) expiry(requested time.Duration, o Overrides) time.Duration {
	switch {
	case s.isPermanent(), o.IsPaused:
		return 0
	case s.HasOwnExpiry && s.AutoDeleteDelay == 0, requested == 0 || s.IdleExpiry > 0 && s.IdleExpiry < requested:
		requested = s.IdleExpiry
	}
	return override(requested, o.Expires)
}
