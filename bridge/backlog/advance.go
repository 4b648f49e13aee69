package backlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// advanceTimeout is how long one plan may spend on acks. Acks must not delay the next plan, but their cost grows
	// with the number of subscriptions, which users control. The next plan selects the remaining messages again.
	advanceTimeout = 2 * time.Second
	// maxSkipMessages limits the messages in one pull of skipUndelivered. The pull's size is limited to skipBytes plus
	// one message.
	maxSkipMessages, skipBytes = 256, 1 << 20
	// maxAcksInFlight is the number of acks that are sent before waiting for JetStream.
	maxAcksInFlight = 1024
	// ackTimeout limits that wait. If two nodes ack the same message, a NATS cluster confirms only one of the acks.
	ackTimeout = time.Second
)

// advanceSubscriptions drops the selected messages that could not be deleted. After an error it continues with the
// other subscriptions.
func (d *dropper) advanceSubscriptions() error {
	subs, err := d.listSubscriptions() // A purge advances the subscriptions whose oldest messages it removes.
	d.advanceDeadline = time.Now().Add(advanceTimeout)
	for _, s := range subs {
		c := d.cutsBySub[s.name]
		if c == nil {
			continue
		}
		switch advanceErr := d.advance(s, c); {
		case !d.hasTimeLeft():
			return errors.Join(err, advanceErr)
		case advanceErr == nil:
			d.ledger.droppedSeqs[s.name] = c.lastSeq()
		case !errors.Is(advanceErr, jetstream.ErrConsumerNotFound):
			err = fmt.Errorf("dropping the messages of consumer %s: %w", s.name, advanceErr)
		}
	}
	return err
}

func (d *dropper) hasTimeLeft() bool { return time.Now().Before(d.advanceDeadline) }

// advance acks the messages of s up to the end of c. JetStream deletes those that no other subscription needs.
//
// Resetting the consumer would be faster. But JetStream cannot reset a consumer that started with new messages, and a
// reset would move the consumer backwards if its client or another node had advanced it in the meantime.
func (d *dropper) advance(s subscription, c *cut) (err error) {
	if s.undeliveredCount > 0 && s.deliveredSeq < c.lastSeq() {
		if err := d.skipUndelivered(s, c.lastSeq()); err != nil {
			return err
		}
		if s, err = d.fetchSubscription(s.name); err != nil {
			return err
		}
	}
	return d.ackDelivered(s, c.lastSeq())
}

// skipUndelivered pulls and acks the messages of s up to lastSeq. If it receives later messages, it requeues them.
// Requeuing flags a message as redelivered, so it pulls at most s.undeliveredCount new messages.
func (d *dropper) skipUndelivered(s subscription, lastSeq uint64) error {
	maxBytes := int(d.cfg.Broker.ControlConn.MaxPayload()) + skipBytes
	for seq := s.deliveredSeq; seq < lastSeq && s.undeliveredCount > 0 && d.hasTimeLeft(); {
		var ackSubjects, nackSubjects []string
		maxMessages := min(maxSkipMessages, lastSeq-seq, uint64(s.undeliveredCount))
		count, err := d.pull(s.name, int(maxMessages), maxBytes, func(m *nats.Msg, messageSeq uint64) {
			if messageSeq > seq {
				seq = messageSeq
				s.undeliveredCount--
			}
			if messageSeq > lastSeq {
				nackSubjects = append(nackSubjects, m.Reply)
			} else {
				ackSubjects = append(ackSubjects, m.Reply)
			}
		})
		if err := errors.Join(err, d.respond(ackSubjects, "+ACK"), d.respond(nackSubjects, "-NAK")); err != nil || count == 0 {
			return err
		}
		d.droppedCount.Add(uint64(len(ackSubjects)))
	}
	return nil
}

// ackDelivered acks the unacked messages of s up to lastSeq. JetStream does not list them, so ackDelivered acks every
// sequence above the ack floor. The server identifies a message only by the stream sequence in the ack subject.
func (d *dropper) ackDelivered(s subscription, lastSeq uint64) error {
	lastSeq = min(lastSeq, s.deliveredSeq)
	for seq := max(s.floor, d.ledger.droppedSeqs[s.name]); seq < lastSeq && s.unackedCount > 0 && d.hasTimeLeft(); seq = max(seq, s.floor) {
		var deletedSeqs, storedSeqs []uint64
		for batchEnd := min(seq+maxAcksInFlight, lastSeq); seq < batchEnd; seq++ {
			switch isStored, err := d.isStored(seq + 1); {
			case err != nil:
				return err
			case isStored:
				storedSeqs = append(storedSeqs, seq+1)
			default:
				deletedSeqs = append(deletedSeqs, seq+1)
			}
		}
		// JetStream can report a message as unacked after it was deleted. The deletion has already counted it.
		if _, err := d.ackSeqs(&s, deletedSeqs); err != nil {
			return err
		}
		count, err := d.ackSeqs(&s, storedSeqs)
		if err != nil {
			return err
		}
		d.droppedCount.Add(count)
	}
	return nil
}

// ackSeqs acks the given stream sequences and updates s. It returns the decrease in the number of unacked messages of
// s.
func (d *dropper) ackSeqs(s *subscription, seqs []uint64) (uint64, error) {
	if len(seqs) == 0 || s.unackedCount == 0 {
		return 0, nil
	}
	ackSubjects := make([]string, len(seqs))
	for i, seq := range seqs {
		ackSubjects[i] = fmt.Sprintf("$JS.ACK.%s.%s.1.%d.%d.1.0", d.cfg.Stream, s.name, seq, s.deliveryCount)
	}
	if err := d.respond(ackSubjects, "+ACK"); err != nil {
		return 0, err
	}
	updated, err := d.fetchSubscription(s.name)
	if err != nil {
		return 0, err
	}
	count := max(s.unackedCount-updated.unackedCount, 0)
	*s = updated
	return uint64(count), nil
}

// isStored reports whether the stream still had the message seq after the plan's deletions. It reads a page of
// maxReadMessages sequences at a time, and each page only once for all subscriptions.
func (d *dropper) isStored(seq uint64) (bool, error) {
	page := (seq - 1) / maxReadMessages
	seqs, ok := d.storedSeqsByPage[page]
	if !ok {
		err := d.readHeaders(page*maxReadMessages, (page+1)*maxReadMessages, maxReadMessages, func(batch []storedMessage) error {
			for _, m := range batch {
				seqs = append(seqs, m.seq)
			}
			return nil
		})
		if err != nil {
			return false, err
		}
		d.storedSeqsByPage[page] = seqs
	}
	_, isStored := slices.BinarySearch(seqs, seq)
	return isStored, nil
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
