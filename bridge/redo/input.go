package redo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// advanceBatchSize is how many messages advanceConsumer fetches at a time.
const advanceBatchSize = 64

// errConsumerStalled means that a consumer stopped delivering before it reached a message that recovery must ack, for
// example because of the consumer's limit on pending acks.
var errConsumerStalled = errors.New("the consumer of an input has not come to it again")

// input identifies a message that a transaction acks. It is the same for all deliveries of that message by one
// consumer.
type input struct {
	stream, consumer string
	sequence         uint64
	storedAt         int64 // Unix nanoseconds; needed because a recreated stream reuses sequences
}

func newInput(info message.DeliveryInfo) input {
	return input{info.Stream, info.Consumer, info.Sequence, info.StoredAt.UnixNano()}
}

// checkInputs returns ErrAlreadyAcked if another transaction has already consumed a message that tx acks. The check
// needs requests to NATS, so it covers only the messages that are at risk:
//   - all acked messages, if the client has held them so long that JetStream may have redelivered them to another
//     client;
//   - redelivered messages, if recovery has fallen behind, because the record of a failed node may ack them too.
func (l *Log) checkInputs(tx Transaction) error {
	toCheck := tx.Acks
	switch {
	case time.Since(tx.HeldSince) >= stream.AckWait-recoveryDelay:
	case l.isCaughtUpSince(tx.HeldSince):
		return nil
	default:
		toCheck = slices.DeleteFunc(slices.Clone(toCheck), func(d stream.Delivery) bool { return !d.Redelivered })
	}
	if len(toCheck) == 0 {
		return nil
	}
	return l.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		claimed, err := l.claimedInputs(ctx) // Read the records first: a record is deleted only after its acks.
		if err != nil {
			return err
		}
		streams := make(streamCache)
		for _, d := range toCheck {
			info, ok := message.ParseAckSubject(d.Reply)
			if !ok {
				continue
			}
			if claimed[newInput(info)] {
				// Ack the message, or it is redelivered again and again until recovery completes.
				return errors.Join(ErrAlreadyAcked, l.cfg.Bridge.Streams.Ack(d))
			}
			if _, err := l.readMessage(ctx, streams, info); errors.Is(err, jetstream.ErrMsgNotFound) {
				return ErrAlreadyAcked
			} else if err != nil {
				return err
			}
		}
		return nil
	})
}

// claimedInputs returns the messages that are acked by committed transactions that this node is not applying (see
// orphanRecord). If recovery is up to date, it returns nil without reading the records.
func (l *Log) claimedInputs(ctx context.Context) (map[input]bool, error) {
	if l.isCaughtUpSince(time.Now()) {
		return nil, nil
	}
	records, chunks, err := l.listRecords(ctx)
	if err != nil {
		return nil, err
	}
	claimed := make(map[input]bool)
	for id, orphan := range l.updateOrphans(chunks) {
		acks := orphan.acks.Load()
		if acks == nil {
			rec, err := l.load(ctx, records, id, chunks[id])
			if errors.Is(err, jetstream.ErrMsgNotFound) {
				continue // Another node has completed the record.
			}
			if err != nil {
				return nil, err
			}
			acks = new(rec.Acks)
			orphan.acks.Store(acks)
		}
		for _, d := range *acks {
			info, _ := message.ParseAckSubject(d.Reply)
			claimed[newInput(info)] = true
		}
	}
	return claimed, nil
}

// streamCache holds stream handles by name, to avoid repeated lookups.
type streamCache map[string]jetstream.Stream

// readMessage reads a delivered message from the leader of its stream, because replicas may lag. It returns
// jetstream.ErrMsgNotFound if the message was removed or the sequence now belongs to a different message.
func (l *Log) readMessage(ctx context.Context, streams streamCache, info message.DeliveryInfo) (*jetstream.RawStreamMsg, error) {
	source := streams[info.Stream]
	if source == nil {
		var err error
		if source, err = l.cfg.Broker.JS.Stream(ctx, info.Stream); err != nil {
			return nil, err
		}
		source.CachedInfo().Config.AllowDirect = false // Makes GetMsg ask the leader.
		streams[info.Stream] = source
	}
	m, err := source.GetMsg(ctx, info.Sequence)
	if err == nil && !m.Time.Equal(info.StoredAt) {
		err = jetstream.ErrMsgNotFound
	}
	return m, err
}

// removeInputs consumes, during recovery, the messages that a record acks. A plain ack is not enough, because the
// consumer may have forgotten the delivery. If the stream is a work queue, removeInputs therefore deletes the message.
// For other streams it advances the consumer to the message and then acks it.
func (l *Log) removeInputs(ctx context.Context, rec *record) error {
	streams := make(streamCache)
	for _, d := range slices.Backward(rec.Acks) { // Newest first, so that each consumer is advanced only once.
		info, ok := message.ParseAckSubject(d.Reply)
		if !ok {
			continue
		}
		_, err := l.readMessage(ctx, streams, info)
		if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if streams[info.Stream].CachedInfo().Config.Retention != jetstream.WorkQueuePolicy {
			fetched, advanceErr := l.advanceConsumer(ctx, info, rec.created)
			err = errors.Join(advanceErr, l.cfg.Bridge.Streams.Ack(d), l.cfg.Bridge.Streams.Requeue(fetched))
		} else if err = streams[info.Stream].DeleteMsg(ctx, info.Sequence); errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
			// This error covers every kind of rejection. Another node may have deleted the message first, and a stream
			// that denies deletes still accepts an ack.
			err = errors.Join(err, l.cfg.Bridge.Streams.Ack(d))
			if _, readErr := l.readMessage(ctx, streams, info); errors.Is(readErr, jetstream.ErrMsgNotFound) {
				err = nil
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// advanceConsumer fetches from a consumer of the embedded server until it has delivered target, and returns the
// deliveries, which the caller must requeue. JetStream saves a consumer's position with a delay, and after a crash it
// ignores acks beyond the saved position. A consumer created after recordTime is left alone.
func (l *Log) advanceConsumer(ctx context.Context, target message.DeliveryInfo, recordTime time.Time) (fetched []stream.Delivery, err error) {
	if l.cfg.Broker.External() {
		return nil, nil // An external server did not crash with this process.
	}
	consumer, err := l.cfg.Broker.JS.Consumer(ctx, target.Stream, target.Consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) || err == nil && (consumer.CachedInfo().Created.After(recordTime) || consumer.CachedInfo().NumPending == 0) {
		return nil, nil // The consumer was deleted or replaced, or has no undelivered messages.
	}
	if err != nil {
		return nil, err
	}
	f := fetcher{log: l, consumer: consumer.CachedInfo()}
	for lastSeq := f.consumer.Delivered.Stream; lastSeq < target.Sequence; {
		page, err := f.fetch(advanceBatchSize)
		for _, m := range page {
			info, _ := message.ParseAckSubject(m.Reply)
			lastSeq, fetched = max(lastSeq, info.Sequence), append(fetched, stream.Delivery{Reply: m.Reply, Sequence: info.Sequence})
		}
		if err != nil || len(page) == 0 {
			return fetched, cmp.Or(err, errConsumerStalled)
		}
	}
	return fetched, nil
}
