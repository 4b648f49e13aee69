package message

import (
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
)

// This file carries the parts of a NATS gateway client's message that STOMP cannot express.

// The headers with which a NATS micro service reports an error.
const (
	ServiceErrorCodeHeader = "Nats-Service-Error-Code"
	ServiceErrorTextHeader = "Nats-Service-Error"
)

// ReplyTopicHeader is the NATS header that names a topic for replies, to which the sender was allowed to write. With
// DeliveryOptions.IsForGateway, it is also a header of the MESSAGE, which senders cannot forge.
const ReplyTopicHeader = "Nats-Stomp-Reply"

const repeatsStampName = "\x00repeats"

// RepeatsStamp makes ToNATSHeader keep all values of the repeated headers that follow it. It must not be modified.
var RepeatsStamp = frame.Header{Name: []byte(repeatsStampName)}

// ReplyTopicStamp returns the header that sets ReplyTopicHeader.
func ReplyTopicStamp(destination []byte) frame.Header {
	return frame.Header{Name: []byte("\x00" + ReplyTopicHeader), Value: destination}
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
