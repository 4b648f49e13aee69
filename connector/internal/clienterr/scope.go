package clienterr

import (
	"errors"

	"github.com/natstomp/natstomp/bridge/stream"
)

// ErrPartialEffect is joined with the error of a frame that failed after it had partly taken effect.
var ErrPartialEffect = errors.New("the frame had a partial effect")

// ConcernsOneFrame reports whether err only means that a well-formed frame is invalid or not allowed. The connection
// can then stay open (see close_on_error). The result is false for size, authentication, storage and internal errors.
// It is also false for an error without a text, because the client then gets no ERROR frame.
func ConcernsOneFrame(err error) bool {
	switch e := From(err); Reason(e) {
	case "request", "destination", "denied", "queue_limit":
		return e.Text != "" && !errors.Is(err, stream.ErrNoStorage) && !errors.Is(err, stream.ErrHeadersTooLarge) &&
			!errors.Is(err, ErrPartialEffect)
	}
	return false
}
