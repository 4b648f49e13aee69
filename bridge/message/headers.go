package message

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
)

const (
	// formEncodedHeadersKey is the NATS header that carries, form-encoded, the STOMP headers that NATS cannot carry
	// unchanged.
	formEncodedHeadersKey = "Stomp-Headers"
	// reservedHeaderPrefix is the prefix of the headers that NATS itself acts on. If a STOMP client sends such a
	// header, it is encoded inside the NATS header Stomp-Headers, so that NATS does not act on it.
	reservedHeaderPrefix = "nats-"
)

// ExpiresHeader is the STOMP header that holds a message's expiry time, in milliseconds since the Unix epoch.
const ExpiresHeader = "expires"

// OriginHeader is the NATS header that identifies the connection that sent a message to a topic. It is set only while
// that connection has a no-local subscription. Clients cannot set it.
const OriginHeader = "Nats-Stomp-Origin"

// RepublishedHeader marks a topic message that is published a second time because the stream may not have stored
// the first copy, or because it is redriven. Non-durable subscribers have already received the first copy, so they skip
// a message with this header.
const RepublishedHeader = "Nats-Stomp-Repeat"

const (
	// DueTimeHeader is the NATS header that holds the earliest delivery time of a delayed message, in milliseconds
	// since the Unix epoch.
	DueTimeHeader = "Nats-Stomp-Due"
	// stompDueHeader is the STOMP header that shows the value of DueTimeHeader to a client that browses a queue.
	stompDueHeader = "x-due"
)

// PossibleDuplicateHeader is the NATS header that recovery sets on a transaction's message if an earlier copy may have
// been consumed. STOMP clients receive such a message with redelivered:true.
const PossibleDuplicateHeader = "Nats-Stomp-Redelivered"

// BatchPositionHeader is the NATS header of a transaction's message that was stored in a fast batch. Its value is the
// ID of the transaction, a space, and the position of the message in the batch.
const BatchPositionHeader = "Nats-Stomp-Batch"

// BatchPosition parses BatchPositionHeader. Positions start at 1; the position is 0 for any other message.
func BatchPosition(h nats.Header) (id string, position int) {
	value := LastHeaderValue(h, BatchPositionHeader)
	if value == "" {
		return "", 0
	}
	id, positionText, _ := strings.Cut(value, " ")
	position, _ = strconv.Atoi(positionText) // An invalid value from a native publisher counts as 0.
	return id, position
}

// DueTimeMillis returns the earliest delivery time of a delayed message, in milliseconds since the Unix epoch. It
// returns 0 if the message is not delayed.
func DueTimeMillis(h nats.Header) int64 { return intHeader(h, DueTimeHeader) }

// intHeader returns the number in the named header, or 0 if the header is absent.
func intHeader(h nats.Header, name string) int64 {
	values := h[name]
	if len(values) == 0 {
		return 0
	}
	n, _ := strconv.ParseInt(values[0], 10, 64) // An invalid value from a native publisher counts as 0.
	return n
}

// SenderConnHeader is the STOMP header that tells the host application which connection has sent a message.
const SenderConnHeader = "x-natstomp-connection"

// isBrokerHeader reports whether only the broker may set the named STOMP header. Such headers are dropped from SEND
// frames and from the messages of native publishers, so they cannot be forged.
func isBrokerHeader[T ~string | ~[]byte](name T) bool {
	switch string(name) {
	case "message-id", "subscription", "ack", "destination", "content-length", "receipt", "transaction", "redelivered",
		"passcode", "x-delivery-count", "x-seq", "x-stream-offset", "JMSXUserID", "_AMQ_VALIDATED_USER", SenderConnHeader:
		return true
	}
	return len(name) > 6 && strings.HasPrefix(string(name), "x-dead-letter-") || isKeepableHeader(name)
}

// isKeepableHeader reports whether a broker header has a meaning only in CONNECT, CONNECTED, requests and replies.
func isKeepableHeader[T ~string | ~[]byte](name T) bool {
	switch string(name) {
	case "session", "server", "heart-beat", "login", "x-executed", "x-deadline":
		return true
	}
	return len(name) > 6 && strings.HasPrefix(string(name), "x-error")
}

// keptPrefix starts the name of a header that KeepHeaders has marked. It makes the header a stamp.
const keptPrefix = "\x00"

// KeepHeaders marks those broker headers of a SEND that other brokers forward, such as x-error, so that they reach
// STOMP subscribers. They travel form-encoded under the marked name.
func KeepHeaders(headers []frame.Header) {
	for i := range headers {
		if h := &headers[i]; isKeepableHeader(h.Name) {
			h.Name = append([]byte(keptPrefix), h.Name...)
		}
	}
}

// ToNATSHeader converts the headers of a SEND frame to NATS headers. It drops the headers that only the broker may set
// and those listed in omittedNames, and returns nil if none are left. If a header is repeated, the first value wins
// (STOMP 1.2, Repeated Header Entries), unless there is a RepeatsStamp.
func ToNATSHeader(headers []frame.Header, omittedNames ...string) nats.Header {
	var h nats.Header
	var headersToFormEncode url.Values
	keepsRepeats := false
	for _, header := range headers {
		if string(header.Name) == repeatsStampName {
			keepsRepeats = true
			continue
		}
		if isBrokerHeader(header.Name) || slices.Contains(omittedNames, string(header.Name)) {
			continue
		}
		if h == nil {
			h = make(nats.Header, len(headers))
		}
		name := string(header.Name)
		if IsStamp(name) && !isKeepableHeader(name[1:]) {
			h[name[1:]] = []string{string(header.Value)}
			continue
		}
		if _, isRepeated := h[name]; isRepeated || headersToFormEncode.Has(name) {
			if isRepeated && keepsRepeats && canSendAsNATSHeader(name, header.Value) {
				h[name] = append(h[name], string(header.Value))
			}
			continue
		}
		if canSendAsNATSHeader(name, header.Value) {
			h[name] = []string{string(header.Value)}
			continue
		}
		if headersToFormEncode == nil {
			headersToFormEncode = make(url.Values)
		}
		headersToFormEncode.Set(name, string(header.Value))
	}
	if headersToFormEncode != nil {
		h[formEncodedHeadersKey] = []string{headersToFormEncode.Encode()}
	}
	return h
}

// canSendAsNATSHeader reports whether a STOMP header can be sent as an ordinary NATS header. That is the case if NATS
// preserves it byte for byte and gives it no special meaning.
func canSendAsNATSHeader(name string, value []byte) bool {
	for i := range len(name) {
		if !isHTTPTokenByte[name[i]] {
			return false
		}
	}
	if isReservedHeader(name) || isStatusHeader(name, value) {
		return false
	}
	if n := len(value); n > 0 && (isSpaceOrTab(value[0]) || isSpaceOrTab(value[n-1])) {
		return false
	}
	for _, c := range value {
		if c == '\r' || c == '\n' || c == 0 {
			return false
		}
	}
	return name != ""
}

// isReservedHeader reports whether the header name has a special meaning to NATS or to this package.
func isReservedHeader(name string) bool {
	return len(name) >= len(reservedHeaderPrefix) && strings.EqualFold(name[:len(reservedHeaderPrefix)], reservedHeaderPrefix) ||
		strings.EqualFold(name, formEncodedHeadersKey)
}

// isStatusHeader reports whether NATS clients would mistake the header for a server status, such as 503 No Responders.
func isStatusHeader(name string, value []byte) bool {
	if !strings.EqualFold(name, "Status") || len(value) != 3 {
		return false
	}
	for _, c := range value {
		if c < '0' || c > '9' {
			return false
		}
	}
	return true
}

// LastHeaderValue returns the last value of the named header, or "" if there is none. Use it for headers that the NATS
// server adds: the server's value comes after any value that the publisher set under the same name.
func LastHeaderValue(h nats.Header, name string) string {
	values := h[name]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

func isSpaceOrTab(c byte) bool { return c == ' ' || c == '\t' }

// isHTTPTokenByte is a lookup table of the bytes that are allowed in an HTTP token (RFC 9110, section 5.6.2).
var isHTTPTokenByte = func() (table [256]bool) {
	for c := range 256 {
		b := byte(c)
		table[c] = b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' ||
			strings.IndexByte("!#$%&'*+-.^_`|~", b) >= 0
	}
	return table
}()

// SetHeader sets a header of m and replaces any previous values. It allocates m.Header if necessary.
func SetHeader(m *nats.Msg, name, value string) {
	if m.Header == nil {
		m.Header = make(nats.Header, 1)
	}
	m.Header[name] = []string{value}
}

// IsNoResponders reports whether m is the status by which the NATS server says that a request's subject has no
// subscriber.
func IsNoResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

// userHeaders returns a shallow copy of h without the headers that control NATS or natstomp. The copy keeps
// formEncodedHeadersKey, which holds the publisher's form-encoded STOMP headers, and the stamps of the SEND.
func userHeaders(h nats.Header) nats.Header {
	headers := make(nats.Header, len(h)+2)
	for name, values := range h {
		if !isReservedHeader(name) || strings.EqualFold(name, formEncodedHeadersKey) {
			headers[name] = values
		}
	}
	copyHeaders(headers, h, idHeader, textHeader, userHeader, spellingHeader, exchangeHeader)
	return headers
}

// Size returns the size in bytes of a message's headers and body, as counted against limits.
func Size(headers []frame.Header, body []byte) int {
	size := len(body)
	for _, h := range headers {
		size += len(h.Name) + len(h.Value)
	}
	return size
}
