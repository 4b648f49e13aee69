package message

import (
	"maps"
	"math"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// clientMessageIDPrefix is prepended to message IDs chosen by clients, to keep them apart from generated IDs.
	clientMessageIDPrefix = "stomp-"
	// maxTTL is the longest TTL that natstomp passes to JetStream. A longer TTL could overflow JetStream's nanosecond
	// timestamps, so a message that expires later is stored without a TTL.
	maxTTL = 100 * 365 * 24 * time.Hour
)

// SetTTL makes JetStream remove m at expiresAtMillis, in milliseconds since the Unix epoch. The TTL is rounded up to
// whole seconds.
func SetTTL(m *nats.Msg, expiresAtMillis int64, now time.Time) {
	const maxTTLMillis = int64(maxTTL / time.Millisecond)
	remainingMillis := expiresAtMillis - now.UnixMilli()
	if expiresAtMillis > math.MaxInt64/2 || remainingMillis > maxTTLMillis {
		return
	}
	SetHeader(m, jetstream.MsgTTLHeader, strconv.FormatInt(max((remainingMillis+999)/1000, 1), 10))
}

// SetID sets a deduplication ID chosen by a client. JetStream stores only the first message with that ID.
func SetID(m *nats.Msg, id string) {
	SetHeader(m, jetstream.MsgIDHeader, clientMessageIDPrefix+id)
}

// MarkAsRepublished returns a copy of m with RepublishedHeader set.
func MarkAsRepublished(m *nats.Msg) *nats.Msg {
	msgCopy := *m
	msgCopy.Header = maps.Clone(m.Header)
	SetHeader(&msgCopy, RepublishedHeader, "1")
	return &msgCopy
}
