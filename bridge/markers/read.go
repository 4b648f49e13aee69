package markers

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// maxMeasureAttempts and measureRetryDelay limit the wait for a node to finish deleting markers. A crashed node
	// never finishes.
	maxMeasureAttempts, measureRetryDelay = 5, 10 * time.Millisecond
)

// ledgerCopy is the content of the ledger up to lastSeq. It is immutable.
type ledgerCopy struct {
	createdAt time.Time
	lastSeq   uint64
	entries   map[string]Entry // by stream name
	isStale   bool             // the last refresh has failed
}

// Refresh reads the entries that have changed since the last call. If the ledger does not respond or is among
// offlineStreams, the known entries remain, and Measure does not ask for newer ones.
func (l *Ledger) Refresh(ctx context.Context, offlineStreams []string) {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	old := l.copy.Load()
	c := *old
	if c.isStale = true; !slices.Contains(offlineStreams, StreamName) {
		s, err := l.broker.JS.Stream(ctx, StreamName)
		if err == nil {
			c, err = l.readChanges(ctx, c, s.CachedInfo())
		} else if errors.Is(err, jetstream.ErrStreamNotFound) {
			c, err = ledgerCopy{}, nil
		}
		c.isStale = err != nil
	}
	// If another call has finished meanwhile, keep the newer of the two copies.
	for !l.copy.CompareAndSwap(old, &c) {
		if old = l.copy.Load(); old.lastSeq >= c.lastSeq {
			return
		}
	}
}

// readChanges returns an updated copy. After an error it returns old.
func (l *Ledger) readChanges(ctx context.Context, old ledgerCopy, info *jetstream.StreamInfo) (ledgerCopy, error) {
	c := ledgerCopy{createdAt: info.Created}
	if old.createdAt.Equal(info.Created) && uint64(len(old.entries)) <= info.State.Msgs { // No entry was pruned.
		if c.lastSeq = old.lastSeq; old.lastSeq >= info.State.LastSeq {
			return old, nil
		}
		c.entries = maps.Clone(old.entries)
	}
	if c.entries == nil {
		c.entries = make(map[string]Entry)
	}
	// Read beyond LastSeq, because an entry that is replaced meanwhile moves there.
	err := stream.Scan(ctx, l.broker, StreamName, nil, c.lastSeq+1, math.MaxInt64, math.MaxInt, func(m *nats.Msg, seq uint64) {
		c.entries[strings.TrimPrefix(m.Subject, subjectPrefix)], c.lastSeq = decodeEntry(m.Data), seq
	})
	if err != nil {
		return old, err
	}
	c.lastSeq = max(c.lastSeq, info.State.LastSeq)
	return c, nil
}

// Entry returns the entry of a stream as of the last Refresh.
func (l *Ledger) Entry(streamName string) Entry {
	c := l.copy.Load()
	e := c.entries[streamName]
	e.IsStale = c.isStale
	return e
}

// Measure calls readState, which reads the state of a stream, and returns the entry that matches that state. It calls
// readState again if markers were deleted meanwhile, and sets Entry.IsStale if it gives up. It returns only the errors
// of readState.
func (l *Ledger) Measure(ctx context.Context, streamName string, readState func() error) (Entry, error) {
	before := l.Entry(streamName)
	for attempt := 1; ; attempt++ {
		if err := readState(); err != nil || before.IsStale {
			return before, err
		}
		readCtx, cancel := context.WithTimeout(ctx, ledgerTimeout)
		after, _, err := l.read(readCtx, streamName)
		cancel()
		before.IsStale = err != nil && !errors.Is(err, jetstream.ErrStreamNotFound)
		if err != nil || after == before && !after.IsDeleting() {
			return before, nil
		}
		if attempt == maxMeasureAttempts {
			before.IsStale = true
			return before, nil
		}
		if before = after; after.IsDeleting() {
			time.Sleep(measureRetryDelay)
		}
	}
}
