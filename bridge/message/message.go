package message

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

const (
	// packedHeader is the NATS header that carries, form-encoded, the STOMP headers that NATS cannot carry unchanged.
	packedHeader = "Stomp-Headers"
	// reservedPrefix is the prefix of the headers that NATS itself acts on. If a client sends such a header, it goes
	// into packedHeader, where it has no effect.
	reservedPrefix = "nats-"
)

// ExpiresHeader is the STOMP header that holds a message's expiry time, in milliseconds since the Unix epoch.
const ExpiresHeader = "expires"

// OriginHeader is the NATS header that identifies the connection that sent a message to a topic. It is set only while
// that connection has a no-local subscription. Clients cannot set it.
const OriginHeader = "Nats-Stomp-Origin"

const (
	// DueHeader is the NATS header that holds the earliest delivery time of a delayed message, in milliseconds since
	// the Unix epoch.
	DueHeader = "Nats-Stomp-Due"
	// stompDueHeader is the STOMP header that shows the value of DueHeader to a client that browses a queue.
	stompDueHeader = "x-due"
)

// DueTime returns the earliest delivery time of a delayed message, in milliseconds since the Unix epoch. It returns 0
// if the message is not delayed.
func DueTime(h nats.Header) int64 {
	due := h[DueHeader]
	if len(due) == 0 {
		return 0
	}
	millis, _ := strconv.ParseInt(due[0], 10, 64) // A native publisher may send an invalid value, which counts as 0.
	return millis
}

// isBrokerHeader reports whether only the broker may set the named STOMP header. Such headers are dropped from SEND
// frames and from the messages of native publishers, so they cannot be forged.
func isBrokerHeader[T ~string | ~[]byte](name T) bool {
	switch string(name) {
	case "message-id", "subscription", "ack", "destination", "content-length", "receipt", "transaction", "redelivered",
		"session", "server", "heart-beat", "login", "passcode", "x-delivery-count", "x-seq", "x-executed", "x-deadline":
		return true
	}
	return len(name) > 6 && (strings.HasPrefix(string(name), "x-dead-letter-") || strings.HasPrefix(string(name), "x-error"))
}

// ToNATSHeader converts the headers of a SEND frame to NATS headers. It drops the headers that only the broker may set
// and those listed in omit, and returns nil if none are left. If a header is repeated, the first value wins (STOMP 1.2,
// Repeated Header Entries).
func Headers(headers []frame.Header, omit ...string) nats.Header {
	var h nats.Header
	var packed url.Values
	for _, header := range headers {
		if isBrokerHeader(header.Name) || slices.Contains(omit, string(header.Name)) {
			continue
		}
		if h == nil {
			h = make(nats.Header, len(headers))
		}
		name := string(header.Name)
		if _, repeated := h[name]; repeated || packed.Has(name) {
			continue
		}
		if canSendUnpacked(name, header.Value) {
			h[name] = []string{string(header.Value)}
			continue
		}
		if packed == nil {
			packed = make(url.Values)
		}
		packed.Set(name, string(header.Value))
	}
	if packed != nil {
		h[packedHeader] = []string{packed.Encode()}
	}
	return h
}

// canSendUnpacked reports whether NATS carries the header byte for byte and gives it no special meaning.
func canSendUnpacked(name string, value []byte) bool {
	for i := range len(name) {
		if !isTokenByte[name[i]] {
			return false
		}
	}
	if isReserved(name) || isStatusHeader(name, value) {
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

// isReserved reports whether the header name has a special meaning to NATS or to this package.
func isReserved(name string) bool {
	return len(name) >= len(reservedPrefix) && strings.EqualFold(name[:len(reservedPrefix)], reservedPrefix) ||
		strings.EqualFold(name, packedHeader)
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

// LastHeader returns the last value of the named header, or "" if there is none. Use it for headers that the NATS
// server adds: the server's value comes after any value that the publisher set under the same name.
func LastHeader(h nats.Header, name string) string {
	values := h[name]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

func isSpaceOrTab(c byte) bool { return c == ' ' || c == '\t' }

// isTokenByte is a lookup table of the bytes that are allowed in an HTTP token (RFC 9110, section 5.6.2).
var isTokenByte = func() (table [256]bool) {
	for c := range 256 {
		b := byte(c)
		table[c] = b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' ||
			strings.IndexByte("!#$%&'*+-.^_`|~", b) >= 0
	}
	return table
}()

// Metadata holds the values of the headers that the broker adds to the MESSAGE frame of a stored message.
type Stored struct {
	Redelivered bool
	Count       uint64 // 0 if deliveries are not counted
	Sequence    uint64 // stream sequence
	Timestamp   int64  // time of storage, in milliseconds since the Unix epoch
	Due         int64  // end of the delay, in milliseconds since the Unix epoch; 0 omits the x-due header
}

// Expires returns the expiry time of a stored message, in milliseconds since the Unix epoch, or 0 if the message has no
// TTL. It prefers the sender's expires header, because the TTL is rounded up to whole seconds.
func (meta *Stored) Expires(h nats.Header) int64 {
	ttlEnd := meta.TTLEnd(h)
	if values := h[ExpiresHeader]; ttlEnd > 0 && len(values) > 0 {
		if expires, err := strconv.ParseInt(values[0], 10, 64); err == nil && expires > 0 {
			return expires
		}
	}
	return ttlEnd
}

// TTLEnd returns the time at which the JetStream TTL of a stored message runs out, in milliseconds since the Unix
// epoch. It returns 0 if the message has no TTL.
func (meta *Stored) TTLEnd(h nats.Header) int64 {
	ttl := h[nats.MsgTTLHdr]
	if len(ttl) == 0 {
		return 0
	}
	seconds, err := strconv.ParseInt(ttl[0], 10, 32)
	if err != nil {
		d, err := time.ParseDuration(ttl[0])
		if err != nil {
			return 0 // For example, the value "never".
		}
		seconds = int64(d / time.Second)
	}
	return meta.Timestamp + 1000*seconds
}

// MinSharedBodySize is the body size, in bytes, from which subscribers share one encoded tail instead of each copying
// it.
const SharedTail = 16 << 10

// AppendTail appends the part of a MESSAGE frame that is the same for every subscriber: the destination header, the
// message's own headers, content-length, the empty line, the body and the frame terminator. meta is nil for a message
// that does not come from a stream.
func AppendTail(dst []byte, v frame.Version, destination string, m *nats.Msg, meta *Stored) []byte {
	dst = frame.AppendHeader(dst, v, "destination", destination)
	if len(m.Header) > 0 {
		dst = appendHeaders(dst, v, m.Header, overriddenHeaders{timestamp: meta != nil, expires: meta != nil && meta.Expires(m.Header) > 0, due: meta != nil && meta.Due > 0})
	}
	if meta != nil {
		dst = appendDeadLetterHeaders(meta.appendHeaders(dst), v, m.Header)
		if expires := meta.Expires(m.Header); expires > 0 {
			dst = append(append(dst, ExpiresHeader...), ':')
			dst = append(strconv.AppendInt(dst, expires, 10), '\n')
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

// AppendBrowseEnd appends the tail of the empty MESSAGE frame, with the header browser:end, that follows the last
// message of a browse or a bounded replay.
func AppendBrowseEnd(dst []byte, v frame.Version, destination string) []byte {
	return AppendBody(append(frame.AppendHeader(dst, v, "destination", destination), "browser:end\n"...), nil)
}

func (meta *Stored) appendHeaders(dst []byte) []byte {
	if meta.Redelivered {
		dst = append(dst, "redelivered:true\n"...)
	}
	if meta.Count > 0 {
		dst = append(dst, "x-delivery-count:"...)
		dst = append(strconv.AppendUint(dst, meta.Count, 10), '\n')
	}
	dst = append(dst, "x-seq:"...)
	dst = strconv.AppendUint(dst, meta.Sequence, 10)
	dst = append(dst, "\ntimestamp:"...)
	dst = strconv.AppendInt(dst, max(meta.Timestamp, 0), 10)
	if meta.Due > 0 {
		dst = append(append(append(dst, '\n'), stompDueHeader...), ':')
		dst = strconv.AppendInt(dst, meta.Due, 10)
	}
	return append(dst, '\n')
}

// AppendHeaders appends the headers of a NATS message that are visible to STOMP clients, sorted by name. It omits
// headers that version v cannot represent. If a native publisher repeated a header, the first value is used.
func AppendHeaders(dst []byte, v frame.Version, h nats.Header) []byte {
	return appendHeaders(dst, v, h, overriddenHeaders{})
}

func appendHeaders(dst []byte, v frame.Version, h nats.Header, overridden overriddenHeaders) []byte {
	var scratch [16]string
	names := scratch[:0]
	for name := range h {
		if !isBrokerHeader(name) && !isReserved(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		if values := h[name]; len(values) > 0 {
			dst = appendUserHeader(dst, v, name, values[0], overridden)
		}
	}
	if packed := h[packedHeader]; len(packed) > 0 {
		dst = appendPacked(dst, v, h, packed[0], overridden)
	}
	return dst
}

// appendPacked decodes the value of packedHeader and appends the headers in it. If h contains a header of the same
// name, that header takes precedence.
func appendPacked(dst []byte, v frame.Version, h nats.Header, packed string, overridden overriddenHeaders) []byte {
	values, _ := url.ParseQuery(packed) // Malformed pairs are skipped and the others are used.
	names := make([]string, 0, len(values))
	for name := range values {
		if _, alsoUnpacked := h[name]; isBrokerHeader(name) || alsoUnpacked && !isReserved(name) {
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

// SetHeader sets a header of m and replaces any previous values. It allocates m.Header if necessary.
func Set(m *nats.Msg, name, value string) {
	if m.Header == nil {
		m.Header = make(nats.Header, 1)
	}
	m.Header[name] = []string{value}
}

// IsNoResponders reports whether m is the status by which the NATS server says that a request's subject has no
// subscriber.
func NoResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

// NATS headers that record the original destination of a dead letter and the reason it was dead-lettered.
const (
	deadLetterFromHeader   = "Nats-Stomp-Dead-From"
	deadLetterReasonHeader = "Nats-Stomp-Dead-Reason"
)

// DeadLetterHeaders returns the headers for the dead-letter copy of a message: the publisher's headers, the reason and
// the original destination. The copy does not expire.
func DeadLetterHeaders(h nats.Header, reason, from string) nats.Header {
	headers := UserHeaders(h)
	delete(headers, ExpiresHeader)
	headers[deadLetterFromHeader], headers[deadLetterReasonHeader] = []string{from}, []string{reason}
	return headers
}

// DeadLetterSource returns the original destination of a dead letter, or "" for any other message.
func DeadLetterSource(h nats.Header) string { return h.Get(deadLetterFromHeader) }

// UserHeaders returns a shallow copy of h without the headers that control NATS or natstomp. The publisher's packed
// headers are included.
func UserHeaders(h nats.Header) nats.Header {
	headers := make(nats.Header, len(h)+2)
	for name, values := range h {
		if !isReserved(name) || strings.EqualFold(name, packedHeader) {
			headers[name] = values
		}
	}
	return headers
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

// View describes which messages a subscription receives and how their MESSAGE frames are encoded.
type View struct {
	// Version is the STOMP version, which determines how headers are escaped.
	Version frame.Version
	// Destination is the value of the destination header. If it is empty, the value is derived from each message's
	// subject.
	Destination string
	// Selector filters the messages. If it is nil, all messages match. It is always nil for a queue.
	Selector *selector.Selector
	// UseDots separates the tokens of a derived destination with dots instead of slashes.
	Dots bool

	route router.Route // the subscription's route; set only if each message's subject must be examined
}

// ForRoute returns a copy of v for a subscription to route.
func (v View) Of(route router.Route) View {
	if v.Destination == "" || route.Filter != "" {
		v.route = route
	}
	return v
}

// DestinationFor returns the destination header for a message on subject. It returns false if the message must be
// skipped, because the subject has no valid STOMP destination or does not match the route's filter.
func (v *View) Shown(r *router.Router, subject string) (string, bool) {
	if v.Destination != "" && v.route.Filter == "" {
		return v.Destination, true
	}
	destination, ok := r.Shown(v.route, subject, v.Dots)
	return cmp.Or(v.Destination, destination), ok
}

// Matches reports whether m passes the view's selector. meta is nil for a message that does not come from a stream.
func (v *View) Wants(m *nats.Msg, meta *Stored) bool {
	return v.Selector == nil || Selected(v.Selector, m, meta)
}

// MatchesSelector reports whether s matches m. The selector sees the headers as they would appear in the MESSAGE frame.
// meta is nil for a message that does not come from a stream.
func Selected(s *selector.Selector, m *nats.Msg, meta *Stored) bool {
	sm := &selectorMessage{msg: m}
	if meta != nil {
		sm.meta = new(*meta) // The copy keeps the caller's value off the heap when there is no selector.
	}
	return s.Match(sm)
}

// selectorMessage gives a selector access to the headers of a NATS message.
type selectorMessage struct {
	msg    *nats.Msg
	meta   *Stored
	packed url.Values
}

// Header implements selector.Message.
func (sm *selectorMessage) Header(name string) (string, bool) {
	if isBrokerHeader(name) {
		return "", false
	}
	if sm.meta != nil {
		if name == "timestamp" {
			return strconv.FormatInt(sm.meta.Timestamp, 10), true
		}
		if expires := sm.meta.Expires(sm.msg.Header); name == ExpiresHeader && expires > 0 {
			return strconv.FormatInt(expires, 10), true
		}
	}
	if values := sm.msg.Header[name]; len(values) > 0 && !isReserved(name) {
		return values[0], true
	}
	if packed := sm.msg.Header[packedHeader]; sm.packed == nil && len(packed) > 0 {
		sm.packed, _ = url.ParseQuery(packed[0]) // Malformed pairs are skipped.
	}
	values := sm.packed[name]
	if len(values) == 0 {
		return "", false
	}
	return values[0], true
}

// DeliveryInfo is the metadata that JetStream encodes in the reply subject of a delivery.
type DeliveryInfo struct {
	Stream           string
	Consumer         string
	Sequence         uint64    // stream sequence
	ConsumerSequence uint64    // position among the consumer's deliveries
	DeliveryCount    uint64    // deliveries of this message, including this one
	Pending          uint64    // messages that the consumer has not delivered yet
	Stored           time.Time // when the stream stored the message
}

// ParseAckSubject parses the reply subject of a JetStream delivery, to which acks are sent (NATS ADR-15). It returns
// false for any other subject; on a pull inbox that means the message is a server status. Unlike the parser of nats.go,
// it does not allocate.
func PositionOf(reply string) (info DeliveryInfo, ok bool) {
	const shortFormTokens = 7 // The long form starts with two more: the domain and the account hash.
	rest, ok := strings.CutPrefix(reply, "$JS.ACK.")
	if !ok {
		return info, false
	}
	if strings.Count(rest, ".") >= shortFormTokens {
		_, rest, _ = strings.Cut(rest, ".")
		_, rest, _ = strings.Cut(rest, ".")
	}
	info.Stream, rest, _ = strings.Cut(rest, ".")
	info.Consumer, rest, _ = strings.Cut(rest, ".")
	var nanoseconds uint64
	for _, field := range [...]*uint64{&info.DeliveryCount, &info.Sequence, &info.ConsumerSequence, &nanoseconds, &info.Pending} {
		if *field, rest, ok = cutNumber(rest); !ok {
			return DeliveryInfo{}, false
		}
	}
	info.Stored = time.Unix(0, int64(nanoseconds))
	return info, true
}

// cutNumber parses the first dot-separated token as a decimal number and returns the remaining tokens. It does not
// check for overflow, and is about three times as fast as strconv.
func cutNumber(tokens string) (n uint64, rest string, ok bool) {
	i := 0
	for ; i < len(tokens) && tokens[i]-'0' <= 9; i++ {
		n = 10*n + uint64(tokens[i]-'0')
	}
	rest, hasDot := strings.CutPrefix(tokens[i:], ".")
	return n, rest, i > 0 && (hasDot || rest == "")
}
