package queue

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file defines the arguments of a queue: the limits and the dead-letter queue that a client chooses when
// its SEND or SUBSCRIBE creates the queue. They are stored in the metadata of the queue's stream, so they survive
// restarts and all nodes see them. An operator's Overrides are stored with them. Settings.Arguments combines both with
// the configuration.
//
// A queue's stream also holds the markers of transactions, each on a subject of its own (see package transaction). No
// argument may count or remove those markers, so none becomes a limit on the whole stream:
//
//   - MessageTTL is set on each message when it is stored.
//   - MaxLength is JetStream's limit on the messages per subject.
//   - MaxLengthBytes is enforced by natstomp (see length.go).

// The values of Arguments.Overflow.
const (
	DropHead      = "drop-head"      // The oldest messages are dropped. This is the default without a DeadLetterQueue.
	RejectPublish = "reject-publish" // New messages are rejected.
)

// AutoDeleteDelay is how long an auto-delete queue remains after its last consumer has left.
const AutoDeleteDelay = 30 * time.Second

// argumentsMetadataKey is the stream metadata key that holds the queue's encoded Arguments.
const argumentsMetadataKey = "natstomp_arguments"

// Arguments configure one queue. A zero field is not set. The JSON form is part of the storage format.
type Arguments struct {
	// MessageTTL is how long a message stays in the queue after it has become deliverable.
	MessageTTL time.Duration `json:"message_ttl_ns,omitempty"`
	// MaxLength limits the number of messages, and MaxLengthBytes the total size of their bodies. Both include unacked
	// and delayed messages.
	MaxLength      int64 `json:"max_length,omitempty"`
	MaxLengthBytes int64 `json:"max_length_bytes,omitempty"`
	// Overflow is DropHead or RejectPublish. It says what happens at either limit.
	Overflow string `json:"overflow,omitempty"`
	// Expires is how long the queue may be unused before it is deleted with its messages.
	Expires time.Duration `json:"expires_ns,omitempty"`
	// AutoDelete is like an Expires of AutoDeleteDelay, but applies only once the queue has had a consumer.
	AutoDelete bool `json:"auto_delete,omitempty"`
	// DeadLetterQueue is the channel of the queue that receives the dead letters.
	DeadLetterQueue string `json:"dead_letter_queue,omitempty"`
	// MaxPriority is the highest message priority, up to 255. If it is set, higher priorities are delivered first.
	MaxPriority int `json:"max_priority,omitempty"`

	// Overrides come from an operator, never from a client. Revision counts the changes to them.
	Overrides Overrides `json:"overrides,omitzero"`
	Revision  uint64    `json:"revision,omitempty"`
}

// ArgumentsRequest holds the arguments of one frame. They apply only if that frame creates the queue.
type ArgumentsRequest struct {
	Arguments
	// OnQueueFound, if not nil, receives the arguments in effect once the queue exists. It may be called more than
	// once, always on the goroutine of the operation that was given the ArgumentsRequest.
	OnQueueFound func(inEffect Arguments)
	// Check, if not nil, receives the arguments that the queue has, or would have if it were created. If it returns an
	// error, the operation fails with that error.
	Check func(inEffect Arguments) error
}

// Encode returns the stored form of a, which is empty if no argument is set.
func (a Arguments) Encode() string {
	if a == (Arguments{}) {
		return ""
	}
	data, _ := json.Marshal(a) // Numbers and strings can always be encoded.
	return string(data)
}

// DecodeArguments is the inverse of Encode. It returns no arguments for an invalid text.
func DecodeArguments(text string) (a Arguments) {
	if text == "" || json.Unmarshal([]byte(text), &a) != nil {
		return Arguments{}
	}
	return a
}

// ArgumentsOfStream returns the arguments with which a queue was created, and its current overrides.
func ArgumentsOfStream(cfg *jetstream.StreamConfig) Arguments {
	return DecodeArguments(cfg.Metadata[argumentsMetadataKey])
}

// overriddenBy returns a copy of a, overwritten with each field that is set in other. Some fields are replaced
// together, because they determine the same thing: the length limits with Overflow, and Expires with AutoDelete.
func (a Arguments) overriddenBy(other Arguments) Arguments {
	if other.hasLengthLimit() {
		a.MaxLength, a.MaxLengthBytes, a.Overflow = other.MaxLength, other.MaxLengthBytes, ""
	}
	if other.Expires > 0 {
		a.Expires, a.AutoDelete = other.Expires, false
	}
	a.MessageTTL = cmp.Or(other.MessageTTL, a.MessageTTL)
	a.Overflow = cmp.Or(other.Overflow, a.Overflow)
	a.MaxPriority = cmp.Or(other.MaxPriority, a.MaxPriority)
	a.AutoDelete = a.AutoDelete || other.AutoDelete
	a.DeadLetterQueue = cmp.Or(other.DeadLetterQueue, a.DeadLetterQueue)
	return a
}

// hasLengthLimit reports whether MaxLength or MaxLengthBytes is set.
func (a Arguments) hasLengthLimit() bool { return a.MaxLength > 0 || a.MaxLengthBytes > 0 }

// rejectsOverflow reports whether the queue has a length limit at which it rejects new messages.
func (a Arguments) rejectsOverflow() bool { return a.hasLengthLimit() && a.Overflow == RejectPublish }

// DropsOverflow reports whether the queue has a length limit at which it drops its oldest messages.
func (a Arguments) DropsOverflow() bool { return a.hasLengthLimit() && a.Overflow != RejectPublish }

// BySettingName returns the text of each argument that is set, keyed by its name in queues.settings. The result is not
// nil.
func (a Arguments) BySettingName() map[string]string {
	values := make(map[string]string)
	add := func(name string, isSet bool, value any) {
		if isSet {
			values[name] = fmt.Sprint(value)
		}
	}
	add("max_age", a.MessageTTL > 0, a.MessageTTL)
	add("max_length", a.MaxLength > 0, a.MaxLength)
	add("max_length_bytes", a.MaxLengthBytes > 0, a.MaxLengthBytes)
	add("overflow", a.hasLengthLimit(), cmp.Or(a.Overflow, DropHead))
	add("expires", a.Expires > 0, a.Expires)
	add("auto_delete", a.AutoDelete, true)
	add("dead_letter_queue", a.DeadLetterQueue != "", a.DeadLetterQueue)
	add("max_priority", a.MaxPriority > 0, a.MaxPriority)
	return values
}

// DifferingHeaders returns the STOMP header names of the arguments that are set in a and have another value in other.
func (a Arguments) DifferingHeaders(other Arguments) (names []string) {
	add := func(name string, differs bool) {
		if differs {
			names = append(names, name)
		}
	}
	add("x-message-ttl", a.MessageTTL > 0 && a.MessageTTL != other.MessageTTL)
	add("x-max-length", a.MaxLength > 0 && a.MaxLength != other.MaxLength)
	add("x-max-length-bytes", a.MaxLengthBytes > 0 && a.MaxLengthBytes != other.MaxLengthBytes)
	add("x-overflow", a.Overflow != "" && a.Overflow != cmp.Or(other.Overflow, DropHead))
	add("x-expires", a.Expires > 0 && a.Expires != other.Expires)
	add("auto-delete", a.AutoDelete && !other.AutoDelete)
	add("x-dead-letter-exchange", a.DeadLetterQueue != "" && a.DeadLetterQueue != other.DeadLetterQueue)
	add("x-max-priority", a.MaxPriority > 0 && a.MaxPriority != other.MaxPriority)
	return names
}

// HeaderThatKeepsMore returns the STOMP header name of an argument that is set in a, and that would keep messages which
// a queue with the arguments inEffect deletes. It returns "" if there is none. A limit that rejects deletes nothing.
func (a Arguments) HeaderThatKeepsMore(inEffect Arguments) string {
	drops := inEffect.DropsOverflow()
	switch {
	case a.DeadLetterQueue != "" && inEffect.DeadLetterQueue == "" && (inEffect.MessageTTL > 0 || drops):
		return "x-dead-letter-exchange"
	case inEffect.MessageTTL > 0 && a.MessageTTL > inEffect.MessageTTL:
		return "x-message-ttl"
	case drops && a.Overflow == RejectPublish:
		return "x-overflow"
	case drops && inEffect.MaxLength > 0 && a.MaxLength > inEffect.MaxLength:
		return "x-max-length"
	case drops && inEffect.MaxLengthBytes > 0 && a.MaxLengthBytes > inEffect.MaxLengthBytes:
		return "x-max-length-bytes"
	case inEffect.Expires > 0 && a.Expires > inEffect.Expires,
		inEffect.AutoDelete && !a.AutoDelete && a.Expires > AutoDeleteDelay:
		return "x-expires"
	}
	return ""
}
