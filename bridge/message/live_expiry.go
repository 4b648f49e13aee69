package message

import (
	"time"

	"github.com/nats-io/nats.go"
)

// LiveExpiresAtMillis returns the expiry time of a message that does not come from a stream, in milliseconds since the
// Unix epoch, or 0 if it has none. A TTL starts at meta.Timestamp. Invalid values are ignored.
func (meta *Metadata) LiveExpiresAtMillis(h nats.Header) int64 {
	if expiresAtMillis := intHeader(h, ExpiresHeader); expiresAtMillis > 0 {
		return expiresAtMillis
	}
	if ttlMillis := intHeader(h, "expiration"); ttlMillis > 0 && ttlMillis < maxTTL.Milliseconds() {
		return meta.Timestamp + ttlMillis
	}
	if ttlEndMillis := meta.TTLEndMillis(h); ttlEndMillis > meta.Timestamp {
		return ttlEndMillis
	}
	return 0
}

// HasExpired reports whether a result of LiveExpiresAtMillis has passed.
func HasExpired(expiresAtMillis int64) bool {
	return expiresAtMillis > 0 && expiresAtMillis <= time.Now().UnixMilli()
}
