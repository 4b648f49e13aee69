package backlog

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxPurgeMessages and maxPurgeBytes are the approximate size of one purge. The stream stores no messages while it
	// is being purged, so a long purge would delay all publishers.
	maxPurgeMessages, maxPurgeBytes = 10_000, 16 << 20
	// deleteBatchSize is the number of messages that deleteUnneeded examines at a time. If at least minPurgeMessages of
	// them share a subject, it purges that subject. It deletes the other messages one by one.
	deleteBatchSize, minPurgeMessages = 512, 16
)

// dropper carries out one plan.
type dropper struct {
	*Trimmer
	subs []subscription
	// cutsBySub maps the name of each subscription that loses messages to the cut that applies to it. If several cuts
	// apply, it holds the one that ends at the highest sequence.
	cutsBySub       map[string]*cut
	advanceDeadline time.Time
	// storedSeqsByPage is the cache of isStored.
	storedSeqsByPage map[uint64][]uint64
}

// drop drops the messages that p selects. It first deletes the messages that no other subscription can need. This step
// frees most of the space, and its cost does not depend on the number of subscriptions.
func (t *Trimmer) drop(p *plan) error {
	d := dropper{Trimmer: t, subs: p.subs, cutsBySub: make(map[string]*cut), storedSeqsByPage: make(map[uint64][]uint64)}
	for i := range p.cuts {
		c := &p.cuts[i]
		for _, s := range p.subs {
			if s.owner == c.owner && slices.Contains(s.filters, c.filter) && c.lastSeq() > d.floorAfterDrop(&s) {
				d.cutsBySub[s.name] = c
			}
		}
	}
	// A wildcard cannot be purged if another subscription needs any of its subjects. Such cuts are in the range of
	// sequences after mixedSeq and up to lastMixedSeq.
	mixedSeq, lastMixedSeq := uint64(math.MaxUint64), uint64(0)
	for _, c := range p.cuts {
		maxSeq := d.purgeableSeq(c.filter)
		if err := d.purgeInSteps(&c, maxSeq); err != nil {
			return err
		}
		if maxSeq < c.lastSeq() && hasWildcard(c.filter) {
			mixedSeq, lastMixedSeq = min(mixedSeq, c.segments[0].firstSeq-1), max(lastMixedSeq, c.lastSeq())
		}
	}
	if err := t.readHeaders(mixedSeq, lastMixedSeq, deleteBatchSize, d.deleteUnneeded); err != nil {
		return err
	}
	return d.advanceSubscriptions()
}

// floorAfterDrop returns the floor that s will have after the planned messages are dropped. The subscription will then
// need only messages with a higher sequence.
func (d *dropper) floorAfterDrop(s *subscription) uint64 {
	if c := d.cutsBySub[s.name]; c != nil {
		return c.lastSeq()
	}
	return s.floor
}

// purgeableSeq returns the sequence up to which no subscription needs the messages that match filter.
func (d *dropper) purgeableSeq(filter string) uint64 {
	seq := uint64(math.MaxUint64)
	for i := range d.subs {
		if s := &d.subs[i]; slices.ContainsFunc(s.filters, func(f string) bool { return router.Overlap(f, filter) }) {
			seq = min(seq, d.floorAfterDrop(s))
		}
	}
	return seq
}

// purgeInSteps deletes the messages that c selects, up to and including the sequence maxSeq. It sends several small
// purge requests, because one large request would delay the publishers.
func (d *dropper) purgeInSteps(c *cut, maxSeq uint64) error {
	if maxSeq < c.segments[0].firstSeq {
		return nil
	}
	for _, seq := range purgeSteps(c.segments) {
		if err := d.purge(c.filter, min(seq, maxSeq)); err != nil || seq >= maxSeq {
			return err
		}
	}
	return nil
}

// purgeSteps divides segments into purges of moderate size, and returns the last sequence of each.
func purgeSteps(segments []segment) (lastSeqs []uint64) {
	var count, bytes int64
	for i, s := range segments {
		count, bytes = count+s.count, bytes+s.bytes
		stepCount := uint64(max(count/maxPurgeMessages, bytes/maxPurgeBytes))
		if stepCount == 0 && i < len(segments)-1 {
			continue
		}
		for step := uint64(1); step < stepCount; step++ {
			lastSeqs = append(lastSeqs, s.firstSeq+(s.lastSeq-s.firstSeq)/stepCount*step)
		}
		lastSeqs, count, bytes = append(lastSeqs, s.lastSeq), 0, 0
	}
	return lastSeqs
}

// deleteUnneeded deletes each of the given messages if no subscription needs it once the plan is carried out.
func (d *dropper) deleteUnneeded(batch []storedMessage) error {
	seqsBySubject := make(map[string][]uint64)
	for _, m := range batch {
		seqsBySubject[m.subject] = append(seqsBySubject[m.subject], m.seq)
	}
	var deletions sync.WaitGroup
	defer deletions.Wait()
	for subject, seqs := range seqsBySubject {
		maxSeq := d.purgeableSeq(subject)
		seqs = slices.DeleteFunc(seqs, func(seq uint64) bool { return seq > maxSeq })
		if len(seqs) >= minPurgeMessages && !hasWildcard(subject) {
			if err := d.purge(subject, seqs[len(seqs)-1]); err != nil {
				return err
			}
			continue
		}
		for _, seq := range seqs {
			deletions.Go(func() {
				// A message that cannot be deleted is already gone, or is acked by advanceSubscriptions.
				if d.deleteMessage(seq) == nil {
					d.droppedCount.Add(1)
				}
			})
		}
	}
	return nil
}

// deleteMessage deletes one message without overwriting its data.
func (d *dropper) deleteMessage(seq uint64) error {
	ctx, cancel := d.cfg.Client.WithTimeout(stream.APITimeout)
	defer cancel()
	request := map[string]any{"seq": seq, "no_erase": true}
	return d.cfg.Broker.CallAPI(ctx, "STREAM.MSG.DELETE."+d.cfg.Stream, request, &broker.APIResponse{})
}

// purge deletes the messages up to seq that match filter.
func (d *dropper) purge(filter string, seq uint64) error {
	ctx, cancel := d.cfg.Client.WithTimeout(stream.APITimeout)
	defer cancel()
	count, err := d.cfg.Broker.PurgeSubjectBefore(ctx, d.cfg.Stream, filter, seq+1)
	if err != nil {
		return fmt.Errorf("purging subject %s: %w", filter, err)
	}
	d.droppedCount.Add(count)
	return nil
}

func (d *dropper) request(subject string, data []byte, timeout time.Duration) (*nats.Msg, error) {
	ctx, cancel := d.cfg.Client.WithTimeout(timeout)
	defer cancel()
	return d.cfg.Broker.ControlConn.RequestWithContext(ctx, subject, data)
}

func hasWildcard(filter string) bool { return strings.ContainsAny(filter, "*>") }
