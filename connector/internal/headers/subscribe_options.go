package headers

import (
	"bytes"
	"math"
	"strconv"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// maxGroupNameLength limits the value of x-group, in bytes.
const maxGroupNameLength = 64

// publicGroupName returns the value of x-group, or "" if the header is absent.
func publicGroupName(f *frame.Frame) (string, error) {
	v, ok := f.Lookup("x-group")
	if !ok {
		return "", nil
	}
	if len(v) == 0 || len(v) > maxGroupNameLength {
		return "", clienterr.Newf("header x-group must be 1 to %d characters long", maxGroupNameLength)
	}
	for _, b := range v {
		if b <= ' ' || b >= 0x7f || b == '*' || b == '>' {
			return "", clienterr.Newf("header x-group must be printable ASCII and must not contain a space, * or >")
		}
	}
	return string(v), nil
}

// AckMode returns the value of the ack header: "auto", which is the default, "client" or "client-individual".
func AckMode(f *frame.Frame) (string, error) {
	ack, ok := f.Lookup("ack")
	if !ok {
		return "auto", nil
	}
	for _, mode := range [...]string{"auto", "client", "client-individual"} {
		if string(ack) == mode {
			return mode, nil
		}
	}
	return "", clienterr.Newf("header ack must be auto, client or client-individual, not %q", clienterr.Sanitize(ack))
}

// QueuePrefetch is like Prefetch, but also takes Artemis's consumer-window-size:0 to mean a limit of 1.
func QueuePrefetch(f *frame.Frame) (n int, present bool, err error) {
	n, present, err = Prefetch(f)
	if window, _ := f.Lookup("consumer-window-size"); !present && string(window) == "0" {
		return 1, true, nil
	}
	return n, present, err
}

// Prefetch returns the prefetch limit given by prefetch-count or one of its aliases. present is false if f has none of
// these headers.
func Prefetch(f *frame.Frame) (n int, present bool, err error) {
	v, name, ok := lookup(f, "prefetch-count")
	if !ok {
		return 0, false, nil
	}
	limit, err := strconv.ParseUint(numberText(v), 10, 31)
	if err != nil {
		return 0, true, clienterr.Newf("header %s must be a number, not %q", name, clienterr.Sanitize(v))
	}
	return int(limit), true, nil
}

// UncommittedAcksFreePrefetch reports whether an ACK in a transaction makes room under the prefetch limit at once, as
// on ActiveMQ, rather than at COMMIT, as on RabbitMQ. That is the case if the SUBSCRIBE f has ActiveMQ's header.
func UncommittedAcksFreePrefetch(f *frame.Frame) bool {
	_, ok := f.Lookup("activemq.prefetchSize")
	return ok
}

// ParseDispatchOptions sets IsExclusive, MaxPriority and ConsumerPriority in opts from the SUBSCRIBE f of a queue's
// consumer. It returns an error if a value is invalid.
func ParseDispatchOptions(f *frame.Frame, opts *message.DeliveryOptions) (err error) {
	if opts.IsExclusive, err = Bool(f, "activemq.exclusive"); err != nil {
		return err
	}
	if opts.MaxPriority, err = maxPriority(f); err != nil {
		return err
	}
	opts.ConsumerPriority, err = consumerPriority(f)
	return err
}

// consumerPriority returns the value of x-priority or its alias, or 0 if the header is absent or empty.
func consumerPriority(f *frame.Frame) (int, error) {
	v, name, _ := lookup(f, "x-priority")
	if len(bytes.Trim(v, " ")) == 0 {
		return 0, nil
	}
	n, err := strconv.ParseInt(numberText(v), 10, 32)
	if err != nil {
		return 0, clienterr.Newf("header %s must be a number from %d to %d, not %q", name, math.MinInt32, math.MaxInt32, clienterr.Sanitize(v))
	}
	return int(n), nil
}
