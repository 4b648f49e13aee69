package storedtopic

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// This file admits SENDs to a stream that rejects messages at store.max_bytes.
//
// A SEND to the topic of a subscription must leave a tenth of what that subscription holds free. An abandoned
// subscription thus stops its own topics at about 90% of the limit, a second one at 90% of the rest, and so on.
//
// Measuring the subscriptions takes a round of the trimmer. A SEND starts one when half of the stream's reserve is
// used, and again each time that the free room has halved. Rejected SENDs start rounds too, but those spend at most a
// tenth of the time on measuring.

const (
	// StoreMaxBytes is the name of the limit on the messages of durable subscriptions, for stream.FullError.
	StoreMaxBytes = "store.max_bytes"
	// ampleFreeBytes is more than publishers can store between two checks. See MayBeFull.
	ampleFreeBytes = 4 << 30
	// reserveDivisor gives the reserve of a stream from its limit, and that of a subscription from what it holds.
	reserveDivisor = 10
)

// roomReview is what the latest round of makeRoom has found.
type roomReview struct {
	freeBytes int64
	holders   []*holder
	expiresAt time.Time
}

// isCurrent reports whether the holders need not be measured again. The review may be nil.
func (r *roomReview) isCurrent(freeBytes int64) bool {
	return r != nil && time.Now().Before(r.expiresAt) && freeBytes >= min(r.freeBytes, r.freeBytes/2)
}

// freeBytes returns the room below a stream's size limit. Without a limit, it is more than any stream has.
func freeBytes(info *jetstream.StreamInfo) int64 {
	if info.Config.MaxBytes <= 0 {
		return math.MaxInt64
	}
	return info.Config.MaxBytes - int64(info.State.Bytes)
}

// reserveBytes returns the room that the trimmer tries to keep free.
func reserveBytes(info *jetstream.StreamInfo) int64 {
	return max(info.Config.MaxBytes, 0) / reserveDivisor
}

// MayBeFull reports whether route is a topic whose stream rejects messages at its size limit, and may be near it. A
// message must then pass Admit, which makes room. Live subscribers would receive it even if JetStream rejected it.
func (m *Manager) MayBeFull(route router.Route) bool {
	var s *topicStream
	switch {
	case route.Pattern == router.Events:
		s = m.subjectIndex.Load().findStream(route.Subject)
	case route.Pattern == router.Store && route.Binding == nil:
		s = m.storeStream
	}
	if s == nil {
		return false
	}
	info := s.lastInfo.Load()
	return info != nil && stream.FreeBytes(info) < ampleFreeBytes
}

// Admit is like st.PublishWindow.Admit for messages to topics for which MayBeFull is true. It always checks for room.
// Before it returns a stream.FullError, it deletes the messages that no subscription needs, and moves the pins.
func (m *Manager) Admit(st *stream.Stream, messages []*nats.Msg, byteCount int) error {
	t := m.ownStream(st.Name).trimmer
	err := st.PublishWindow.AdmitLeaving(len(messages), byteCount, max(t.reviewThreshold(), t.reserveOf(messages)))
	if !errors.Is(err, stream.ErrQueueFull) {
		return err
	}
	start := time.Now()
	ctx, cancel := m.cfg.Streams.WithTimeout(m.cfg.Streams.PublishTimeout())
	defer cancel()
	for maxActivity := busy; errors.Is(err, stream.ErrQueueFull) && maxActivity <= pinned && ctx.Err() == nil; maxActivity++ {
		// If this fails, the stream stays full. The periodic rounds log such errors.
		_ = t.makeRoom(ctx, start, maxActivity, int64(byteCount))
		err = st.PublishWindow.AdmitLeaving(len(messages), byteCount, t.reserveOf(messages))
	}
	return err
}

// reviewThreshold returns the free room below which a SEND starts a round. It is 0 while SENDs would wait for a pause.
func (t *trimmer) reviewThreshold() int64 {
	info := t.stream.lastInfo.Load()
	if info == nil || t.isPaused.Load() {
		return 0
	}
	threshold := reserveBytes(info)
	if review := t.review.Load(); review != nil {
		threshold = min(threshold, max(review.freeBytes, freeBytes(info), 0))
	}
	return threshold / 2
}

// reserveOf returns the room that messages must leave free because of the subscriptions to their topics.
func (t *trimmer) reserveOf(messages []*nats.Msg) int64 {
	review := t.review.Load()
	if review == nil {
		return 0
	}
	for _, h := range review.holders { // The largest comes first.
		if slices.ContainsFunc(messages, func(m *nats.Msg) bool { return router.AnyCovers(h.filters, m.Subject) }) {
			return h.bytes / reserveDivisor
		}
	}
	return 0
}

// reviewRoom records the result of a round of makeRoom. After an error, the previous review stays.
func (r *trimRound) reviewRoom() (err error) {
	if err := r.refreshInfo(); err != nil {
		return err
	}
	review, start := &roomReview{freeBytes: freeBytes(r.info)}, time.Now()
	if review.freeBytes < reserveBytes(r.info)+r.wantedBytes {
		if r.review.Load().isCurrent(review.freeBytes) {
			return nil
		}
		if review.holders, err = r.findHolders(); err != nil {
			return err
		}
		review.expiresAt = time.Now().Add(10 * time.Since(start))
	}
	r.review.Store(review)
	return nil
}
