package headers

import (
	"bytes"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// Required returns the value of a mandatory header. It returns an error if the header is absent or empty.
func Required(f *frame.Frame, name string) ([]byte, error) {
	v, ok := f.Lookup(name)
	if !ok || len(v) == 0 {
		return nil, clienterr.Newf("%s requires the %s header", f.Command, name)
	}
	return v, nil
}

// Milliseconds parses a header that holds a duration in milliseconds, which must lie between minValue and maxValue
// inclusive. ok is false if the header is absent or invalid.
func Milliseconds(f *frame.Frame, name string, minValue, maxValue time.Duration) (d time.Duration, ok bool, err error) {
	v, name, present := lookup(f, name)
	if !present {
		return 0, false, nil
	}
	n, parseErr := strconv.ParseInt(numberText(v), 10, 64)
	if parseErr != nil || n < minValue.Milliseconds() || n > maxValue.Milliseconds() {
		return 0, false, clienterr.Newf("header %s must be a number of milliseconds from %d to %d, not %q",
			name, minValue.Milliseconds(), maxValue.Milliseconds(), clienterr.Sanitize(v))
	}
	return time.Duration(n) * time.Millisecond, true, nil
}

// numberText returns the value of a numeric header without the spaces and the plus sign that RabbitMQ ignores.
func numberText(v []byte) string { return string(bytes.TrimPrefix(bytes.Trim(v, " "), []byte("+"))) }

// Bool parses a header whose value must be "true" or "false", in any case. An absent header counts as false.
func Bool(f *frame.Frame, name string) (bool, error) {
	v, name, ok := lookup(f, name)
	if !ok || bytes.EqualFold(v, []byte("false")) {
		return false, nil
	}
	if bytes.EqualFold(v, []byte("true")) {
		return true, nil
	}
	return false, clienterr.Newf("header %s must be true or false, not %q", name, clienterr.Sanitize(v))
}

// ReplyTo returns a pointer to the first reply-to header in f.Headers, or nil if there is none.
func ReplyTo(f *frame.Frame) *frame.Header {
	for i := range f.Headers {
		if string(f.Headers[i].Name) == "reply-to" {
			return &f.Headers[i]
		}
	}
	return nil
}

// Destination returns the value of the first destination header, or nil if there is none.
func Destination(headers []frame.Header) []byte {
	for _, h := range headers {
		if string(h.Name) == "destination" {
			return h.Value
		}
	}
	return nil
}
