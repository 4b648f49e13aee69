package message

import (
	"cmp"
	"net/url"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// OmissionRecorder records that a MESSAGE frame lacks a header. It must be comparable and safe for concurrent use.
type OmissionRecorder interface {
	RecordOmittedHeader(name string)
}

// DeliveryOptions describes which messages a subscription receives and how their MESSAGE frames are encoded.
type DeliveryOptions struct {
	// Version is the STOMP version, which determines how headers are escaped.
	Version frame.Version
	// Destination is the value of the destination header. If it is empty, the value is derived from each message's
	// subject.
	Destination string
	// Selector filters the messages. If it is nil, all messages match.
	Selector *selector.Selector
	// Hidden filters the messages of a dead-letter queue. They stay in the queue for other readers.
	Hidden router.HiddenDeadLetters
	// ConsumerPriority orders the consumers of a queue. A consumer receives messages only while those with a higher
	// value have no room.
	ConsumerPriority int
	// IsExclusive asks for all messages of a queue. If several consumers set it, only one of them receives messages.
	IsExclusive bool
	// MaxPriority, if positive, makes a queue deliver messages in the order of their priority header. Higher values of
	// that header count as MaxPriority.
	MaxPriority int
	// Account is charged with the time that Selector and a routing key pattern take, and with the turns to read a
	// backlog. If it is nil, there is no limit.
	Account *share.Account
	// UseDotSeparator separates the tokens of a derived destination with dots instead of slashes.
	UseDotSeparator bool
	// IsWildcardMatch means that Destination is a queue that a wildcard has matched, so the sender's spelling applies.
	IsWildcardMatch bool
	// UseRabbitMQNames writes the headers destination and reply-to as RabbitMQ does; see ExchangeStamp and
	// router.RabbitMQReplyTo.
	UseRabbitMQNames bool
	// OmittedPrefix, such as "/queue/", is removed from the destination header.
	OmittedPrefix string
	// ShowHost keeps the virtual host in the destinations that headers name. It is for operators and the host
	// application.
	ShowHost bool
	// ShowStorageTime replaces the sender's timestamp header of a stored message with the time of storage.
	ShowStorageTime bool
	// ShowPastDeadline makes a browser deliver the expired messages that have yet to be dead-lettered.
	ShowPastDeadline bool
	// ShowStreamOffset repeats the x-seq header of a stored message as x-stream-offset, which is RabbitMQ's name for
	// it.
	ShowStreamOffset bool
	// IsJMS is the setting headers.jms. It gives each message a stable message-id, omits content-length if the SEND had
	// none, and names the topic of a message from a virtual topic.
	IsJMS bool
	// IsForGateway encodes the frames for conversion to the NATS protocol. They have all values of a repeated header,
	// no Defaults, and a timestamp only if the message is stored.
	IsForGateway bool
	// Defaults are the headers to add if a message lacks them. It may be nil.
	Defaults *DefaultHeaders
	// Omissions is told about the sender's headers that Version cannot represent. It may be nil.
	Omissions OmissionRecorder

	// route is the subscription's route. It is set only if a message's destination must be derived from its subject, or
	// if the subject must be checked against the route's filter or host.
	route router.Route
	// showSubject adds the header x-subject. It is set if the destination does not tell a message's subject.
	showSubject bool
}

// ForRoute returns a copy of o for a subscription to route. DestinationFor needs the route to derive a message's
// destination from its subject, and to apply the route's filter.
func (o DeliveryOptions) ForRoute(route router.Route) DeliveryOptions {
	if o.Destination == "" || route.Filter != "" || route.ReachesOtherHosts() {
		o.route = route
	}
	o.showSubject = route.Binding != nil && (route.Binding.Subject == "" || route.Binding.Consumer != "")
	return o
}

// SelectorAccount returns Account, or nil if there is no Selector.
func (o *DeliveryOptions) SelectorAccount() *share.Account {
	if o.Selector == nil {
		return nil
	}
	return o.Account
}

// CutKeyPattern returns a copy of o that does not apply the route's filter, and that filter. The caller must apply the
// filter itself, unless it is empty.
func (o DeliveryOptions) CutKeyPattern() (_ DeliveryOptions, keyPattern string) {
	keyPattern, o.route.Filter = o.route.Filter, ""
	return o, keyPattern
}

// DestinationFor returns the destination header for a message on subject. It returns false if the message must be
// skipped, because the subject has no valid STOMP destination or does not match the route's filter or host.
func (o *DeliveryOptions) DestinationFor(r *router.Router, subject string) (string, bool) {
	if o.Destination != "" && o.route.Filter == "" && !o.route.ReachesOtherHosts() {
		return o.Destination, true
	}
	destination, ok := r.DeliveryDestination(o.route, subject, o.UseDotSeparator)
	if !o.ShowHost {
		destination = o.route.Host().Trim(destination)
	}
	return cmp.Or(o.Destination, destination), ok
}

// MatchesSelector reports whether s matches m. A nil s matches all messages. The selector sees the headers as they
// would appear in the MESSAGE frame, given the same defaults and meta.
func MatchesSelector(s *selector.Selector, defaults *DefaultHeaders, m *nats.Msg, meta *Metadata) bool {
	if s == nil {
		return true
	}
	sm := selectorMessages.Get().(*selectorMessage)
	// Storing the pointer meta would make the caller allocate its Metadata on the heap.
	sm.msg, sm.meta, sm.defaults = m, *meta, defaults
	isMatch := s.Match(sm)
	*sm = selectorMessage{}
	selectorMessages.Put(sm)
	return isMatch
}

// NewHeaders returns the headers of m as MatchesSelector sees them. The result is safe for concurrent use as long as m
// does not change.
func NewHeaders(defaults *DefaultHeaders, m *nats.Msg, meta Metadata) selector.Message {
	sm := &selectorMessage{msg: m, meta: meta, defaults: defaults}
	sm.senderHeader(formEncodedHeadersKey) // This fills formDecodedHeaders, so that later calls only read it.
	return sm
}

// Group returns the name of the message group of m, or "" if it has none. isLast is true if m closes the group.
func Group(m *nats.Msg) (name string, isLast bool) {
	sm := selectorMessage{msg: m}
	lookup := func(header, alias string) string {
		value, _ := sm.senderHeader(header)
		if value == "" {
			value, _ = sm.senderHeader(alias)
		}
		return value
	}
	name = lookup("JMSXGroupID", "_AMQ_GROUP_ID")
	return name, name != "" && lookup("JMSXGroupSeq", "_AMQ_GROUP_SEQUENCE") == "-1"
}

// MemorySize returns an estimate of the memory that m occupies, in bytes.
func MemorySize(m *nats.Msg) int {
	const messageOverheadBytes, headerOverheadBytes = 512, 64
	size := messageOverheadBytes + len(m.Subject) + len(m.Data)
	for name, values := range m.Header {
		for _, value := range values {
			// A received message has its headers twice: parsed, and in the buffer that also holds the body.
			size += headerOverheadBytes + 2*(len(name)+len(value))
		}
	}
	return size
}

// selectorMessages holds values of type *selectorMessage, so that evaluating a selector does not allocate one.
var selectorMessages = sync.Pool{New: func() any { return new(selectorMessage) }}

// selectorMessage gives a selector access to the headers of a NATS message.
type selectorMessage struct {
	msg      *nats.Msg
	meta     Metadata
	defaults *DefaultHeaders
	// formDecodedHeaders caches the decoded value of the NATS header Stomp-Headers.
	formDecodedHeaders url.Values
}

// Header implements selector.Message.
func (sm *selectorMessage) Header(name string) (string, bool) {
	switch {
	case name == "JMSMessageID":
		return sm.meta.stableID(sm.msg), true
	case name == "JMSXUserID":
		return senderName(sm.msg.Header)
	case isKeepableHeader(name):
		return sm.senderHeader(keptPrefix + name)
	case isBrokerHeader(name):
		return "", false
	}
	if name == ExpiresHeader && sm.meta.isStored() {
		if expiresAtMillis := sm.meta.ExpiresAtMillis(sm.msg.Header); expiresAtMillis > 0 {
			return strconv.FormatInt(expiresAtMillis, 10), true
		}
	}
	if value, ok := sm.senderHeader(name); ok {
		return value, true
	}
	if name == timestampHeader {
		return strconv.FormatInt(max(sm.meta.Timestamp, 0), 10), true
	}
	return sm.defaults.lookup(name)
}

// senderHeader returns the value of a header that the sender set.
func (sm *selectorMessage) senderHeader(name string) (string, bool) {
	if values := sm.msg.Header[name]; len(values) > 0 && !isReservedHeader(name) {
		return values[0], true
	}
	if formEncodedValues := sm.msg.Header[formEncodedHeadersKey]; sm.formDecodedHeaders == nil && len(formEncodedValues) > 0 {
		sm.formDecodedHeaders, _ = url.ParseQuery(formEncodedValues[0]) // Malformed pairs are skipped.
	}
	values := sm.formDecodedHeaders[name]
	if len(values) == 0 {
		return "", false
	}
	return values[0], true
}
