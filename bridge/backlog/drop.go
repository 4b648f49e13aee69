package backlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxPurgeMessages and maxPurgeBytes are the approximate size of one purge. The stream stores no messages while it
	// is being purged, so a long purge would delay all publishers.
	maxPurgeMessages, maxPurgeBytes = 10_000, 16 << 20
	// maxSkipMessages limits one pull of messages that are dropped. So does skipBytes, plus the size of one message.
	maxSkipMessages, skipBytes = 256, 1 << 20
	// maxAcksInFlight is the number of acks that are sent before waiting for JetStream.
	maxAcksInFlight = 1024
	// ackTimeout limits that wait. If two nodes ack the same message, a NATS cluster confirms only one of the acks.
	ackTimeout = time.Second
)

// dropper carries out one plan.
type dropper struct {
	*Trimmer
	subs []subscription
	// cutsBySub holds the latest cut of each subscription that loses messages, by name.
	cutsBySub  map[string]*cut
	purgedSeqs map[string]uint64 // the sequence up to which each filter or subject was purged
}

// drop drops the messages that p selects. After an error it continues with the other subscriptions.
func (t *Trimmer) drop(p *plan) (err error) {
	d := dropper{Trimmer: t, subs: p.subs, cutsBySub: make(map[string]*cut), purgedSeqs: make(map[string]uint64)}
	for i := range p.cuts {
		c := &p.cuts[i]
		for _, s := range p.subs {
			if s.owner == c.owner && slices.Contains(s.filters, c.filter) && c.lastSeq() > d.floorAfterDrop(&s) {
				d.cutsBySub[s.name] = c
			}
		}
	}
	for i := range p.cuts {
		if err := d.purge(p.cuts[i].filter, p.cuts[i].segments); err != nil {
			return err
		}
	}
	subs, err := t.listSubscriptions() // A purge advances the subscriptions whose oldest messages it removes.
	for _, s := range subs {
		c := d.cutsBySub[s.name]
		if c == nil {
			continue
		}
		if advanceErr := d.advance(s, c); advanceErr == nil {
			t.ledger.droppedSeqs[s.name] = c.lastSeq()
		} else if !errors.Is(advanceErr, jetstream.ErrConsumerNotFound) {
			err = fmt.Errorf("dropping the messages of consumer %s: %w", s.name, advanceErr)
		}
	}
	return err
}

// floorAfterDrop returns the sequence up to which s needs no message once the plan is carried out.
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

// purge deletes the messages in segments that match filter, up to the first one that a subscription may still need.
func (d *dropper) purge(filter string, segments []segment) error {
	maxSeq := d.purgeableSeq(filter)
	for _, seq := range purgeSteps(segments) {
		if seq = min(seq, maxSeq); seq < segments[0].firstSeq || seq <= d.purgedSeqs[filter] {
			continue
		}
		count, err := d.purgeUpTo(filter, seq)
		if err != nil {
			return fmt.Errorf("purging subject %s: %w", filter, err)
		}
		d.droppedCount.Add(count)
		d.purgedSeqs[filter] = seq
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

// purgeUpTo deletes the messages up to seq that match filter, and returns their number. It does not use the client
// library's Purge, which does not return that number.
func (d *dropper) purgeUpTo(filter string, seq uint64) (uint64, error) {
	request, err := json.Marshal(jetstream.StreamPurgeRequest{Subject: filter, Sequence: seq + 1})
	if err != nil {
		return 0, err
	}
	m, err := d.request(d.cfg.Client.APIPrefix+"STREAM.PURGE."+d.cfg.Stream, request, stream.APITimeout)
	if err != nil {
		return 0, err
	}
	var response struct {
		Error  *jetstream.APIError `json:"error"`
		Purged uint64              `json:"purged"`
	}
	if err := json.Unmarshal(m.Data, &response); err != nil || response.Error == nil {
		return response.Purged, err
	}
	return 0, response.Error
}

func (d *dropper) request(subject string, data []byte, timeout time.Duration) (*nats.Msg, error) {
	ctx, cancel := d.cfg.Client.WithTimeout(timeout)
	defer cancel()
	return d.cfg.Broker.ControlConn.RequestWithContext(ctx, subject, data)
}

// advance acks the messages of s up to the end of c. JetStream deletes those that no other subscription needs.
//
// Resetting the consumer would be faster. But JetStream cannot reset a consumer that started with new messages, and a
// reset would move the consumer backwards if its client or another node had advanced it in the meantime.
func (d *dropper) advance(s subscription, c *cut) (err error) {
	if s.undeliveredCount > 0 && s.deliveredSeq < c.lastSeq() {
		if err := d.skipUndelivered(s, c); err != nil {
			return err
		}
		if s, err = d.fetchSubscription(s.name); err != nil {
			return err
		}
	}
	return d.ackDelivered(s, c.lastSeq())
}

// skipUndelivered pulls and acks the messages of s up to the end of c. It requeues later messages that it receives.
func (d *dropper) skipUndelivered(s subscription, c *cut) error {
	maxBytes := int(d.cfg.Broker.ControlConn.MaxPayload()) + skipBytes
	for seq := s.deliveredSeq; seq < c.lastSeq(); {
		var ackSubjects, nackSubjects []string
		countsBySubject := make(map[string]int)
		count, err := d.pull(s.name, int(min(maxSkipMessages, c.lastSeq()-seq)), maxBytes, func(m *nats.Msg, messageSeq uint64) {
			if seq = max(seq, messageSeq); messageSeq > c.lastSeq() {
				nackSubjects = append(nackSubjects, m.Reply)
			} else {
				ackSubjects = append(ackSubjects, m.Reply)
				countsBySubject[m.Subject]++
			}
		})
		if err := errors.Join(err, d.respond(ackSubjects, "+ACK"), d.respond(nackSubjects, "-NAK")); err != nil || count == 0 {
			return err
		}
		d.droppedCount.Add(uint64(len(ackSubjects)))
		// A wildcard cannot be purged if another subscription needs any of its subjects. Purging the busiest of the
		// other subjects is much faster than pulling its messages for each subscription.
		busiestSubject := ""
		for subject, count := range countsBySubject {
			if count > countsBySubject[busiestSubject] && !strings.ContainsAny(subject, "*>") && d.purgeableSeq(subject) >= c.lastSeq() {
				busiestSubject = subject
			}
		}
		if busiestSubject != "" {
			if err := d.purge(busiestSubject, c.segments); err != nil {
				return err
			}
		}
	}
	return nil
}

// ackDelivered acks the unacked messages of s up to lastSeq. JetStream does not list them, so ackDelivered acks every
// sequence above the ack floor. The server identifies a message only by the stream sequence in the ack subject.
func (d *dropper) ackDelivered(s subscription, lastSeq uint64) error {
	lastSeq = min(lastSeq, s.deliveredSeq)
	for seq := max(s.floor, d.ledger.droppedSeqs[s.name]); seq < lastSeq && s.unackedCount > 0; seq = max(seq, s.floor) {
		var ackSubjects []string
		for ; seq < lastSeq && len(ackSubjects) < maxAcksInFlight; seq++ {
			ackSubjects = append(ackSubjects, fmt.Sprintf("$JS.ACK.%s.%s.1.%d.%d.1.0", d.cfg.Stream, s.name, seq+1, s.deliveryCount))
		}
		unackedCount := s.unackedCount
		err := d.respond(ackSubjects, "+ACK")
		if err == nil {
			s, err = d.fetchSubscription(s.name)
		}
		if err != nil {
			return err
		}
		d.droppedCount.Add(uint64(max(unackedCount-s.unackedCount, 0)))
	}
	return nil
}

// respond sends an ack or a nack to each subject, and waits until JetStream has processed them or ackTimeout
// has passed.
func (d *dropper) respond(ackSubjects []string, payload string) (err error) {
	for i, subject := range ackSubjects {
		if i < len(ackSubjects)-1 {
			err = d.cfg.Broker.ControlConn.Publish(subject, []byte(payload))
		} else if _, err = d.request(subject, []byte(payload), ackTimeout); errors.Is(err, context.DeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
