package backlog

import (
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// Purge acks the whole backlog of a consumer of any stream, including the messages that its clients hold. Messages that
// are stored during the call may be acked too. No other consumer is affected.
//
// Purge returns the number of acked messages, even if it fails. After about timeLimit, it stops and sets hasMore.
func Purge(b *broker.Broker, client *stream.Client, streamName, consumer string, timeLimit time.Duration) (count uint64, hasMore bool, err error) {
	d := dropper{
		Trimmer:         New(Config{Stream: streamName, Broker: b, Client: client, Owner: func(*jetstream.ConsumerInfo) string { return "" }}),
		advanceDeadline: time.Now().Add(timeLimit),
	}
	st, err := client.FindStream(streamName)
	if err != nil {
		return 0, false, err
	}
	lastSeq, err := d.purgeUndelivered(consumer, st.CachedInfo().State.LastSeq)
	if err == nil {
		err = d.purgeDelivered(consumer, lastSeq)
	}
	return d.DroppedCount(), err == nil && !d.hasTimeLeft(), err
}

// purgeUndelivered pulls and acks messages until it has passed lastSeq. It also acks the later messages of its last
// pull, because a nack would flag them as redelivered. It returns the sequence at which the purge therefore ends.
func (d *dropper) purgeUndelivered(consumer string, lastSeq uint64) (uint64, error) {
	maxBytes := int(d.cfg.Broker.ControlConn.MaxPayload()) + skipBytes
	for seq := uint64(0); seq < lastSeq && d.hasTimeLeft(); {
		var ackSubjects []string
		count, err := d.pull(consumer, maxAcksInFlight, maxBytes, func(m *nats.Msg, messageSeq uint64) {
			seq, ackSubjects = max(seq, messageSeq), append(ackSubjects, m.Reply)
		})
		d.droppedCount.Add(uint64(count))
		lastSeq = max(lastSeq, seq)
		if err := errors.Join(err, d.respond(ackSubjects, "+ACK")); err != nil || count == 0 {
			return lastSeq, err
		}
	}
	return lastSeq, nil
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
