package headers

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// This file prepares a SEND for the setting headers.jms.

const maxJMSPriority = 9

// jmsFields lists the JMS names that ActiveMQ accepts on SEND, with the headers that they set. convert, if not nil,
// returns the header's value, or false if the value is not what wanted describes.
var jmsFields = [...]struct {
	jmsName, name string
	convert       func(value []byte) ([]byte, bool)
	wanted        string
}{
	{"JMSCorrelationID", "correlation-id", nil, ""},
	{"JMSType", "type", nil, ""},
	{"JMSPriority", "priority", checkNumber, "a number"},
	{"JMSExpiration", "expires", checkNumber, "a number"},
	{"JMSTimestamp", "timestamp", checkNumber, "a number"},
	{"JMSDeliveryMode", "persistent", convertDeliveryMode, "PERSISTENT, NON_PERSISTENT or a number"},
	{"JMSReplyTo", "reply-to", convertJMSDestination, "a destination"},
}

// ApplyJMSNames replaces the JMS names among the headers of a SEND with their STOMP names. As on ActiveMQ, the JMS name
// wins if f has both, a priority is limited to 0 to 9, and the header persistent remains only if it is true. An invalid
// value returns a client error.
func ApplyJMSNames(f *frame.Frame) error {
	for i := range jmsFields {
		field := &jmsFields[i]
		value, ok := f.Lookup(field.jmsName)
		if !ok {
			continue
		}
		if field.convert != nil {
			if value, ok = field.convert(value); !ok {
				return clienterr.Newf("header %s must be %s, not %q", field.jmsName, field.wanted, clienterr.Sanitize(f.Get(field.jmsName)))
			}
		}
		Remove(f, field.jmsName)
		Replace(f, field.name, value)
	}
	if value, ok := f.Lookup("persistent"); ok && string(value) != "true" {
		Remove(f, "persistent")
	}
	if value, ok := f.Lookup("priority"); ok {
		if n, err := strconv.Atoi(string(value)); err == nil && (n < 0 || n > maxJMSPriority) {
			Replace(f, "priority", []byte(strconv.Itoa(min(max(n, 0), maxJMSPriority))))
		}
	}
	return nil
}

// Remove removes all headers with the given name from f.
func Remove(f *frame.Frame, name string) {
	f.Headers = slices.DeleteFunc(f.Headers, func(h frame.Header) bool { return string(h.Name) == name })
}

// Replace makes value the only value of the named header of f. It does not copy value.
func Replace(f *frame.Frame, name string, value []byte) {
	Remove(f, name)
	f.Headers = append(f.Headers, frame.Header{Name: []byte(name), Value: value})
}

func checkNumber(value []byte) ([]byte, bool) {
	_, err := strconv.ParseInt(string(value), 10, 64)
	return value, err == nil
}

// convertDeliveryMode returns the value of the header persistent. In JMS, the mode 2 means persistent.
func convertDeliveryMode(value []byte) ([]byte, bool) {
	_, isNumber := checkNumber(value)
	isPersistent := string(value) == "PERSISTENT" || string(value) == "2"
	return strconv.AppendBool(nil, isPersistent), isNumber || isPersistent || string(value) == "NON_PERSISTENT"
}

// convertJMSDestination turns topic://a into /topic/a, and so on. A name without a prefix is a queue.
func convertJMSDestination(value []byte) ([]byte, bool) {
	if len(value) == 0 || value[0] == '/' {
		return value, len(value) > 0
	}
	kind, name, hasKind := bytes.Cut(value, []byte("://"))
	if !hasKind {
		kind, name = []byte("queue"), value
	}
	return slices.Concat([]byte("/"), kind, []byte("/"), name), true
}

// StampJMS gives a SEND the values that stay the same in all copies and deliveries of its message: the message-id, the
// timestamp, and whether it is a text message, which is delivered without content-length.
func StampJMS(f *frame.Frame) {
	f.Headers = append(f.Headers, message.NewIDStamp())
	if _, hasLength := f.Lookup("content-length"); !hasLength && f.Get("amq-msg-type") != "bytes" {
		f.Headers = append(f.Headers, message.TextStamp())
	}
	if _, ok := f.Lookup("timestamp"); !ok {
		f.Headers = append(f.Headers, frame.Header{Name: []byte("timestamp"), Value: strconv.AppendInt(nil, time.Now().UnixMilli(), 10)})
	}
}

// AddCompositeOrigin adds the header original-destination to a SEND to several destinations. ActiveMQ spells all but
// the first of them like queue://a. The destinations are results of Dialect.Spell.
func AddCompositeOrigin(f *frame.Frame, destinations []string) {
	value := []byte(destinations[0])
	for _, destination := range destinations[1:] {
		value = fmt.Appendf(value, ",%s", strings.Replace(destination[1:], "/", "://", 1))
	}
	// If the sender has set the header too, its value comes first and wins.
	f.Headers = append(f.Headers, frame.Header{Name: []byte("original-destination"), Value: value})
}
