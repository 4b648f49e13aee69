package message

import (
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// The NATS headers that record the destination of a SEND. They stay with a message that moves to another queue.
const (
	// spellingHeader is needed because a subject does not show whether the sender has used dots or slashes.
	spellingHeader = "Nats-Stomp-Destination"
	exchangeHeader = "Nats-Stomp-Exchange" // the exchange and the routing key
)

var spellingStamp, exchangeStamp = []byte("\x00" + spellingHeader), []byte("\x00" + exchangeHeader)

// SpellingStamp returns the header that makes a MESSAGE spell a name as destination does. destination may be a list,
// and its entries have the standard prefixes.
func SpellingStamp(destination string) frame.Header {
	return frame.Header{Name: spellingStamp, Value: []byte(destination)}
}

// ExchangeStamp returns the header that makes /exchange/<name>/<key> the destination header of each MESSAGE from a
// queue or an exchange, if DeliveryOptions.UseRabbitMQNames is set. key may be empty.
func ExchangeStamp(name, key string) frame.Header {
	return frame.Header{Name: exchangeStamp, Value: []byte(strings.TrimSuffix("/exchange/"+name+"/"+key, "/"))}
}

// shownDestination returns the destination header for a message that a subscriber has received from destination.
func (o *DeliveryOptions) shownDestination(h nats.Header, destination string) string {
	if o.UseRabbitMQNames && (strings.HasPrefix(destination, "/queue/") || strings.HasPrefix(destination, "/exchange/")) {
		if sentTo := h.Get(exchangeHeader); strings.HasPrefix(sentTo, "/exchange/") && frame.Representable(o.Version, "destination", sentTo) {
			return sentTo
		}
	}
	if (o.Destination == "" || o.IsWildcardMatch) && !o.IsForGateway {
		destination = senderSpelling(h, destination)
	}
	if o.OmittedPrefix != "" {
		return strings.TrimPrefix(trimQueueSlash(destination), o.OmittedPrefix)
	}
	return destination
}

// senderSpelling returns the destination as the sender has spelled it, if h records that. A native publisher can set
// the header too, so the result always has the same route as destination.
func senderSpelling(h nats.Header, destination string) string {
	values := h[spellingHeader]
	if len(values) == 0 {
		return destination
	}
	route := router.ParseOrigin(trimQueueSlash(destination))
	if topic := route.VirtualTopicChannel(); topic != "" && strings.HasSuffix(destination, topic) {
		return strings.TrimSuffix(destination, topic) + strings.TrimPrefix(senderSpelling(h, "/topic/"+topic), "/topic/")
	}
	for entry := range strings.SplitSeq(values[0], ",") {
		name, hasPrefix := strings.CutPrefix(trimQueueSlash(entry), route.Prefix())
		if hasPrefix && route.Pattern != 0 && strings.ReplaceAll(name, "/", ".") == router.RestoreEmptyTokens(route.Channel) {
			return entry
		}
	}
	return destination
}

// trimQueueSlash turns /queue//a, which is how ActiveMQ spells the destination /a, into /queue/a.
func trimQueueSlash(destination string) string {
	return strings.Replace(destination, "/queue//", "/queue/", 1)
}
