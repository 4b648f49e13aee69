package transaction

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxDedupIDs is the number of stored deduplication IDs at which transactions with IDs are rejected.
	maxDedupIDs = 2_000_000
	// dedupIDBytes is about the room that one ID needs in the redo stream.
	dedupIDBytes = 256
)

// ErrTooManyIDs means that the redo stream has no room for more deduplication IDs. Transactions that have IDs are
// rejected until older IDs have expired.
var ErrTooManyIDs = errors.New("too many transaction deduplication IDs are stored")

// ClientDedupID returns the deduplication ID for a value that a client has chosen. The IDs of different identities
// or hosts never collide.
func ClientDedupID(host router.Host, identity string, value []byte) string {
	if host != "" {
		identity += "\x00" + string(host) // No header of a CONNECT contains that byte.
	}
	identityHash, valueHash := sha256.Sum256([]byte(identity)), sha256.Sum256(value)
	return hex.EncodeToString(identityHash[:12]) + "." + hex.EncodeToString(valueHash[:12])
}

// hasMaxDedupIDs reports whether the redo stream has no room for more deduplication IDs. info.State.Subjects must list
// the subjects of the records.
func hasMaxDedupIDs(info *jetstream.StreamInfo) bool {
	count, limit := int(info.State.NumSubjects)-len(info.State.Subjects), maxDedupIDs
	if maxBytes := info.Config.MaxBytes; maxBytes > 0 {
		// An operator has limited the stream. Keep half of it free for records.
		limit = int(min(maxBytes/2/dedupIDBytes, maxDedupIDs))
	}
	return count >= limit || int64(info.State.Bytes) > stream.FreeBytes(info)
}
