package headers

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/router/exchange"
)

// HasQueueArguments reports whether f has a header that QueueArguments or DeadLetterPath reads. It does not allocate.
func HasQueueArguments(f *frame.Frame) bool {
	return slices.ContainsFunc(f.Headers, func(h frame.Header) bool { return compat.IsQueueArgument(h.Name) })
}

// QueueArguments parses the arguments of a SEND or SUBSCRIBE to an ordinary queue, except for the dead-letter queue. It
// returns an error if a value is invalid, or if f asks to dead-letter overflowing messages.
func QueueArguments(f *frame.Frame, warn WarnFunc) (a queue.Arguments, err error) {
	var errs [6]error
	var ttlMillis, expiresMillis int64
	const maxMillis = math.MaxInt64 / int64(time.Millisecond)
	if ttlMillis, errs[0] = argumentNumber(f, "x-message-ttl", 0, maxMillis); ttlMillis >= 0 {
		// With a TTL of 0, RabbitMQ delivers a message only to a waiting consumer. The shortest TTL comes closest.
		a.MessageTTL = time.Duration(max(ttlMillis, 1)) * time.Millisecond
	}
	expiresMillis, errs[1] = argumentNumber(f, "x-expires", 1, maxMillis)
	a.MaxLength, errs[2] = argumentNumber(f, "x-max-length", 0, math.MaxInt64)
	a.MaxLengthBytes, errs[3] = argumentNumber(f, "x-max-length-bytes", 0, math.MaxInt64)
	a.AutoDelete, errs[4] = Bool(f, "auto-delete")
	a.MaxPriority, errs[5] = maxPriority(f)
	if err := cmp.Or(errs[:]...); err != nil {
		return a, err
	}
	a.Expires, a.MaxLength, a.MaxLengthBytes = time.Duration(max(expiresMillis, 0))*time.Millisecond, max(a.MaxLength, 0), max(a.MaxLengthBytes, 0)
	switch overflow := argumentValue(f, "x-overflow"); string(overflow) {
	case "":
	case queue.DropHead:
		a.Overflow = queue.DropHead
	case queue.RejectPublish:
		a.Overflow = queue.RejectPublish
	default:
		return a, clienterr.Newf("header x-overflow must be drop-head or reject-publish, not %q", clienterr.Sanitize(overflow))
	}
	if bytes.EqualFold(argumentValue(f, "durable"), []byte("false")) {
		warn(compat.TransientQueue, []byte("durable"))
	}
	if _, hasTarget := f.Lookup("x-dead-letter-exchange"); hasTarget && a.DropsOverflow() {
		return a, refuse(f, compat.DiscardedDeadLetters, "x-dead-letter-exchange")
	}
	return a, nil
}

// RefuseExpiryWithoutTarget is called for a frame whose dead-letter target is not permitted. a holds its other
// arguments. It returns an error if f makes messages expire, because the client expects them to be moved, not deleted.
func RefuseExpiryWithoutTarget(f *frame.Frame, a queue.Arguments) error {
	if a.MessageTTL == 0 && !hasMessageExpiry(f) {
		return nil
	}
	return clienterr.Newf("header x-dead-letter-exchange on %s is not permitted; %s", f.Command, compat.ExpiryTargetNotPermitted.PlainText())
}

// DeadLetterPath returns the path that f requests for the dead letters of a queue or a durable subscription: first the
// exchange, if f names one, and then the dead-letter queue. The result is empty if f has no dead-letter headers.
func DeadLetterPath(f *frame.Frame, source *router.Route, r *router.Router, exchanges exchange.Set) ([]exchange.Target, error) {
	_, hasExchange := f.Lookup("x-dead-letter-exchange")
	name, key := string(argumentValue(f, "x-dead-letter-exchange")), string(argumentValue(f, "x-dead-letter-routing-key"))
	switch {
	case !hasExchange && key == "":
		return nil, nil
	case !hasExchange:
		return nil, clienterr.Newf("header x-dead-letter-routing-key requires x-dead-letter-exchange, which may be empty")
	case source.IsDeadLetterQueue() && !r.CanDeadLetter(source.Channel):
		return nil, clienterr.Newf("header x-dead-letter-exchange cannot be used with a dead-letter queue whose name is this long")
	}
	isQueue := source.Pattern == router.Queues
	if key == "" && isQueue {
		key = router.LocalName(source.Channel) // By default a dead letter keeps its routing key, which is the name of its queue.
	}
	first := exchange.Target{Destination: "/queue/" + key}
	if name != "" {
		first.Destination = "/exchange/" + name + "/" + key
	}
	var err error
	first.Route, err = r.ForHost(source.Host()).Parse(first.Destination, router.Send)
	path := []exchange.Target{first}
	if next, ok := exchanges.OnlyTarget(first.Route); ok {
		path = append(path, next)
	}
	last := path[len(path)-1].Route
	if _, isVirtualTopic := r.VirtualTopic(last); err != nil || isVirtualTopic ||
		last.Pattern != router.Queues || last.Binding != nil || isQueue && last.Channel == source.Channel {
		return nil, refuse(f, compat.InvalidDeadLetterTarget, "x-dead-letter-exchange")
	}
	return path, nil
}

// argumentValue returns the value of a header without surrounding spaces, which RabbitMQ ignores too.
func argumentValue(f *frame.Frame, name string) []byte {
	v, _ := f.Lookup(name)
	return bytes.Trim(v, " ")
}

// argumentNumber parses a number from minValue to maxValue. It returns -1 if the header is absent or empty.
func argumentNumber(f *frame.Frame, name string, minValue, maxValue int64) (int64, error) {
	v := argumentValue(f, name)
	if len(v) == 0 {
		return -1, nil
	}
	n, err := strconv.ParseInt(numberText(v), 10, 64)
	if err != nil || n < minValue || n > maxValue {
		return -1, clienterr.Newf("header %s must be a number from %d to %d, not %q", name, minValue, maxValue, clienterr.Sanitize(v))
	}
	return n, nil
}

// maxPriority returns the value of x-max-priority, or 0 if the header is absent or empty.
func maxPriority(f *frame.Frame) (int, error) {
	n, err := argumentNumber(f, "x-max-priority", 0, math.MaxUint8)
	return int(max(n, 0)), err
}

// hasMessageExpiry reports whether f is a SEND whose message expires.
func hasMessageExpiry(f *frame.Frame) bool {
	if f.Command != frame.Send {
		return false
	}
	options, err := SendOptions(f, "", "")
	return err == nil && (options.Expires > 0 || options.TTL > 0 || options.HasZeroTTL)
}
