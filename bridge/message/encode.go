package message

import (
	"bytes"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// timestampHeader is the STOMP header that every MESSAGE has. Unless the sender set it, it holds Metadata.Timestamp.
const timestampHeader = "timestamp"

// subjectHeader is the STOMP header that holds the NATS subject of a message from a bound stream or consumer.
const subjectHeader = "x-subject"

// Metadata holds the values of the headers that the broker adds to a MESSAGE frame. A message that does not come from a
// stream has only a Timestamp.
type Metadata struct {
	Redelivered   bool
	DeliveryCount uint64 // 0 if deliveries are not counted
	Sequence      uint64 // stream sequence, which starts at 1
	Timestamp     int64  // time of storage, or else of arrival at this node, in milliseconds since the Unix epoch
	DueAtMillis   int64  // when a delayed message becomes deliverable, in Unix milliseconds; 0 omits x-due
	randomID      uint64 // see stableID
}

// ArrivedNow returns the Metadata of a message that has just arrived and does not come from a stream.
func ArrivedNow() Metadata { return Metadata{Timestamp: time.Now().UnixMilli()} }

func (meta *Metadata) isStored() bool { return meta.Sequence > 0 }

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
// the message's own headers, those that the broker adds, the empty line, the body and the frame terminator. With
// opts.IsJMS, it starts with the message-id header.
func AppendFrameTail(dst []byte, opts *DeliveryOptions, destination string, m *nats.Msg, meta *Metadata) []byte {
	return AppendBody(AppendHeaders(dst, opts, destination, m, meta), opts, m)
}

// AppendHeaders appends the headers of a frame tail, except for content-length. See [AppendFrameTail]. The caller may
// append more headers that only the broker can set, and must then call [AppendBody]. It lists their names in
// callerHeaders, so that the sender cannot forge them.
func AppendHeaders(dst []byte, opts *DeliveryOptions, destination string, m *nats.Msg, meta *Metadata, callerHeaders ...string) []byte {
	if opts.IsJMS {
		dst = append(append(append(dst, idLinePrefix...), meta.stableID(m)...), '\n')
	}
	start, v, h := len(dst), opts.Version, m.Header
	dst = frame.AppendHeader(dst, v, "destination", opts.shownDestination(h, destination))
	var expiresAtMillis int64
	hasTimestamp, isDeadLetter, virtualTopic := false, false, ""
	if opts.IsJMS && meta.isStored() {
		virtualTopic = virtualTopicOf(destination, m.Subject)
	}
	if len(h) > 0 {
		if meta.isStored() {
			expiresAtMillis, isDeadLetter = meta.ExpiresAtMillis(h), len(h[deadLetterReasonHeader]) > 0
		}
		dst = appendUserHeaders(dst, opts, h, &overriddenHeaders{
			timestamp: opts.ShowStorageTime, expires: expiresAtMillis > 0, due: meta.DueAtMillis > 0, deadLetter: isDeadLetter,
			virtualTopic: virtualTopic != "", subject: opts.showSubject, others: callerHeaders,
		})
		hasTimestamp = hasEncodedHeader(dst[start:], []byte("\n"+timestampHeader+":"))
		if len(h[PossibleDuplicateHeader]) > 0 && !meta.Redelivered {
			dst = append(dst, "redelivered:true\n"...)
		}
	}
	if meta.isStored() {
		dst = meta.appendHeaders(dst, h)
	}
	if isDeadLetter {
		dst = appendDeadLetterHeaders(dst, opts, h)
	} else if virtualTopic != "" {
		dst = frame.AppendHeader(dst, v, "original-destination", senderSpelling(h, "/topic/"+virtualTopic))
	}
	if opts.ShowStreamOffset && meta.isStored() {
		dst = append(strconv.AppendUint(append(dst, "x-stream-offset:"...), shownSequence(h, meta.Sequence), 10), '\n')
	}
	if opts.showSubject && meta.isStored() && frame.Representable(v, subjectHeader, m.Subject) {
		dst = frame.AppendHeader(dst, v, subjectHeader, m.Subject)
	}
	if !hasTimestamp && (meta.isStored() || !opts.IsForGateway) {
		dst = appendIntHeader(dst, timestampHeader, max(meta.Timestamp, 0))
	}
	if expiresAtMillis > 0 {
		dst = appendIntHeader(dst, ExpiresHeader, expiresAtMillis)
	}
	if opts.IsForGateway {
		return dst
	}
	return opts.Defaults.appendMissing(dst, start)
}

func appendIntHeader(dst []byte, name string, value int64) []byte {
	return append(strconv.AppendInt(append(append(dst, name...), ':'), value, 10), '\n')
}

// AppendBody appends the content-length header, the empty line, the body and the frame terminator. With opts.IsJMS, it
// omits content-length for a text message. A hook or a native publisher can give such a message a body with a NUL byte,
// which needs the header.
func AppendBody(dst []byte, opts *DeliveryOptions, m *nats.Msg) []byte {
	if !opts.IsJMS || len(m.Header[textHeader]) == 0 || bytes.IndexByte(m.Data, 0) >= 0 {
		dst = appendIntHeader(dst, "content-length", int64(len(m.Data)))
	}
	dst = append(append(dst, '\n'), m.Data...)
	return append(dst, 0, '\n')
}

// AppendBrowseEnd appends the headers and the empty body of the MESSAGE frame that follows the last message of a browse
// or a bounded replay. The frame has the header browser:end.
func AppendBrowseEnd(dst []byte, opts *DeliveryOptions, destination string) []byte {
	var m nats.Msg
	return AppendBody(append(AppendHeaders(dst, opts, destination, &m, new(ArrivedNow())), "browser:end\n"...), opts, &m)
}

// appendHeaders appends the headers that only stored messages have.
func (meta *Metadata) appendHeaders(dst []byte, h nats.Header) []byte {
	if meta.Redelivered {
		dst = append(dst, "redelivered:true\n"...)
	}
	if meta.DeliveryCount > 0 {
		dst = append(dst, "x-delivery-count:"...)
		dst = append(strconv.AppendUint(dst, meta.DeliveryCount, 10), '\n')
	}
	dst = append(dst, "x-seq:"...)
	dst = append(strconv.AppendUint(dst, shownSequence(h, meta.Sequence), 10), '\n')
	if meta.DueAtMillis > 0 {
		dst = appendIntHeader(dst, stompDueHeader, meta.DueAtMillis)
	}
	return dst
}

// appendUserHeaders appends the headers of a NATS message that are visible to STOMP clients, sorted by name. It omits
// headers that the STOMP version cannot represent.
func appendUserHeaders(dst []byte, opts *DeliveryOptions, h nats.Header, overridden *overriddenHeaders) []byte {
	var nameBuf [16]string
	names, v := nameBuf[:0], opts.Version
	for name := range h {
		if !isBrokerHeader(name) && !isReservedHeader(name) {
			names = append(names, name)
		} else if name == AuthorizedReplyHeader && opts.IsForGateway {
			dst = frame.AppendHeader(dst, v, name, h.Get(name))
		} else if name == userHeader {
			if userName, ok := senderName(h); ok {
				dst = frame.AppendHeader(dst, v, "JMSXUserID", userName)
			}
		}
	}
	slices.Sort(names)
	for _, name := range names {
		for _, value := range h[name][:opts.shownValueCount(h, name)] {
			if opts.UseRabbitMQNames && name == "reply-to" {
				value = router.RabbitMQReplyTo(value)
			}
			dst = appendUserHeader(dst, opts, name, value, overridden)
		}
	}
	if formEncodedValues := h[formEncodedHeadersKey]; len(formEncodedValues) > 0 {
		dst = appendFormEncodedHeaders(dst, opts, h, formEncodedValues[0], overridden)
	}
	return dst
}

// appendFormEncodedHeaders appends the STOMP headers that are form-encoded in the NATS header Stomp-Headers. If h
// contains a header of the same name, the header in h takes precedence.
func appendFormEncodedHeaders(dst []byte, opts *DeliveryOptions, h nats.Header, formEncoded string, overridden *overriddenHeaders) []byte {
	values, _ := url.ParseQuery(formEncoded) // Malformed pairs are skipped and the others are used.
	names := make([]string, 0, len(values))
	for name := range values {
		if _, hasNATSHeader := h[name]; isBrokerHeader(name) || hasNATSHeader && !isReservedHeader(name) {
			continue
		}
		if !opts.IsForGateway || !strings.HasPrefix(name, "Nats-Stomp-") { // Only natstomp may set those in NATS.
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		value := values[name][0]
		if kept, isMarked := strings.CutPrefix(name, keptPrefix); isMarked && isKeepableHeader(kept) {
			name = kept
		}
		dst = appendUserHeader(dst, opts, name, value, overridden)
	}
	return dst
}

// overriddenHeaders lists the optional headers that the broker sets on this message. The publisher's values for them
// are dropped.
type overriddenHeaders struct {
	timestamp, expires, due, deadLetter, virtualTopic, subject bool
	others                                                     []string
}

// appendUserHeader appends one of the publisher's headers, unless the broker overrides it or the STOMP version cannot
// represent it.
func appendUserHeader(dst []byte, opts *DeliveryOptions, name, value string, overridden *overriddenHeaders) []byte {
	if overridden.timestamp && name == timestampHeader || overridden.expires && name == ExpiresHeader || overridden.due && name == stompDueHeader ||
		overridden.deadLetter && slices.Contains(foreignDeadLetterHeaders[:], name) || overridden.subject && name == subjectHeader ||
		overridden.virtualTopic && name == "original-destination" || slices.Contains(overridden.others, name) {
		return dst
	}
	extended := frame.AppendHeader(dst, opts.Version, name, value)
	if len(extended) == len(dst) && opts.Omissions != nil {
		opts.Omissions.RecordOmittedHeader(name)
	}
	return extended
}
