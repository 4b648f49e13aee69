package clienterr

import (
	"errors"

	"github.com/natstomp/natstomp/bridge/stream"
)

// ErrPartialEffect is joined with the error of a frame that has already had a part of its effect.
var ErrPartialEffect = errors.New("the frame had a partial effect")

// ConcernsOneFrame reports whether err only means that a well-formed frame is invalid or not allowed, so that the
// connection can stay open (see close_on_error). It is false for errors of size, authentication and storage, for
// internal errors, and for an error without a text, for which the client gets no ERROR frame.
func ConcernsOneFrame(err error) bool {
	switch e := From(err); Reason(e) {
	case "request", "destination", "denied", "queue_limit":
		return e.Text != "" && !errors.Is(err, stream.ErrNoStorage) && !errors.Is(err, stream.ErrHeadersTooLarge) &&
			!errors.Is(err, ErrPartialEffect)
	}
	return false
}
