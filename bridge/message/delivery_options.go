package message

import (
	"cmp"
	"net/url"
	"strconv"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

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
	UseDots bool

	// route is the subscription's route. It is set only if a message's destination must be derived from its subject, or
	// if the subject must be checked against the route's filter.
	route router.Route
}

// ForRoute returns a copy of v for a subscription to route. DestinationFor needs the route to derive a message's
// destination from its subject, and to apply the route's filter.
func (v View) ForRoute(route router.Route) View {
	if v.Destination == "" || route.Filter != "" {
		v.route = route
	}
	return v
}

// DestinationFor returns the destination header for a message on subject. It returns false if the message must be
// skipped, because the subject has no valid STOMP destination or does not match the route's filter.
func (v *View) DestinationFor(r *router.Router, subject string) (string, bool) {
	if v.Destination != "" && v.route.Filter == "" {
		return v.Destination, true
	}
	destination, ok := r.DeliveryDestination(v.route, subject, v.UseDots)
	return cmp.Or(v.Destination, destination), ok
}

// Matches reports whether m passes the view's selector. meta is nil for a message that does not come from a stream.
func (v *View) Matches(m *nats.Msg, meta *Metadata) bool {
	return v.Selector == nil || MatchesSelector(v.Selector, m, meta)
}

// MatchesSelector reports whether s matches m. The selector sees the headers as they would appear in the MESSAGE frame.
// meta is nil for a message that does not come from a stream.
func MatchesSelector(s *selector.Selector, m *nats.Msg, meta *Metadata) bool {
	sm := &selectorMessage{msg: m}
	if meta != nil {
		// Store a copy of meta. Storing the pointer would make the caller allocate its Metadata on the heap, even for
		// subscriptions without a selector.
		sm.meta = new(*meta)
	}
	return s.Match(sm)
}

// selectorMessage gives a selector access to the headers of a NATS message.
type selectorMessage struct {
	msg  *nats.Msg
	meta *Metadata
	// packedHeaders caches the decoded value of the NATS header Stomp-Headers.
	packedHeaders url.Values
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
	if packed := sm.msg.Header[packedHeader]; sm.packedHeaders == nil && len(packed) > 0 {
		sm.packedHeaders, _ = url.ParseQuery(packed[0]) // Malformed pairs are skipped.
	}
	values := sm.packedHeaders[name]
	if len(values) == 0 {
		return "", false
	}
	return values[0], true
}
