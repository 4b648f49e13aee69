package message

import (
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// This file carries the parts of a NATS gateway client's message that STOMP cannot express.

// The headers with which a NATS micro service reports an error.
const (
	ServiceErrorCodeHeader = "Nats-Service-Error-Code"
	ServiceErrorTextHeader = "Nats-Service-Error"
)

// AuthorizedReplyHeader is the NATS header of a message whose sender was allowed to write to its reply-to destination.
// Its value is "/" followed by the sender's router.Host, because a binding can take the message to another host.
// With DeliveryOptions.IsForGateway, it is also a header of the MESSAGE, which senders cannot forge.
const AuthorizedReplyHeader = "Nats-Stomp-Reply"

const repeatsStampName = "\x00repeats"

// RepeatsStamp makes ToNATSHeader keep all values of the repeated headers that follow it. It must not be modified.
var RepeatsStamp = frame.Header{Name: []byte(repeatsStampName)}

var authorizedReplyStampName = []byte("\x00" + AuthorizedReplyHeader)

// AuthorizedReplyStamp returns the stamp that sets AuthorizedReplyHeader for a sender in the given host.
func AuthorizedReplyStamp(host router.Host) frame.Header {
	return frame.Header{Name: authorizedReplyStampName, Value: []byte("/" + host)}
}

// StampServiceError makes the error headers of a micro service take effect in a reply.
func StampServiceError(headers []frame.Header) {
	for i := range headers {
		if h := &headers[i]; string(h.Name) == ServiceErrorCodeHeader || string(h.Name) == ServiceErrorTextHeader {
			h.Name = append([]byte{0}, h.Name...)
		}
	}
}

// shownValueCount returns how many values of a header a subscriber sees.
func (o *DeliveryOptions) shownValueCount(h nats.Header, name string) int {
	if o.IsForGateway && name != "reply-to" {
		return len(h[name])
	}
	return min(len(h[name]), 1)
}
