package message

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// The NATS headers of a dead letter. STOMP clients cannot set them.
const (
	deadLetterFromHeader   = "Nats-Stomp-Dead-From" // the destination that the message was last moved from
	deadLetterReasonHeader = "Nats-Stomp-Dead-Reason"
	// deadLetterFirstHeader and deadLetterFirstReasonHeader say where the message was first moved from, and why. They
	// are set only if the message was dead-lettered more than once.
	deadLetterFirstHeader       = "Nats-Stomp-Dead-First"
	deadLetterFirstReasonHeader = "Nats-Stomp-Dead-First-Reason"
	// originalExpiresHeader is the expires header that the message had when it was first moved, if any.
	originalExpiresHeader = "Nats-Stomp-Dead-Expires"
	// expiryCountHeader counts how often the message has been moved because it expired, since a client last failed it.
	expiryCountHeader = "Nats-Stomp-Dead-Expiries"
	// deadLetterSubscriptionHeader is set if the message was first moved from a durable subscription. It holds the
	// stream, the consumer and the message's subject, separated by spaces.
	deadLetterSubscriptionHeader = "Nats-Stomp-Dead-Subscription"
)

// recipientHeader is the NATS header of a dead letter that has returned to its topic. It names the consumer of the only
// subscription that may deliver the message. STOMP clients cannot set it.
const recipientHeader = "Nats-Stomp-Subscription"

// firstSequenceHeader is the NATS header of a copy that stands for an earlier message of its stream. It holds the
// sequence that clients see. STOMP clients cannot set it.
const firstSequenceHeader = "Nats-Stomp-First-Seq"

const (
	// RejectedReason is the reason of a dead letter that a client has nacked with requeue:false.
	RejectedReason = "rejected"
	// ExpiredReason is the reason of a dead letter that has expired in its queue.
	ExpiredReason = "expired"
	// ReturnedReason is the reason of a dead letter that has returned from clients too often, or cannot be requeued.
	ReturnedReason = "returned"
	// StoreFullReason is the reason of a dead letter that has kept the store of durable subscriptions full.
	StoreFullReason = "store_full"
	// maxConsecutiveExpiries is how often in a row an expired message may move to the target of its queue.
	maxConsecutiveExpiries = 16
)

// IsCircling reports whether the result of DeadLetterHeaders belongs to a message that has expired too often in a row.
// It would move forever between queues that have a TTL and are each other's targets.
func IsCircling(h nats.Header) bool { return intHeader(h, expiryCountHeader) > maxConsecutiveExpiries }

// DeadLetterHeaders returns the headers for the dead-letter copy of a message: the publisher's headers, the reason and
// the original destination. The copy does not expire.
func DeadLetterHeaders(h nats.Header, reason, sourceDestination string) nats.Header {
	headers := userHeaders(h)
	delete(headers, ExpiresHeader)
	headers[deadLetterFromHeader], headers[deadLetterReasonHeader] = []string{sourceDestination}, []string{reason}
	if first := firstSource(h); first != "" {
		headers[deadLetterFirstHeader], headers[deadLetterFirstReasonHeader] = []string{first}, []string{firstReason(h)}
		copyHeaders(headers, h, originalExpiresHeader, deadLetterSubscriptionHeader)
	} else if expiresAtMillis := intHeader(h, ExpiresHeader); expiresAtMillis > 0 {
		headers[originalExpiresHeader] = []string{strconv.FormatInt(expiresAtMillis, 10)}
	}
	if reason == ExpiredReason {
		delete(headers, "expiration") // A consumer that forwards the message would make it expire again.
		headers[expiryCountHeader] = []string{strconv.FormatInt(intHeader(h, expiryCountHeader)+1, 10)}
		copyHeaders(headers, h, PossibleDuplicateHeader) // No client may have seen the flag yet.
	}
	return headers
}

// RedriveHeaders returns the headers for moving a dead letter back to the queue that it was last moved from. If the
// message first came from another destination, it remains a dead letter of that destination.
func RedriveHeaders(h nats.Header) nats.Header {
	headers := userHeaders(h)
	if first := firstSource(h); first != DeadLetterSource(h) {
		headers[deadLetterFromHeader], headers[deadLetterReasonHeader] = []string{first}, []string{firstReason(h)}
		copyHeaders(headers, h, originalExpiresHeader, deadLetterSubscriptionHeader)
	}
	return headers
}

// SetDeadLetterSubscription records in a result of DeadLetterHeaders that the message was stored on subject, and comes
// from the durable subscription that has delivered it with info. Earlier moves, which only a native publisher can
// claim, are forgotten.
func SetDeadLetterSubscription(h nats.Header, info *DeliveryInfo, subject string) {
	delete(h, deadLetterFirstHeader)
	delete(h, deadLetterFirstReasonHeader)
	h[deadLetterSubscriptionHeader] = []string{info.Stream + " " + info.Consumer + " " + subject}
}

// DeadLetterSubscription returns what SetDeadLetterSubscription has recorded. ok is false unless the message was last
// moved from a durable subscription.
func DeadLetterSubscription(h nats.Header) (stream, consumer, subject string, ok bool) {
	fields := strings.Split(h.Get(deadLetterSubscriptionHeader), " ")
	if len(fields) != 3 || h.Get(deadLetterFirstHeader) != "" {
		return "", "", "", false
	}
	return fields[0], fields[1], fields[2], true
}

// RecipientHeaders returns the headers for sending a dead letter to its topic again, so that only the subscription with
// the given consumer delivers it.
func RecipientHeaders(h nats.Header, consumer string) nats.Header {
	headers := userHeaders(h)
	headers[recipientHeader], headers[RepublishedHeader] = []string{consumer}, []string{"1"}
	if firstReason(h) == StoreFullReason { // A client may have held the message, and processed it after the move.
		headers[PossibleDuplicateHeader] = []string{"true"}
	}
	return headers
}

// RedeliveryHeaders is like RecipientHeaders for a copy of the message with the sequence seq. Clients see the copy as a
// redelivery, with the same x-seq.
func RedeliveryHeaders(h nats.Header, consumer string, seq uint64) nats.Header {
	headers := RecipientHeaders(h, consumer)
	headers[firstSequenceHeader] = []string{strconv.FormatUint(shownSequence(h, seq), 10)}
	return headers
}

// shownSequence returns the x-seq of the message that is stored with the headers h and the sequence seq.
func shownSequence(h nats.Header, seq uint64) uint64 {
	if first := intHeader(h, firstSequenceHeader); first > 0 {
		return uint64(first)
	}
	return seq
}

// IsForOtherConsumer reports whether a reader of a stream must skip a message because of RecipientHeaders. consumer is
// empty unless the reader is a durable subscription.
func IsForOtherConsumer(h nats.Header, consumer string) bool {
	values := h[recipientHeader]
	return len(values) > 0 && values[0] != consumer
}

// MoveHeaders returns the headers with which an operator moves a message to another queue. A dead letter stays marked
// as a dead letter, so that it still names its original destination. A possible duplicate remains flagged.
func MoveHeaders(h nats.Header) nats.Header {
	headers := userHeaders(h)
	copyHeaders(headers, h, deadLetterFromHeader, deadLetterReasonHeader, deadLetterFirstHeader, deadLetterFirstReasonHeader,
		originalExpiresHeader, deadLetterSubscriptionHeader, PossibleDuplicateHeader)
	return headers
}

// copyHeaders copies those of the named headers that src has.
func copyHeaders(dst, src nats.Header, names ...string) {
	for _, name := range names {
		if values := src[name]; len(values) > 0 {
			dst[name] = values
		}
	}
}

// DeadLetterSource returns the destination that a dead letter was last moved from, or "" for any other message.
func DeadLetterSource(h nats.Header) string { return h.Get(deadLetterFromHeader) }

// IsHidden reports whether a message with the headers h is one of the given dead letters.
func IsHidden(h nats.Header, hidden router.HiddenDeadLetters) bool {
	return hidden != "" && hidden.Hides(firstSource(h))
}

func firstSource(h nats.Header) string {
	return cmp.Or(h.Get(deadLetterFirstHeader), DeadLetterSource(h))
}

func firstReason(h nats.Header) string {
	return cmp.Or(storedReason(h, deadLetterFirstReasonHeader), storedReason(h, deadLetterReasonHeader))
}

// storedReason returns the reason in a header. Stored dead letters have two spellings of RejectedReason.
func storedReason(h nats.Header, name string) string {
	if reason := h.Get(name); reason != "requeue" {
		return reason
	}
	return RejectedReason
}

// foreignDeadLetterHeaders are the STOMP headers that ActiveMQ and RabbitMQ add to a dead letter. On a dead letter they
// replace the sender's headers of the same names. On other messages they are ordinary headers.
var foreignDeadLetterHeaders = [...]string{
	"original-destination", "dlqDeliveryFailureCause", "originalExpiration", "x-first-death-queue", "x-first-death-reason",
}

// appendDeadLetterHeaders appends the STOMP headers that say where a dead letter came from, and why.
func appendDeadLetterHeaders(dst []byte, opts *DeliveryOptions, h nats.Header) []byte {
	v, reason, last, origin := opts.Version, storedReason(h, deadLetterReasonHeader), DeadLetterSource(h), router.ParseOrigin(firstSource(h))
	if !opts.ShowHost {
		last, origin.Channel = router.ParseOrigin(last).Host().Trim(last), router.LocalName(origin.Channel)
	}
	dst = frame.AppendHeader(dst, v, "x-dead-letter-reason", reason)
	dst = frame.AppendHeader(dst, v, "x-dead-letter-from", last)
	rabbitReason := "delivery_limit"
	if first := firstReason(h); first == RejectedReason || first == ExpiredReason {
		rabbitReason = first
	}
	expires := cmp.Or(h.Get(originalExpiresHeader), "0")
	original := senderSpelling(h, origin.Prefix()+origin.Channel)
	for i, value := range [len(foreignDeadLetterHeaders)]string{original, reason, expires, original[len(origin.Prefix()):], rabbitReason} {
		dst = frame.AppendHeader(dst, v, foreignDeadLetterHeaders[i], value)
	}
	return dst
}
