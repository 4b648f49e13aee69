package stream

import "errors"

// The values of FullError.Limit for the limits of one stream. They are keys of queues.settings.
const (
	MaxBytes       = "max_bytes"
	MaxLength      = "max_length"
	MaxLengthBytes = "max_length_bytes"
)

// FullError is an ErrQueueFull that names the queue and the limit.
type FullError struct {
	// Queue is the queue's channel. For a shared or bound stream, it is "stream" and the name of the stream.
	Queue string
	// Limit is the name of the setting.
	Limit string
}

// Error returns a text such as "queue full: orders.eu has reached max_length".
func (e *FullError) Error() string {
	return ErrQueueFull.Error() + ": " + e.Queue + " has reached " + e.Limit
}

// Unwrap returns ErrQueueFull.
func (e *FullError) Unwrap() error { return ErrQueueFull }

// nameQueue names the queue and its size limit in a FullError in err.
func (w *PublishWindow) nameQueue(err error) {
	if full, ok := errors.AsType[*FullError](err); ok {
		if full.Queue = w.Queue; full.Limit == MaxBytes {
			full.Limit = w.SizeLimit
		}
	}
}
