package queue

import (
	"cmp"
	"time"
)

// None is the value of a numeric field of Overrides that removes the limit.
const None = -1

// Overrides are the values that an operator has set for one queue through the admin API. Each takes precedence over the
// configuration and over the creator's argument. A zero field is not set. The JSON form is part of the storage format.
type Overrides struct {
	MessageTTL     time.Duration `json:"message_ttl_ns,omitempty"`
	MaxLength      int64         `json:"max_length,omitempty"`
	MaxLengthBytes int64         `json:"max_length_bytes,omitempty"`
	Overflow       string        `json:"overflow,omitempty"`
	// Expires also replaces Arguments.AutoDelete.
	Expires time.Duration `json:"expires_ns,omitempty"`
	// MaxBytes replaces Settings.MaxBytes.
	MaxBytes int64 `json:"max_bytes,omitempty"`
	// IsPaused stops the deliveries to STOMP clients, and keeps the queue from expiring.
	IsPaused bool `json:"paused,omitempty"`
}

// HasOverrides reports whether an operator has set a value for the queue.
func (a Arguments) HasOverrides() bool { return a.Overrides != Overrides{} }

// withOverrides returns a with the values of a.Overrides in effect.
func (a Arguments) withOverrides() Arguments {
	o := a.Overrides
	a.MessageTTL, a.Overflow = override(a.MessageTTL, o.MessageTTL), cmp.Or(o.Overflow, a.Overflow)
	a.MaxLength, a.MaxLengthBytes = override(a.MaxLength, o.MaxLength), override(a.MaxLengthBytes, o.MaxLengthBytes)
	a.Expires, a.AutoDelete = override(a.Expires, o.Expires), a.AutoDelete && o.Expires == 0
	return a
}

// override returns the value in effect, which is 0 for no limit.
func override[T ~int64](inherited, own T) T { return max(cmp.Or(own, inherited), 0) }
