package message

import (
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
)

// spellingHeader is the NATS header that holds the destination header of a SEND. A subject does not show whether the
// sender separated the tokens with dots or with slashes.
const spellingHeader = "Nats-Stomp-Destination"

var spellingStamp = []byte("\x00" + spellingHeader)

// SpellingStamp returns the header that makes wildcard subscribers see a name as it is spelled in destination, which
// may be a list.
func SpellingStamp(destination []byte) frame.Header {
	return frame.Header{Name: spellingStamp, Value: destination}
}

// senderSpelling returns the destination as the sender has spelled it, if h records that. A native publisher can set
// the header too, so the result differs from destination only in its separators.
func senderSpelling(h nats.Header, destination string) string {
	values := h[spellingHeader]
	if len(values) == 0 {
		return destination
	}
	for entry := range strings.SplitSeq(values[0], ",") {
		entry = strings.Trim(entry, " ")
		if strings.HasPrefix(entry, "/topic/") && strings.ReplaceAll(entry, "/", ".") == strings.ReplaceAll(destination, "/", ".") {
			return entry
		}
	}
	return destination
}
