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
	// deadlineHeader replaces the TTL of a message that is dead-lettered when it expires. It holds a time in
	// milliseconds since the Unix epoch.
	deadlineHeader = "Nats-Stomp-Expires"
	// minLifetime is the time that a waiting consumer has to receive a message with a very short TTL.
	minLifetime = 100 * time.Millisecond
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

// SetDeadline makes natstomp dead-letter m at expiresAtMillis, in milliseconds since the Unix epoch, but not before a
// delayed message is due. It removes the TTL, so that JetStream keeps the message.
func SetDeadline(m *nats.Msg, expiresAtMillis int64, now time.Time) {
	if expiresAtMillis > now.UnixMilli() {
		expiresAtMillis = max(expiresAtMillis, now.Add(minLifetime).UnixMilli())
	}
	delete(m.Header, jetstream.MsgTTLHeader)
	SetHeader(m, deadlineHeader, strconv.FormatInt(max(expiresAtMillis, DueTimeMillis(m.Header)), 10))
}

// Deadline returns the time that SetDeadline has set, in milliseconds since the Unix epoch, or 0 if there is none.
func Deadline(h nats.Header) int64 { return intHeader(h, deadlineHeader) }

// IsPastDeadline reports whether a message has expired and must be dead-lettered.
func IsPastDeadline(h nats.Header) bool {
	deadline := Deadline(h)
	return deadline > 0 && deadline <= time.Now().UnixMilli()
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
