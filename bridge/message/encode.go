package message

import (
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
)

// Metadata holds the values of the headers that the broker adds to the MESSAGE frame of a stored message.
type Metadata struct {
	Redelivered   bool
	DeliveryCount uint64 // 0 if deliveries are not counted
	Sequence      uint64 // stream sequence
	Timestamp     int64  // time of storage, in milliseconds since the Unix epoch
	DueAtMillis   int64  // when a delayed message becomes deliverable, in Unix milliseconds; 0 omits x-due
}

// ExpiresAtMillis returns the expiry time of a stored message, in milliseconds since the Unix epoch, or 0 if the
// message has no TTL. It uses the sender's expires header if there is one. That header is more precise than the
// JetStream TTL, which is rounded up to whole seconds.
func (meta *Metadata) ExpiresAtMillis(h nats.Header) int64 {
	ttlEndMillis := meta.TTLEndMillis(h)
	if values := h[ExpiresHeader]; ttlEndMillis > 0 && len(values) > 0 {
		if expiresAtMillis, err := strconv.ParseInt(values[0], 10, 64); err == nil && expiresAtMillis > 0 {
			return expiresAtMillis
		}
	}
	return ttlEndMillis
}

// TTLEndMillis returns the time at which the JetStream TTL of a stored message runs out, in milliseconds since the Unix
// epoch. It returns 0 if the message has no TTL.
func (meta *Metadata) TTLEndMillis(h nats.Header) int64 {
	ttl := h[nats.MsgTTLHdr]
	if len(ttl) == 0 {
		return 0
	}
	ttlSeconds, err := strconv.ParseInt(ttl[0], 10, 32)
	if err != nil {
		d, err := time.ParseDuration(ttl[0])
		if err != nil {
			return 0 // The TTL is not a duration. For example, it may be "never".
		}
		ttlSeconds = int64(d / time.Second)
	}
	return meta.Timestamp + 1000*ttlSeconds
}

// MinSharedBodySize is the minimum body size, in bytes, at which subscribers share one encoded copy of a message.
// Smaller messages are copied for each subscriber.
const MinSharedBodySize = 16 << 10

// AppendFrameTail appends the part of a MESSAGE frame that is the same for every subscriber: the destination header,
// the message's own headers, content-length, the empty line, the body and the frame terminator. meta is nil for a
// message that does not come from a stream.
func AppendFrameTail(dst []byte, v frame.Version, destination string, m *nats.Msg, meta *Metadata) []byte {
	dst = frame.AppendHeader(dst, v, "destination", destination)
	if len(m.Header) > 0 {
		dst = appendHeaders(dst, v, m.Header, overriddenHeaders{timestamp: meta != nil, expires: meta != nil && meta.ExpiresAtMillis(m.Header) > 0, due: meta != nil && meta.DueAtMillis > 0})
		if len(m.Header[PossibleDuplicateHeader]) > 0 && (meta == nil || !meta.Redelivered) {
			dst = append(dst, "redelivered:true\n"...)
		}
	}
	if meta != nil {
		dst = appendDeadLetterHeaders(meta.appendHeaders(dst), v, m.Header)
		if expiresAtMillis := meta.ExpiresAtMillis(m.Header); expiresAtMillis > 0 {
			dst = append(append(dst, ExpiresHeader...), ':')
			dst = append(strconv.AppendInt(dst, expiresAtMillis, 10), '\n')
		}
	}
	return AppendBody(dst, m.Data)
}

// AppendBody appends the content-length header, the empty line, the body and the frame terminator.
func AppendBody(dst, body []byte) []byte {
	dst = append(dst, "content-length:"...)
	dst = strconv.AppendUint(dst, uint64(len(body)), 10)
	dst = append(dst, "\n\n"...)
	dst = append(dst, body...)
	return append(dst, 0, '\n')
}

// AppendBrowseEnd appends the headers and the empty body of the MESSAGE frame that follows the last message of a browse
// or a bounded replay. The frame has the header browser:end.
func AppendBrowseEnd(dst []byte, v frame.Version, destination string) []byte {
	return AppendBody(append(frame.AppendHeader(dst, v, "destination", destination), "browser:end\n"...), nil)
}

func (meta *Metadata) appendHeaders(dst []byte) []byte {
	if meta.Redelivered {
		dst = append(dst, "redelivered:true\n"...)
	}
	if meta.DeliveryCount > 0 {
		dst = append(dst, "x-delivery-count:"...)
		dst = append(strconv.AppendUint(dst, meta.DeliveryCount, 10), '\n')
	}
	dst = append(dst, "x-seq:"...)
	dst = strconv.AppendUint(dst, meta.Sequence, 10)
	dst = append(dst, "\ntimestamp:"...)
	dst = strconv.AppendInt(dst, max(meta.Timestamp, 0), 10)
	if meta.DueAtMillis > 0 {
		dst = append(append(append(dst, '\n'), stompDueHeader...), ':')
		dst = strconv.AppendInt(dst, meta.DueAtMillis, 10)
	}
	return append(dst, '\n')
}

// AppendHeaders appends the headers of a NATS message that are visible to STOMP clients, sorted by name. It omits
// headers that version v cannot represent. If a native publisher repeated a header, the first value is used.
func AppendHeaders(dst []byte, v frame.Version, h nats.Header) []byte {
	return appendHeaders(dst, v, h, overriddenHeaders{})
}

func appendHeaders(dst []byte, v frame.Version, h nats.Header, overridden overriddenHeaders) []byte {
	var nameBuf [16]string
	names := nameBuf[:0]
	for name := range h {
		if !isBrokerHeader(name) && !isReservedHeader(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		if values := h[name]; len(values) > 0 {
			dst = appendUserHeader(dst, v, name, values[0], overridden)
		}
	}
	if formEncodedValues := h[formEncodedHeadersKey]; len(formEncodedValues) > 0 {
		dst = appendFormEncodedHeaders(dst, v, h, formEncodedValues[0], overridden)
	}
	return dst
}

// appendFormEncodedHeaders appends the STOMP headers that are form-encoded in the NATS header Stomp-Headers. If h
// contains a header of the same name, the header in h takes precedence.
func appendFormEncodedHeaders(dst []byte, v frame.Version, h nats.Header, formEncoded string, overridden overriddenHeaders) []byte {
	values, _ := url.ParseQuery(formEncoded) // Malformed pairs are skipped and the others are used.
	names := make([]string, 0, len(values))
	for name := range values {
		if _, hasNATSHeader := h[name]; isBrokerHeader(name) || hasNATSHeader && !isReservedHeader(name) {
			continue
		}
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		dst = appendUserHeader(dst, v, name, values[name][0], overridden)
	}
	return dst
}

// overriddenHeaders lists the optional headers that the broker sets on this message. The publisher's values for them
// are dropped.
type overriddenHeaders struct{ timestamp, expires, due bool }

// appendUserHeader appends one of the publisher's headers, unless the broker overrides it or version v cannot represent
// it.
func appendUserHeader(dst []byte, v frame.Version, name, value string, overridden overriddenHeaders) []byte {
	if overridden.timestamp && name == "timestamp" || overridden.expires && name == ExpiresHeader || overridden.due && name == stompDueHeader || !frame.Representable(v, name, value) {
		return dst
	}
	return frame.AppendHeader(dst, v, name, value)
}

// appendDeadLetterHeaders appends x-dead-letter-reason and x-dead-letter-from if the message is a dead letter.
func appendDeadLetterHeaders(dst []byte, v frame.Version, h nats.Header) []byte {
	reason := h[deadLetterReasonHeader]
	if len(reason) == 0 {
		return dst
	}
	dst = frame.AppendHeader(dst, v, "x-dead-letter-reason", reason[0])
	return frame.AppendHeader(dst, v, "x-dead-letter-from", h.Get(deadLetterFromHeader))
}
