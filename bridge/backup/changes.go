package backup

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// This file finds out how a stream has changed since the previous pass; see moment.go.

const (
	// maxBufferedBytes is the size at which the new messages of a stream become an entry of the file.
	maxBufferedBytes = 512 << 10
	// JetStream can list the sequences that are missing between the messages of a stream. The list has no pages, so it
	// is requested only up to these lengths.
	maxListedGaps, maxListedGapsWhileHeld = 1_000_000, 50_000
)

// trackedStream is what a backup has saved of a stream so far. The zero value stands for a stream that is left out.
type trackedStream struct {
	savedStream
	kind      streamKind
	createdAt time.Time
	// The copy covers the sequences up to lastSeq. Those before firstSeq are removed.
	firstSeq, lastSeq uint64
	// messages holds the saved messages that are not known to be removed. Markers do not count, because a restore
	// selects them by their transaction.
	messages sequenceSet
	// These are the consumers of a topic stream; see updateConsumers.
	subscriptions, nativeConsumers []consumerState
	hasReadNativeConsumers         bool
}

// track records that a message has been saved.
func (t *trackedStream) track(m *archive.Header) {
	if isMessageSubject(m.Name) {
		t.messages.add(m.Sequence)
	}
}

// saveNewMessages saves the messages that the stream has gained.
func (c *creation) saveNewMessages(ctx context.Context, t *trackedStream, info *jetstream.StreamInfo) error {
	var (
		buffer bytes.Buffer
		out    *snapshotWriter
		saved  []*archive.Header
	)
	state := server.StreamState{FirstSeq: max(t.lastSeq+1, info.State.FirstSeq), LastSeq: info.State.LastSeq}
	flush := func() error {
		if out == nil {
			return nil
		}
		if err := out.finish(); err != nil {
			return err
		}
		entry, err := c.addEntry(info.Config.Name, buffer.Bytes())
		if err != nil {
			return err
		}
		// The copy changes only here, so that another attempt can continue after an error.
		t.MessageEntries = append(t.MessageEntries, entry)
		for _, m := range saved {
			t.track(m)
			t.lastSeq = m.Sequence
		}
		buffer.Reset()
		out = nil
		saved = nil
		return nil
	}
	var data []byte
	err := c.streams.ReadAll(ctx, info, state.FirstSeq, func(m broker.StoredMessage) error {
		if out == nil {
			out = newSnapshotWriter(&buffer, state)
		}
		header := &archive.Header{
			Name: m.Subject, Sequence: m.Sequence, Timestamp: m.StoredAt,
			HeaderSize: int64(len(m.Header)), PayloadSize: int64(len(m.Body)),
		}
		data = append(append(data[:0], m.Header...), m.Body...)
		out.write(header, data)
		saved = append(saved, header)
		if buffer.Len() >= maxBufferedBytes {
			return flush()
		}
		return out.err
	})
	if err == nil {
		err = flush()
	}
	if err == nil {
		t.lastSeq = info.State.LastSeq
	}
	return err
}

// noteRemovedMessages finds the saved messages that the stream has lost. It is called after saveNewMessages.
func (c *creation) noteRemovedMessages(ctx context.Context, p pass, t *trackedStream, info *jetstream.StreamInfo) error {
	t.firstSeq = min(max(t.firstSeq, info.State.FirstSeq), t.lastSeq+1)
	t.messages = t.messages.from(t.firstSeq)
	gaps, err := c.findGaps(ctx, p, t, info)
	if err != nil {
		return err
	}
	t.Removed = append(t.Removed, t.messages.remove(gaps)...)
	gaps = nil
	for _, acked := range p.acked[info.Config.Name] {
		if acked.Sequence < t.firstSeq || t.messages.count(acked.Sequence, acked.Sequence) == 0 {
			continue
		}
		m, err := c.cfg.Broker.GetFromLeader(ctx, info.Config.Name, map[string]any{"seq": acked.Sequence})
		if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && m.Time.UnixNano() == acked.StoredAt {
			gaps = append(gaps, sequenceRange{acked.Sequence, acked.Sequence})
		} else if err != nil {
			return err
		}
	}
	t.Removed = append(t.Removed, t.messages.remove(gaps)...)
	return nil
}

// findGaps returns sequences after t.firstSeq that have no message any more.
func (c *creation) findGaps(ctx context.Context, p pass, t *trackedStream, info *jetstream.StreamInfo) ([]sequenceRange, error) {
	savedCount := t.messages.count(t.firstSeq, t.lastSeq)
	hasNoMarkers := t.kind == queueStream && info.State.NumSubjects == 1 || t.kind == topicStream
	switch gapCount := info.State.NumDeleted; {
	case gapCount == 0 || savedCount == 0 || hasNoMarkers && savedCount == info.State.Msgs:
		return nil, nil
	case gapCount <= maxListedGapsWhileHeld || gapCount <= maxListedGaps && !p.isLast:
		return c.listGaps(ctx, info.Config.Name)
	case t.kind == topicStream:
		return nil, nil // The positions of the subscriptions say which messages are consumed.
	}
	s := gapSearch{Node: c.Node, streamName: info.Config.Name, subject: ">", saved: t.messages}
	if i := slices.IndexFunc(info.Config.Subjects, isMessageSubject); i >= 0 {
		s.subject = info.Config.Subjects[i]
	}
	storedCount, err := stream.CountFrom(ctx, c.cfg.Broker, s.streamName, s.subject, t.firstSeq)
	if err == nil {
		err = s.search(ctx, sequenceRange{t.firstSeq, t.lastSeq}, storedCount, 0)
	}
	return s.gaps, err
}

func isMessageSubject(subject string) bool { return !strings.HasPrefix(subject, internalSubjectPrefix) }

// listGaps asks JetStream for all gaps of a stream.
func (n *Node) listGaps(ctx context.Context, streamName string) ([]sequenceRange, error) {
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	var info struct {
		broker.APIResponse
		jetstream.StreamInfo
	}
	err := n.cfg.Broker.CallAPI(ctx, "STREAM.INFO."+streamName, map[string]any{"deleted_details": true}, &info)
	if _, err := stream.FromLeader(&info.StreamInfo, err); err != nil {
		return nil, err
	}
	var gaps sequenceSet
	for _, sequence := range info.State.Deleted {
		gaps.add(sequence)
	}
	// The head of the stream may have moved past some of the gaps since the caller has looked.
	return append(gaps, sequenceRange{1, max(info.State.FirstSeq, 1) - 1}), nil
}

// gapSearch finds the removed messages of a stream that has too many gaps to list them. It halves each range in which
// the stream has fewer messages than the copy, so its cost depends on the changes and hardly on the size.
type gapSearch struct {
	*Node
	streamName, subject string
	saved               sequenceSet
	gaps                []sequenceRange
}

// search searches r. countFrom and countAfter are the numbers of stored messages from the start of r on, and after its
// end. They can be outdated, and only guide the search. Each gap is confirmed by the stream's leader.
func (s *gapSearch) search(ctx context.Context, r sequenceRange, countFrom, countAfter uint64) error {
	if savedCount := s.saved.count(r.First, r.Last); savedCount == 0 || savedCount+countAfter <= countFrom {
		return nil
	}
	middle := r.First + (r.Last-r.First)/2
	next, err := s.findNext(ctx, middle)
	if err != nil {
		return err
	}
	s.gaps = append(s.gaps, sequenceRange{middle, min(next-1, r.Last)})
	count, err := stream.CountFrom(ctx, s.cfg.Broker, s.streamName, s.subject, middle)
	if err != nil {
		return err
	}
	if err := s.search(ctx, sequenceRange{r.First, middle - 1}, countFrom, count); err != nil {
		return err
	}
	return s.search(ctx, sequenceRange{next + 1, r.Last}, count-min(count, s.saved.count(next, next)), countAfter)
}

// findNext returns the lowest sequence from first on that has a message, or a very high one if there is none.
func (s *gapSearch) findNext(ctx context.Context, first uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	m, err := s.cfg.Broker.GetFromLeader(ctx, s.streamName, map[string]any{"seq": first, "next_by_subj": ">"})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return math.MaxInt64, nil
	}
	return m.Sequence, err
}
