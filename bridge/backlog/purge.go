package backlog

import (
	"cmp"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// PurgeResult is the outcome of a call to Purge. It is valid after an error too.
type PurgeResult struct {
	// Count is the number of messages that the call removed from the consumer's backlog.
	Count uint64
	// HasMore is true if the call ran out of time. To continue, pass LastSeq to the next call.
	HasMore bool
	LastSeq uint64
}

// Purge acks the backlog of a consumer of any stream up to the sequence lastSeq, including the messages that its
// clients hold. A lastSeq of 0 stands for the stream's last sequence. No other consumer is affected. Purge stops after
// about timeLimit.
//
// Later messages stay. If lastSeq is given or a client consumes during the call, Purge may pull and requeue some of
// them.
func Purge(b *broker.Broker, client *stream.Client, streamName, consumer string, lastSeq uint64, timeLimit time.Duration) (PurgeResult, error) {
	d := dropper{
		Trimmer:         New(Config{Stream: streamName, Broker: b, Client: client, Owner: func(*jetstream.ConsumerInfo) string { return "" }}),
		advanceDeadline: time.Now().Add(timeLimit),
	}
	// The consumer is read first, so that it counts no message after the stream's last sequence.
	s, err := d.fetchSubscription(consumer)
	if err != nil {
		return PurgeResult{}, err
	}
	st, err := client.FindStream(streamName)
	if err != nil {
		return PurgeResult{}, err
	}
	lastSeq = cmp.Or(lastSeq, st.CachedInfo().State.LastSeq)
	if err = d.purgeUndelivered(s, lastSeq); err == nil {
		err = d.purgeDelivered(consumer, lastSeq)
	}
	return PurgeResult{Count: d.DroppedCount(), HasMore: err == nil && !d.hasTimeLeft(), LastSeq: lastSeq}, err
}

// purgeUndelivered pulls and acks the messages of s up to lastSeq, including those that JetStream has stored but not
// yet counted as pending.
func (d *dropper) purgeUndelivered(s subscription, lastSeq uint64) error {
	for {
		if err := d.skipUndelivered(s, lastSeq); err != nil || !d.hasTimeLeft() {
			return err
		}
		ctx, cancel := d.cfg.Client.WithTimeout(stream.APITimeout)
		info, err := d.cfg.Broker.WaitForUndelivered(ctx, d.cfg.Stream, s.name, lastSeq)
		cancel()
		if info == nil {
			return err
		}
		if s.undeliveredCount > 0 && info.Delivered.Stream == s.deliveredSeq {
			return nil // The consumer has counted its messages, but does not deliver them. Another attempt would not help.
		}
		s = d.newSubscription(info)
	}
}

// purgeDelivered acks the unacked messages up to lastSeq. As in ackDelivered, it acks every sequence above the floor.
func (d *dropper) purgeDelivered(consumer string, lastSeq uint64) error {
	s, err := d.fetchSubscription(consumer)
	if err != nil {
		return err
	}
	lastSeq = min(lastSeq, s.deliveredSeq)
	for seq := s.floor; seq < lastSeq && s.unackedCount > 0 && d.hasTimeLeft(); seq = max(seq, s.floor) {
		var seqs []uint64
		for ; seq < lastSeq && len(seqs) < maxAcksInFlight; seq++ {
			seqs = append(seqs, seq+1)
		}
		count, err := d.ackSeqs(&s, seqs)
		if err != nil {
			return err
		}
		d.droppedCount.Add(count)
	}
	return nil
}
