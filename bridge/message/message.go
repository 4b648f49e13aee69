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
	// packedHeader carries, form-encoded, the STOMP headers that NATS cannot carry as they are (DESIGN section 5).
	packedHeader = "Stomp-Headers"
	// reservedPrefix begins the headers that NATS itself acts on. No client can set one: it travels packed.
	reservedPrefix = "nats-"
)

// ExpiresHeader shows when a message is removed, in ms since the epoch.
const ExpiresHeader = "expires"

// OriginHeader names the connection that has sent a message to a topic, while that has a subscription with no-local. No client can set
// it.
const OriginHeader = "Nats-Stomp-Origin"

const (
	// DueHeader says on NATS until when a message is delayed, in ms since the epoch.
	DueHeader = "Nats-Stomp-Due"
	// shownDue shows that to a client that browses.
	shownDue = "x-due"
)

// Due is until when a message is delayed, in ms since the epoch. 0: it is not.
func Due(h nats.Header) int64 {
	due := h[DueHeader]
	if len(due) == 0 {
		return 0
	}
	at, _ := strconv.ParseInt(due[0], 10, 64) // A native publisher may write anything.
	return at
}

// owned says whether a header belongs to the broker and is never passed on from a SEND or from a native publisher
// (DESIGN section 3, broker-owned headers).
func owned[T ~string | ~[]byte](name T) bool {
	switch string(name) {
	case "message-id", "subscription", "ack", "destination", "content-length", "receipt", "transaction", "redelivered",
		"session", "server", "heart-beat", "login", "passcode", "x-delivery-count", "x-seq", "x-executed", "x-deadline":
		return true
	}
	return len(name) > 6 && (strings.HasPrefix(string(name), "x-dead-letter-") || strings.HasPrefix(string(name), "x-error"))
}

// Headers returns the NATS headers of a SEND's headers, without those that leave names, nil when there are none to send.
// The first of repeated headers wins (STOMP 1.2, Repeated Header Entries).
func Headers(headers []frame.Header, leave ...string) nats.Header {
	var h nats.Header
	var packed url.Values
	for _, f := range headers {
		if owned(f.Name) || slices.Contains(leave, string(f.Name)) {
			continue
		}
		if h == nil {
			h = make(nats.Header, len(headers))
		}
		name := string(f.Name)
		if _, repeated := h[name]; repeated || packed.Has(name) {
			continue
		}
		if carries(name, f.Value) {
			h[name] = []string{string(f.Value)}
			continue
		}
		if packed == nil {
			packed = make(url.Values)
		}
		packed.Set(name, string(f.Value))
	}
	if packed != nil {
		h[packedHeader] = []string{packed.Encode()}
	}
	return h
}

// carries says whether a NATS header can hold the pair octet by octet without meaning anything to NATS.
func carries(name string, value []byte) bool {
	for i := range len(name) {
		if !tokenOctet[name[i]] {
			return false
		}
	}
	if reserved(name) || status(name, value) {
		return false
	}
	if n := len(value); n > 0 && (blank(value[0]) || blank(value[n-1])) {
		return false
	}
	for _, c := range value {
		if c == '\r' || c == '\n' || c == 0 {
			return false
		}
	}
	return name != ""
}

// reserved says whether NATS, or this package, gives the name a meaning.
func reserved(name string) bool {
	return len(name) >= len(reservedPrefix) && strings.EqualFold(name[:len(reservedPrefix)], reservedPrefix) ||
		strings.EqualFold(name, packedHeader)
}

// status says whether NATS clients take the pair for a word of the server: that nobody answers, for example.
func status(name string, value []byte) bool {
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

// Last is a header that the server adds to a message: what its publisher has put under that name comes before it.
func Last(h nats.Header, name string) string {
	values := h[name]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

func blank(c byte) bool { return c == ' ' || c == '\t' }

// tokenOctet marks the octets of an HTTP token (RFC 9110, 5.6.2).
var tokenOctet = func() (t [256]bool) {
	for c := range 256 {
		b := byte(c)
		t[c] = b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' ||
			strings.IndexByte("!#$%&'*+-.^_`|~", b) >= 0
	}
	return t
}()

// Stored is what the headers tell that the broker itself puts on the MESSAGE of a stored message.
type Stored struct {
	Redelivered bool
	Count       uint64 // of deliveries; 0 where nothing is counted
	Sequence    uint64 // in the stream
	Timestamp   int64  // ms since the epoch
	Due         int64  // until when it is delayed, in ms since the epoch, where that is shown; else 0
}

// Expires is when JetStream removes a stored message, in ms since the epoch: what its sender said, or what follows from
// its TTL. 0: never.
func (x *Stored) Expires(h nats.Header) int64 {
	end := x.TTLEnd(h)
	if said := h[ExpiresHeader]; end > 0 && len(said) > 0 {
		if at, err := strconv.ParseInt(said[0], 10, 64); err == nil && at > 0 {
			return at
		}
	}
	return end
}

// TTLEnd is when the TTL of a stored message is over, in ms since the epoch. 0: never.
func (x *Stored) TTLEnd(h nats.Header) int64 {
	ttl := h[nats.MsgTTLHdr]
	if len(ttl) == 0 {
		return 0
	}
	seconds, err := strconv.ParseInt(ttl[0], 10, 32)
	if err != nil {
		d, err := time.ParseDuration(ttl[0])
		if err != nil {
			return 0 // "never".
		}
		seconds = int64(d / time.Second)
	}
	return x.Timestamp + 1000*seconds
}

// SharedTail is the size of a body from which receivers share one copy of a tail instead of copying it.
const SharedTail = 16 << 10

// AppendTail appends what follows the headers that differ per delivery: destination, the message's own headers,
// content-length, the blank line, the body and the end of the frame. x is nil on a topic.
func AppendTail(dst []byte, v frame.Version, destination string, m *nats.Msg, x *Stored) []byte {
	dst = frame.AppendHeader(dst, v, "destination", destination)
	if len(m.Header) > 0 {
		dst = appendHeaders(dst, v, m.Header, stamps{timestamp: x != nil, expires: x != nil && x.Expires(m.Header) > 0, due: x != nil && x.Due > 0})
	}
	if x != nil {
		dst = appendDead(x.append(dst), v, m.Header)
		if at := x.Expires(m.Header); at > 0 {
			dst = append(append(dst, ExpiresHeader...), ':')
			dst = append(strconv.AppendInt(dst, at, 10), '\n')
		}
	}
	return AppendBody(dst, m.Data)
}

// AppendBody appends content-length, the blank line, the body and the end of the frame.
func AppendBody(dst, body []byte) []byte {
	dst = append(dst, "content-length:"...)
	dst = strconv.AppendUint(dst, uint64(len(body)), 10)
	dst = append(dst, "\n\n"...)
	dst = append(dst, body...)
	return append(dst, 0, '\n')
}

// AppendEnd appends, as AppendTail does, the MESSAGE behind the last one of what is stored.
func AppendEnd(dst []byte, v frame.Version, destination string) []byte {
	return AppendBody(append(frame.AppendHeader(dst, v, "destination", destination), "browser:end\n"...), nil)
}

func (x *Stored) append(dst []byte) []byte {
	if x.Redelivered {
		dst = append(dst, "redelivered:true\n"...)
	}
	if x.Count > 0 {
		dst = append(dst, "x-delivery-count:"...)
		dst = append(strconv.AppendUint(dst, x.Count, 10), '\n')
	}
	dst = append(dst, "x-seq:"...)
	dst = strconv.AppendUint(dst, x.Sequence, 10)
	dst = append(dst, "\ntimestamp:"...)
	dst = strconv.AppendInt(dst, max(x.Timestamp, 0), 10)
	if x.Due > 0 {
		dst = append(append(append(dst, '\n'), shownDue...), ':')
		dst = strconv.AppendInt(dst, x.Due, 10)
	}
	return append(dst, '\n')
}

// AppendHeaders appends the headers of a NATS message that a client may see, sorted by name, those that the version
// cannot represent left out. Where a native publisher repeats a header the first value is taken.
func AppendHeaders(dst []byte, v frame.Version, h nats.Header) []byte {
	return appendHeaders(dst, v, h, stamps{})
}

func appendHeaders(dst []byte, v frame.Version, h nats.Header, stamped stamps) []byte {
	var space [16]string
	names := space[:0]
	for name := range h {
		if !owned(name) && !reserved(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		if values := h[name]; len(values) > 0 {
			dst = appendPassed(dst, v, name, values[0], stamped)
		}
	}
	if packed := h[packedHeader]; len(packed) > 0 {
		dst = appendPacked(dst, v, h, packed[0], stamped)
	}
	return dst
}

func appendPacked(dst []byte, v frame.Version, h nats.Header, packed string, stamped stamps) []byte {
	values, _ := url.ParseQuery(packed) // A malformed pair is left out, the others count.
	names := make([]string, 0, len(values))
	for name := range values {
		if _, twice := h[name]; owned(name) || twice && !reserved(name) {
			continue
		}
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		dst = appendPassed(dst, v, name, values[name][0], stamped)
	}
	return dst
}

// stamps are the headers that pass unless the broker sets them itself.
type stamps struct{ timestamp, expires, due bool }

// appendPassed appends one header of a message.
func appendPassed(dst []byte, v frame.Version, name, value string, stamped stamps) []byte {
	if stamped.timestamp && name == "timestamp" || stamped.expires && name == ExpiresHeader || stamped.due && name == shownDue || !frame.Representable(v, name, value) {
		return dst
	}
	return frame.AppendHeader(dst, v, name, value)
}

// Set gives a message a header, whatever was there under that name.
func Set(m *nats.Msg, name, value string) {
	if m.Header == nil {
		m.Header = make(nats.Header, 1)
	}
	m.Header[name] = []string{value}
}

// NoResponders says that a message is the NATS server's word that nobody listens to a subject.
func NoResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

// Headers that say on NATS why a message is a dead letter, and of which destination, in the order of their names.
const (
	deadFrom   = "Nats-Stomp-Dead-From"
	deadReason = "Nats-Stomp-Dead-Reason"
)

// Dead returns the headers of a dead letter: those of the message that its publisher gave it, and why it is one. It expires no more.
func Dead(h nats.Header, reason, from string) nats.Header {
	dead := Passed(h)
	delete(dead, ExpiresHeader)
	dead[deadFrom], dead[deadReason] = []string{from}, []string{reason}
	return dead
}

// DeadFrom is the destination that a dead letter comes from; empty for any other message.
func DeadFrom(h nats.Header) string { return h.Get(deadFrom) }

// Passed returns the headers of a message without those that mean something to NATS or to natstomp.
func Passed(h nats.Header) nats.Header {
	passed := make(nats.Header, len(h)+2)
	for name, values := range h {
		if !reserved(name) || strings.EqualFold(name, packedHeader) {
			passed[name] = values
		}
	}
	return passed
}

// appendDead appends why a message is a dead letter, if it is one.
func appendDead(dst []byte, v frame.Version, h nats.Header) []byte {
	reason := h[deadReason]
	if len(reason) == 0 {
		return dst
	}
	dst = frame.AppendHeader(dst, v, "x-dead-letter-reason", reason[0])
	return frame.AppendHeader(dst, v, "x-dead-letter-from", h.Get(deadFrom))
}

// View is which messages a receiver wants, and how they are written.
type View struct {
	// Version decides the escaping.
	Version frame.Version
	// Destination is the value of the destination header; empty: made from each message's subject.
	Destination string
	// Selector is which messages are wanted; nil: all. A queue has none.
	Selector *selector.Selector
	// Dots says that a destination made from a subject has dots between its tokens, not slashes.
	Dots bool

	route router.Route // the subscription's, where the subject of each message counts
}

// Of returns the view of a subscription of route.
func (v View) Of(route router.Route) View {
	if v.Destination == "" || route.Filter != "" {
		v.route = route
	}
	return v
}

// Shown is what the destination header says for a message on subject. false: a native publisher's subject that no STOMP
// client could name, or one that the pattern of the route does not take.
func (v *View) Shown(r *router.Router, subject string) (string, bool) {
	if v.Destination != "" && v.route.Filter == "" {
		return v.Destination, true
	}
	shown, ok := r.Shown(v.route, subject, v.Dots)
	return cmp.Or(v.Destination, shown), ok
}

// Wants says whether the receiver wants to see a message. stored is nil on a topic.
func (v *View) Wants(m *nats.Msg, stored *Stored) bool {
	return v.Selector == nil || Selected(v.Selector, m, stored)
}

// Selected says whether a selector matches a message, by the headers that its MESSAGE has. stored is nil on a topic.
func Selected(s *selector.Selector, m *nats.Msg, stored *Stored) bool {
	c := &candidate{m: m}
	if stored != nil {
		c.stored = new(*stored) // Or that of each delivery would be on the heap, with a selector or not.
	}
	return s.Match(c)
}

// candidate is a message as selectors see it.
type candidate struct {
	m      *nats.Msg
	stored *Stored
	packed url.Values
}

// Header implements selector.Message.
func (c *candidate) Header(name string) (string, bool) {
	if owned(name) {
		return "", false
	}
	if c.stored != nil {
		if name == "timestamp" {
			return strconv.FormatInt(c.stored.Timestamp, 10), true
		}
		if at := c.stored.Expires(c.m.Header); name == ExpiresHeader && at > 0 {
			return strconv.FormatInt(at, 10), true
		}
	}
	if values := c.m.Header[name]; len(values) > 0 && !reserved(name) {
		return values[0], true
	}
	if packed := c.m.Header[packedHeader]; c.packed == nil && len(packed) > 0 {
		c.packed, _ = url.ParseQuery(packed[0]) // As in appendPacked.
	}
	values := c.packed[name]
	if len(values) == 0 {
		return "", false
	}
	return values[0], true
}

// Position is what JetStream tells of a delivery.
type Position struct {
	Stream   string
	Consumer string
	Sequence uint64    // in the stream
	Number   uint64    // among the consumer's deliveries
	Count    uint64    // of the deliveries of this message
	Pending  uint64    // messages that the consumer has not delivered yet
	Stored   time.Time // when it was
}

// PositionOf reads the reply subject of a delivery, which is the subject of its acks too (ADR-15). false: it is none, so
// the message is a word of the server. Unlike nats.go's reading it allocates nothing.
func PositionOf(reply string) (p Position, ok bool) {
	const plain = 7 // tokens; there are more where a domain and the hash of an account come first
	rest, ok := strings.CutPrefix(reply, "$JS.ACK.")
	if !ok {
		return p, false
	}
	if strings.Count(rest, ".") >= plain {
		_, rest, _ = strings.Cut(rest, ".")
		_, rest, _ = strings.Cut(rest, ".")
	}
	p.Stream, rest, _ = strings.Cut(rest, ".")
	p.Consumer, rest, _ = strings.Cut(rest, ".")
	var nanoseconds uint64
	for _, field := range [...]*uint64{&p.Count, &p.Sequence, &p.Number, &nanoseconds, &p.Pending} {
		if *field, rest, ok = cutNumber(rest); !ok {
			return Position{}, false
		}
	}
	p.Stored = time.Unix(0, int64(nanoseconds))
	return p, true
}

// cutNumber reads a first token that is a number of JetStream's, in a third of the time that strconv takes.
func cutNumber(tokens string) (n uint64, rest string, ok bool) {
	i := 0
	for ; i < len(tokens) && tokens[i]-'0' <= 9; i++ {
		n = 10*n + uint64(tokens[i]-'0')
	}
	rest, more := strings.CutPrefix(tokens[i:], ".")
	return n, rest, i > 0 && (more || rest == "")
}
