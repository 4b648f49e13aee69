package redo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/window"
	"github.com/natstomp/natstomp/bridge/share"
)

const (
	// maxDedupIDs is the number of stored deduplication IDs at which transactions with IDs are rejected.
	maxDedupIDs = 2_000_000
	// dedupIDBytes is about the room that one ID needs in the redo stream.
	dedupIDBytes = 256
	// ownerCountMaxAge is how long the count of a user's IDs is reused. Counting a million IDs is slow.
	ownerCountMaxAge = 30 * time.Second
)

var (
	// ErrTooManyIDs means that the redo stream has no room for more deduplication IDs. Transactions that have IDs are
	// rejected until older IDs have expired.
	ErrTooManyIDs = errors.New("too many transaction deduplication IDs are stored")
	// ErrIDShare is like ErrTooManyIDs, but applies only to an owner who has reached its share of the IDs.
	ErrIDShare = errors.New("the user has reached its share of the transaction deduplication IDs")
)

// ClientDedupID returns the deduplication ID for a value that a client has chosen. The IDs of different identities
// never collide. All IDs of one identity have the same first token, so that they can be counted.
func ClientDedupID(identity string, value []byte) string {
	identityHash, valueHash := sha256.Sum256([]byte(identity)), sha256.Sum256(value)
	return hex.EncodeToString(identityHash[:12]) + "." + hex.EncodeToString(valueHash[:12])
}

// dedupIDUsage is what this node knows about the stored deduplication IDs. It is safe for concurrent use.
type dedupIDUsage struct {
	mu           sync.Mutex
	count, limit int  // guarded by mu; as of the last scan of the redo stream
	isFull       bool // guarded by mu
	// countsByIdentity holds the counts that were requested since countsResetAt, by the first token of the IDs. Both
	// fields are guarded by mu.
	countsByIdentity map[string]func() (int, error)
	countsResetAt    time.Time
}

// update records the state of the redo stream. info.State.Subjects must list the subjects of the records.
func (u *dedupIDUsage) update(info *jetstream.StreamInfo) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.count, u.limit = int(info.State.NumSubjects)-len(info.State.Subjects), maxDedupIDs
	if maxBytes := info.Config.MaxBytes; maxBytes > 0 {
		// An operator has limited the stream. Keep half of it free for records.
		u.limit = int(min(maxBytes/2/dedupIDBytes, maxDedupIDs))
	}
	u.isFull = u.count >= u.limit || int64(info.State.Bytes) > window.FreeBytes(info)
	if time.Since(u.countsResetAt) > ownerCountMaxAge {
		u.countsByIdentity, u.countsResetAt = make(map[string]func() (int, error)), time.Now()
	}
}

// checkRoomForDedupIDs returns ErrTooManyIDs or ErrIDShare if the IDs of tx may not be stored. It asks NATS only when
// all users together have more IDs than one user's share.
func (l *Log) checkRoomForDedupIDs(tx Transaction) error {
	if len(tx.DedupIDs) == 0 {
		return nil
	}
	identityToken, _, _ := strings.Cut(tx.DedupIDs[0], ".")
	u := &l.dedupIDs
	u.mu.Lock()
	isFull, shareLimit := u.isFull, share.Limit(tx.Owner, u.limit, l.cfg.UserShare)
	var countIDs func() (int, error)
	if shareLimit > 0 && u.count >= shareLimit {
		if countIDs = u.countsByIdentity[identityToken]; countIDs == nil {
			countIDs = sync.OnceValues(func() (int, error) { return l.countDedupIDs(identityToken) })
			u.countsByIdentity[identityToken] = countIDs
		}
	}
	u.mu.Unlock()
	if isFull {
		return ErrTooManyIDs
	}
	if countIDs == nil {
		return nil
	}
	count, err := countIDs()
	if err != nil {
		u.mu.Lock()
		delete(u.countsByIdentity, identityToken)
		u.mu.Unlock()
	} else if count >= shareLimit {
		err = ErrIDShare
	}
	return err
}

// countDedupIDs returns the number of stored IDs with the given first token. The stream's info can count subjects only
// by listing them, so countDedupIDs creates a consumer instead. JetStream removes that consumer automatically.
func (l *Log) countDedupIDs(identityToken string) (count int, err error) {
	err = l.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		consumer, err := l.cfg.Broker.JS.CreateConsumer(ctx, redoStreamName, jetstream.ConsumerConfig{
			FilterSubject: l.recordStream.DedupMarkerSubject(identityToken + ".*"), AckPolicy: jetstream.AckNonePolicy,
			InactiveThreshold: time.Second, MemoryStorage: true, Replicas: 1,
		})
		if err == nil {
			count = int(consumer.CachedInfo().NumPending)
		}
		return err
	})
	return count, err
}
