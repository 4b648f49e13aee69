package headers

import (
	"strconv"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// Required returns a header that the frame must have. An empty one is as good as missing.
func Required(f *frame.Frame, name string) ([]byte, error) {
	v, ok := f.Lookup(name)
	if !ok || len(v) == 0 {
		return nil, clienterr.Newf("%s needs a header %s", f.Command, name)
	}
	return v, nil
}

// Milliseconds reads a header that is a duration; ok is false where it is absent.
func Milliseconds(f *frame.Frame, name string, least, most time.Duration) (d time.Duration, ok bool, err error) {
	v, present := f.Lookup(name)
	if !present {
		return 0, false, nil
	}
	n, perr := strconv.ParseInt(string(v), 10, 64)
	if perr != nil || n < least.Milliseconds() || n > most.Milliseconds() {
		return 0, false, clienterr.Newf("header %s must be a number of milliseconds from %d to %d, not %q",
			name, least.Milliseconds(), most.Milliseconds(), clienterr.Sanitize(v))
	}
	return time.Duration(n) * time.Millisecond, true, nil
}

// Bool reads a header that is true or false; absent is false.
func Bool(f *frame.Frame, name string) (bool, error) {
	v, ok := f.Lookup(name)
	if !ok || string(v) == "false" {
		return false, nil
	}
	if string(v) == "true" {
		return true, nil
	}
	return false, clienterr.Newf("header %s must be true or false, not %q", name, clienterr.Sanitize(v))
}

// ReplyTo is the reply-to header of a frame; nil without.
func ReplyTo(f *frame.Frame) *frame.Header {
	for i := range f.Headers {
		if string(f.Headers[i].Name) == "reply-to" {
			return &f.Headers[i]
		}
	}
	return nil
}

// Destination is the destination among the headers of a SEND.
func Destination(headers []frame.Header) []byte {
	for _, h := range headers {
		if string(h.Name) == "destination" {
			return h.Value
		}
	}
	return nil
}
