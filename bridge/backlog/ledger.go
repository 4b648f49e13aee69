package backlog

import (
	"slices"
	"time"

	"github.com/natstomp/natstomp/router"
)

const (
	// maxReadMessages is the number of messages that are read at a time.
	maxReadMessages = 4096
	// A segment normally holds at most 1/segmentsPerFilter of its filter's bytes. If a filter has more than
	// maxSegmentsPerFilter segments, the older ones are merged.
	segmentsPerFilter    = 128
	maxSegmentsPerFilter = 4 * segmentsPerFilter
)

// segment summarizes consecutive messages of one subject filter.
type segment struct {
	firstSeq, lastSeq uint64
	count, bytes      int64
	maxSize           int64 // size of the largest message
}

func (s *segment) extend(next segment) {
	s.lastSeq, s.count, s.bytes, s.maxSize = next.lastSeq, s.count+next.count, s.bytes+next.bytes, max(s.maxSize, next.maxSize)
}

// filterSizes records the sizes of the messages that match one subject filter.
type filterSizes struct {
	filter   string
	segments []segment // in stream order
	bytes    int64     // sum of the segments
}

// add records a message. limit is the stream's limit in bytes.
func (f *filterSizes) add(seq uint64, size, limit int64) {
	f.bytes += size
	f.segments = appendSegment(f.segments, segment{seq, seq, 1, size, size}, min(f.bytes, limit)/segmentsPerFilter)
	if len(f.segments) <= maxSegmentsPerFilter {
		return
	}
	// Any two neighbors among the merged segments are too large to merge, so at most 2*segmentsPerFilter+1 remain.
	older, newer := f.segments[:3*segmentsPerFilter], f.segments[3*segmentsPerFilter:]
	var merged []segment
	for _, s := range older {
		merged = appendSegment(merged, s, f.bytes/segmentsPerFilter)
	}
	f.segments = slices.Concat(merged, newer)
}

// appendSegment adds s to the last segment if the result has at most maxBytes, and appends it otherwise.
func appendSegment(segments []segment, s segment, maxBytes int64) []segment {
	if n := len(segments); n > 0 && segments[n-1].bytes+s.bytes <= maxBytes {
		segments[n-1].extend(s)
		return segments
	}
	return append(segments, s)
}

// forget removes the segments that end at or before seq.
func (f *filterSizes) forget(seq uint64) {
	for len(f.segments) > 0 && f.segments[0].lastSeq <= seq {
		f.bytes -= f.segments[0].bytes
		f.segments = f.segments[1:]
	}
}

// ledger records the sizes of the stored messages for each subscribed subject filter. Its memory use depends on the
// number of filters, not on the number of messages or subjects. It does not notice that a message is deleted, so its
// sizes are upper bounds.
type ledger struct {
	sizesByFilter   map[string]*filterSizes
	wildcardFilters []*filterSizes
	readSeq         uint64 // the messages up to this sequence are recorded
	// droppedSeqs maps the name of a subscription to the sequence up to which its messages were dropped. JetStream's
	// ack floor can stay below that sequence.
	droppedSeqs map[string]uint64
	updatedFor  measurement
	updatedAt   time.Time
}

// track makes the ledger record the filters of subs, and forgets everything that these subscriptions do not need.
// firstSeq is the first sequence in the stream. track raises the floors in subs to cover the messages that are known to
// be dropped.
func (l *ledger) track(subs []subscription, firstSeq uint64) {
	floors, droppedSeqs := make(map[string]uint64), make(map[string]uint64)
	for i := range subs {
		s := &subs[i]
		droppedSeqs[s.name] = l.droppedSeqs[s.name]
		s.floor = max(s.floor, droppedSeqs[s.name], max(firstSeq, 1)-1)
		for _, filter := range s.filters {
			if floor, ok := floors[filter]; !ok || s.floor < floor {
				floors[filter] = s.floor
			}
		}
	}
	oldSizes := l.sizesByFilter
	l.sizesByFilter, l.wildcardFilters, l.droppedSeqs = make(map[string]*filterSizes, len(floors)), nil, droppedSeqs
	for filter, floor := range floors {
		f := oldSizes[filter]
		if f == nil {
			f = &filterSizes{filter: filter}
		}
		f.forget(floor)
		l.sizesByFilter[filter] = f
		if hasWildcard(filter) {
			l.wildcardFilters = append(l.wildcardFilters, f)
		}
	}
}

// add records a message for all filters that match its subject. Messages must be added in stream order.
func (l *ledger) add(subject string, seq uint64, size int64) {
	l.readSeq = seq
	if f := l.sizesByFilter[subject]; f != nil && !hasWildcard(subject) {
		f.add(seq, size, l.updatedFor.limit)
	}
	for _, f := range l.wildcardFilters {
		if router.Covers(f.filter, subject) {
			f.add(seq, size, l.updatedFor.limit)
		}
	}
}

// updateLedger records the messages up to m.lastSeq and returns the subscriptions. m must have been measured before the
// call. A subscription that is missing from the result was then created later, and needs none of these messages.
func (t *Trimmer) updateLedger(m measurement) ([]subscription, error) {
	subs, err := t.listSubscriptions()
	if err != nil {
		return nil, err
	}
	if t.ledger == nil {
		t.ledger = &ledger{}
	}
	t.ledger.updatedFor, t.ledger.updatedAt = m, time.Now()
	t.ledger.track(subs, m.firstSeq)
	err = t.readHeaders(t.ledger.readSeq, m.lastSeq, maxReadMessages, func(batch []storedMessage) error {
		for _, m := range batch {
			t.ledger.add(m.subject, m.seq, m.size)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	t.ledger.readSeq = max(t.ledger.readSeq, m.lastSeq)
	return subs, nil
}
