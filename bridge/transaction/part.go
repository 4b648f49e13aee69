package transaction

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// dedupMarkerBytes is an upper bound on the room that a marker needs in a stream.
	dedupMarkerBytes = 512
	// maxReservationAttempts limits how often reserveRoom starts again because one of the queues was deleted meanwhile.
	// That keeps happening if each of the queues can only be created by evicting another one.
	maxReservationAttempts = 3
)

// part is the messages of a transaction that go to one stream. All messages to topics form one more part.
type part struct {
	streamName string // empty for the messages to topics
	sends      []bridge.Send

	// The following fields describe the current attempt to apply the transaction.
	progress      *progress    // nil if it is unknown how many messages are stored
	notedProgress *progress    // the content of the part's last progress note; nil if it has none
	hasMarker     bool         // the stream holds the marker, which shows that the part is finished
	batch         bridge.Batch // the messages that this attempt publishes, if any
	err           error        // why the part is not finished
	lookupFailed  bool         // err comes from examining the stream, so this attempt has not tried to store the part
}

// progress says how much of a part is stored. Its JSON form is the content of a progress note, a message that is stored
// beside the redo record. Unlike a marker, a note survives the deletion of the part's queue.
type progress struct {
	// StoredCount is the number of messages, from the start of the part, that must not be stored again.
	StoredCount int `json:"stored"`
	// IsLowerBound is true if further messages may have been stored and then consumed.
	IsLowerBound bool `json:"lower_bound,omitempty"`
}

// unstoredSends returns the messages that are not known to be stored.
func (p *part) unstoredSends() []bridge.Send {
	if p.progress == nil {
		return p.sends
	}
	return p.sends[min(p.progress.StoredCount, len(p.sends)):]
}

func (p *part) isFinished() bool { return len(p.unstoredSends()) == 0 }

func (p *part) markFinished() { p.progress, p.err = &progress{StoredCount: len(p.sends)}, nil }

// recordResult records the result of publishing the part's messages together with their marker.
func (p *part) recordResult(err error) {
	var incomplete *stream.IncompleteBatchError
	switch p.err = err; {
	case err == nil || errors.Is(err, stream.ErrDuplicate):
		p.markFinished()
		p.hasMarker = true
	case errors.As(err, &incomplete):
		if p.progress = (&progress{StoredCount: incomplete.StoredCount}); p.isFinished() {
			p.err = nil // Only the marker was rejected.
		}
	}
}

// streamKey stands for the name of a stream, which is expensive to compute.
type streamKey struct {
	pattern router.Pattern
	channel string // empty if the destinations of this kind share a stream
}

func streamKeyOf(route *router.Route) streamKey {
	if route.Pattern == router.Store || route.IsSessionQueue {
		return streamKey{pattern: route.Pattern}
	}
	return streamKey{route.Pattern, route.Channel}
}

// splitIntoParts groups messages by stream. The parts are sorted by stream name, with the messages to topics last.
// Progress notes refer to a part by its index, so this order belongs to the storage format.
func splitIntoParts(sends []bridge.Send) []*part {
	counts := make(map[streamKey]int)
	for i := range sends {
		counts[streamKeyOf(&sends[i].Route)]++
	}
	var parts []*part
	topics, partsByKey := &part{}, make(map[streamKey]*part)
	for _, s := range sends {
		p := topics
		if key := streamKeyOf(&s.Route); key.pattern != router.Events {
			if p = partsByKey[key]; p == nil {
				p = &part{streamName: bridge.StreamName(s.Route), sends: make([]bridge.Send, 0, counts[key])}
				partsByKey[key] = p
				parts = append(parts, p)
			}
		}
		p.sends = append(p.sends, s)
	}
	slices.SortFunc(parts, func(a, b *part) int { return cmp.Compare(a.streamName, b.streamName) })
	if len(topics.sends) > 0 {
		parts = append(parts, topics)
	}
	return parts
}

// newRecord returns the redo record for tx, without an ID. It leaves out the messages that need not be stored, and
// validates the messages to topics.
func (l *Log) newRecord(tx Transaction) (rec *redoRecord, err error) {
	rec = &redoRecord{createdAt: time.Now(), Transaction: tx}
	// The record keeps the order of the messages, so that it holds only one body for the copies of a message.
	if rec.Sends, err = l.cfg.Bridge.DropExpiredAndDuplicates(tx.Sends, rec.createdAt); err != nil {
		return nil, err
	}
	rec.parts = splitIntoParts(rec.Sends)
	for _, p := range rec.parts {
		for i := 0; p.streamName == "" && i < len(p.sends); i++ {
			if err := l.cfg.Bridge.CheckSize(rec.topicSend(p, i)); err != nil {
				return nil, err
			}
		}
	}
	return rec, nil
}

// streamParts returns all parts except the messages to topics.
func (rec *redoRecord) streamParts() []*part {
	if n := len(rec.parts); n > 0 && rec.parts[n-1].streamName == "" {
		return rec.parts[:n-1]
	}
	return rec.parts
}

// buildBatch builds the NATS messages that the part still has to store, and counts the marker's size too.
func (l *Log) buildBatch(rec *redoRecord, p *part) (err error) {
	p.batch, err = l.cfg.Bridge.NewBatch(p.unstoredSends(), rec.createdAt)
	p.batch.Bytes += dedupMarkerBytes
	return err
}

// reservation is the room that a part has been given in its stream.
type reservation struct {
	*part
	endClaim    func()
	isPublished bool // the stream releases the part's share of its PublishWindow
}

type reservations []reservation

// release ends all reservations. For a published part, the reserved room has already been used or freed.
func (rs reservations) release() {
	for _, r := range rs {
		if !r.isPublished {
			r.batch.Stream.PublishWindow.Release(len(r.batch.Messages)+1, r.batch.Bytes)
		}
		r.endClaim()
	}
}

// reserveRoom makes sure that a transaction can be applied, because it cannot be rolled back once it is committed. It
// creates the queues, builds and validates the messages, and reserves room for them. Until the reservations are
// released, this node does not delete the queues or give their room to other messages.
func (l *Log) reserveRoom(rec *redoRecord) (reservations, error) {
	for range maxReservationAttempts {
		for _, p := range rec.streamParts() {
			if err := l.buildBatch(rec, p); err != nil {
				return nil, err
			}
		}
		rs, err := l.admitBatches(rec)
		if err == nil {
			return rs, nil
		}
		if rs.release(); !errors.Is(err, stream.ErrStreamDeleted) {
			return nil, err
		}
	}
	return nil, ErrTooManyQueues
}

// admitBatches reserves room for each part, and chooses the parts to send as fast batches. On an error it also returns
// the reservations that it has made. All transactions reserve in the order of the stream names, so they cannot wait for
// each other in a cycle.
func (l *Log) admitBatches(rec *redoRecord) (rs reservations, err error) {
	rec.fastBatchStarts = make(map[string]uint64)
	for _, p := range rec.streamParts() {
		w := p.batch.Stream.PublishWindow
		admit, endClaim := w.Admit, w.Claim(0)
		if rec.isMove {
			admit = w.AdmitWithoutDrop
		}
		if err := admit(len(p.batch.Messages)+1, p.batch.Bytes, p.batch.Length); err != nil {
			endClaim()
			if p.streamName == sessionqueue.StreamName && errors.Is(err, stream.ErrQueueFull) {
				err = sessionqueue.ErrFull // It tells the client which limits apply.
			}
			return rs, err
		}
		rs = append(rs, reservation{part: p, endClaim: endClaim})
		cfg := &w.LastInfo().Config
		if err := stream.CheckStreamLimit(cfg, p.batch.Messages); err != nil {
			return rs, err
		}
		if cfg.AllowBatchPublish && !l.cfg.Broker.IsShared() {
			rec.fastBatchStarts[p.streamName] = p.batch.Stream.LastKnownSequence()
		}
	}
	return rs, nil
}
