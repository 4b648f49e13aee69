package message

import (
	"cmp"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// The NATS headers of a dead letter. STOMP clients cannot set them.
const (
	deadLetterFromHeader   = "Nats-Stomp-Dead-From" // the destination that the message was last moved from
	deadLetterReasonHeader = "Nats-Stomp-Dead-Reason"
	// deadLetterFirstHeader is the destination that the message was first moved from. It is set only if the message
	// was dead-lettered more than once.
	deadLetterFirstHeader = "Nats-Stomp-Dead-First"
)

// DeadLetterHeaders returns the headers for the dead-letter copy of a message: the publisher's headers, the reason and
// the original destination. The copy does not expire.
func DeadLetterHeaders(h nats.Header, reason, sourceDestination string) nats.Header {
	headers := userHeaders(h)
	delete(headers, ExpiresHeader)
	headers[deadLetterFromHeader], headers[deadLetterReasonHeader] = []string{sourceDestination}, []string{reason}
	if first := firstSource(h); first != "" {
		headers[deadLetterFirstHeader] = []string{first}
	}
	return headers
}

// RedriveHeaders returns the headers for moving a dead letter back to the queue that it was last moved from. If the
// message first came from another destination, it remains a dead letter of that destination.
func RedriveHeaders(h nats.Header) nats.Header {
	headers := userHeaders(h)
	if first := firstSource(h); first != DeadLetterSource(h) {
		headers[deadLetterFromHeader], headers[deadLetterReasonHeader] = []string{first}, []string{h.Get(deadLetterReasonHeader)}
	}
	return headers
}

// MoveHeaders returns the headers with which an operator moves a message to another queue. A dead letter stays marked
// as a dead letter, so that it still names its original destination. A possible duplicate remains flagged.
func MoveHeaders(h nats.Header) nats.Header {
	headers := userHeaders(h)
	for _, name := range [...]string{deadLetterFromHeader, deadLetterReasonHeader, deadLetterFirstHeader, PossibleDuplicateHeader} {
		if values := h[name]; len(values) > 0 {
			headers[name] = values
		}
	}
	return headers
}

// DeadLetterSource returns the destination that a dead letter was last moved from, or "" for any other message.
func DeadLetterSource(h nats.Header) string { return h.Get(deadLetterFromHeader) }

func firstSource(h nats.Header) string {
	return cmp.Or(h.Get(deadLetterFirstHeader), DeadLetterSource(h))
}

// foreignDeadLetterHeaders are the STOMP headers that ActiveMQ and RabbitMQ add to a dead letter. On a dead letter they
// replace the sender's headers of the same names. On other messages they are ordinary headers.
var foreignDeadLetterHeaders = [...]string{"original-destination", "dlqDeliveryFailureCause", "x-first-death-queue", "x-first-death-reason"}

// appendDeadLetterHeaders appends the STOMP headers that say where a dead letter came from, and why.
func appendDeadLetterHeaders(dst []byte, v frame.Version, h nats.Header) []byte {
	reason := h.Get(deadLetterReasonHeader)
	dst = frame.AppendHeader(dst, v, "x-dead-letter-reason", reason)
	dst = frame.AppendHeader(dst, v, "x-dead-letter-from", DeadLetterSource(h))
	origin, rabbitReason := router.ParseOrigin(firstSource(h)), "delivery_limit"
	if reason == "requeue" {
		rabbitReason = "rejected"
	}
	for i, value := range [len(foreignDeadLetterHeaders)]string{origin.Prefix() + origin.Channel, reason, origin.Channel, rabbitReason} {
		dst = frame.AppendHeader(dst, v, foreignDeadLetterHeaders[i], value)
	}
	return dst
}
