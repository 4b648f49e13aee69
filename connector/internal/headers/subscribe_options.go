package headers

import (
	"strconv"
	"unicode/utf8"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// GroupName reads x-group, which becomes a NATS queue group.
func GroupName(f *frame.Frame) (string, error) {
	v, ok := f.Lookup("x-group")
	if !ok {
		return "", nil
	}
	const most = 64
	if len(v) == 0 || len(v) > most {
		return "", clienterr.Newf("header x-group needs 1 to %d characters", most)
	}
	for _, b := range v {
		if b <= ' ' || b >= 0x7f || b == '*' || b == '>' {
			return "", clienterr.Newf("header x-group must be printable ASCII without blank, * and >")
		}
	}
	return string(v), nil
}

// Prefetch reads RabbitMQ's prefetch-count, or ActiveMQ's prefetchSize; asked is false without.
func Prefetch(f *frame.Frame) (n int, asked bool, err error) {
	for _, name := range []string{"prefetch-count", "activemq.prefetchSize"} {
		if v, ok := f.Lookup(name); ok {
			n, err := strconv.ParseUint(string(v), 10, 31)
			if err != nil {
				return 0, true, clienterr.Newf("header %s must be a number, not %q", name, clienterr.Sanitize(v))
			}
			return int(n), true, nil
		}
	}
	return 0, false, nil
}

// maxPriority bounds the priority of a consumer: NATS has so many levels.
const maxPriority = 9

// ConsumerPriority is that of a consumer, in ActiveMQ's header or RabbitMQ's.
func ConsumerPriority(f *frame.Frame, prioritized bool) (int, error) {
	for _, name := range []string{"activemq.priority", "x-priority"} {
		v, ok := f.Lookup(name)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(string(v), 10, 8)
		switch {
		case err != nil || n > maxPriority:
			return 0, clienterr.Newf("header %s must be a number from 0 to %d, not %q", name, maxPriority, clienterr.Sanitize(v))
		case n > 0 && !prioritized:
			return 0, clienterr.Newf("header %s on SUBSCRIBE is not supported; set prioritized for the queue in queues.settings", name)
		}
		return int(n), nil
	}
	return 0, nil
}

// durableNames are the headers that name a durable subscription, on SUBSCRIBE and UNSUBSCRIBE: Artemis's, ActiveMQ's, and
// the spelling that many of ActiveMQ's clients send.
var durableNames = []string{"durable-subscription-name", "activemq.subscriptionName", "activemq.subcriptionName"}

// DurableID is the durable subscription that a frame names, nil if none: by a header of its own, or by durable:true and
// the id as RabbitMQ's clients do.
func DurableID(f *frame.Frame, identity string, maxLength int) (*bridge.DurableID, error) {
	durable, err := Bool(f, "durable")
	if err != nil {
		return nil, err
	}
	header, name := "", []byte(nil)
	for _, h := range durableNames {
		if v, ok := f.Lookup(h); ok {
			header, name = h, v
			break
		}
	}
	if header == "" {
		if !durable {
			return nil, nil
		}
		header = "id"
		if name, _ = f.Lookup(header); len(name) == 0 {
			return nil, clienterr.Newf("header durable on %s needs a header id, which names the durable subscription", f.Command)
		}
	}
	switch {
	case len(name) == 0:
		return nil, clienterr.Newf("header %s is empty, it names the durable subscription", header)
	case maxLength > 0 && len(name) > maxLength:
		return nil, clienterr.Newf("header %s too long, limits.id is %d (got %d)", header, maxLength, len(name))
	case !utf8.Valid(name):
		return nil, clienterr.Newf("header %s is not valid UTF-8, it names the durable subscription", header)
	case !utf8.ValidString(identity): // Only where nothing proves it: auth.CheckName.
		return nil, clienterr.Newf("header client-id or login of CONNECT is not valid UTF-8, the durable subscription is kept under it")
	}
	return &bridge.DurableID{Identity: identity, Name: string(name)}, nil
}
