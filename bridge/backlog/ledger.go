package backlog

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// readerPrefix starts the names of the temporary consumers with which the ledger is read.
	readerPrefix = "sizes_"
	// readerTimeout is how long the reader of a crashed node stays. Until then the stream keeps messages for it.
	readerTimeout = 10 * time.Second
	// maxReadMessages and maxReadBytes limit one pull of headers.
	maxReadMessages, maxReadBytes = 4096, 1 << 20
	// recordOverheadBytes is what JetStream's file store adds to the subject, headers and body of a message.
	recordOverheadBytes = 34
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

// ledger records the sizes of the stored messages for each subject filter that a subscription has. Its memory depends
// on the number of filters, not on the number of messages or subjects. It does not notice that a message is deleted, so
// its sizes are upper bounds.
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
// firstSeq is the first sequence in the stream. track raises the floors in subs to what is known to be dropped.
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
		if strings.ContainsAny(filter, "*>") {
			l.wildcardFilters = append(l.wildcardFilters, f)
		}
	}
}

// add records a message for all filters that match its subject. Messages must be added in stream order.
func (l *ledger) add(subject string, seq uint64, size int64) {
	l.readSeq = seq
	if f := l.sizesByFilter[subject]; f != nil && !strings.ContainsAny(subject, "*>") {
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
	if t.ledger.readSeq >= m.lastSeq {
		return subs, nil
	}
	return subs, t.readSizes(m.lastSeq)
}

// readSizes adds the messages up to lastSeq to the ledger.
//
// Reading also deletes the messages that no subscription needs, because JetStream checks that on each delivery. Such
// messages remain when a subscription with a long backlog is deleted.
func (t *Trimmer) readSizes(lastSeq uint64) error {
	l, js, name := t.ledger, t.cfg.Broker.JS, readerPrefix+rand.Text()
	ctx, cancel := t.cfg.Client.WithTimeout(stream.APITimeout)
	defer cancel()
	defer func() {
		ctx, cancel := t.cfg.Client.WithTimeout(stream.APITimeout)
		defer cancel()
		_ = js.DeleteConsumer(ctx, t.cfg.Stream, name) // If this fails, the consumer expires after readerTimeout.
	}()
	_, err := js.CreateConsumer(ctx, t.cfg.Stream, jetstream.ConsumerConfig{
		Name: name, Description: "natstomp measures the backlogs of durable subscriptions",
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: l.readSeq + 1,
		AckPolicy: jetstream.AckNonePolicy, HeadersOnly: true, MemoryStorage: true, InactiveThreshold: readerTimeout,
	})
	if err != nil {
		return fmt.Errorf("creating a consumer to measure the backlogs: %w", err)
	}
	for l.readSeq < lastSeq {
		count, err := t.pull(name, maxReadMessages, maxReadBytes, func(m *nats.Msg, seq uint64) {
			if seq > lastSeq {
				l.readSeq = lastSeq
			} else if seq > l.readSeq {
				l.add(m.Subject, seq, storedSize(m))
			}
		})
		if err != nil {
			return err
		}
		if count == 0 {
			l.readSeq = lastSeq
		}
	}
	return nil
}

// storedSize returns the bytes that a message takes in the stream, given its delivery without the body.
func storedSize(m *nats.Msg) int64 {
	// JetStream appends this header. A publisher can have set an earlier one.
	sizeText := message.LastHeaderValue(m.Header, nats.MsgSize)
	bodySize, _ := strconv.ParseInt(sizeText, 10, 64) // The text is a number unless the headers are malformed.
	return int64(m.Size()-len(m.Reply)-len(nats.MsgSize+": \r\n")-len(sizeText)) + bodySize + recordOverheadBytes
}
