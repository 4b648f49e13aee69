package transaction

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
)

// consumerFetchBatchSize is how many messages fetchUpToDelivery fetches at a time.
const consumerFetchBatchSize = 64

// errConsumerStalled means that a consumer stopped delivering before it reached a message that recovery must ack, for
// example because of the consumer's limit on pending acks.
var errConsumerStalled = errors.New("JetStream has not yet redelivered a message that the transaction acknowledges")

// ackedMessageKey identifies a message that a transaction acks. The key is the same for all deliveries of that message
// by one consumer.
type ackedMessageKey struct {
	stream, consumer string
	sequence         uint64
	storedAt         int64 // Unix nanoseconds; needed because a recreated stream reuses sequences
}

func newAckedMessageKey(info message.DeliveryInfo) ackedMessageKey {
	return ackedMessageKey{info.Stream, info.Consumer, info.Sequence, info.StoredAt.UnixNano()}
}

// checkAcks calls checkNotAlreadyAcked, and returns until when its result can be trusted. The acked messages get no
// progress reports during Commit, so they become overdue if it takes long.
func (l *Log) checkAcks(rec *redoRecord) (validUntil time.Time, err error) {
	validity := l.cfg.Broker.AckWait() / 2
	if validUntil = rec.createdAt.Add(validity); !rec.IsAckOverdue {
		if err := l.checkNotAlreadyAcked(rec); err != nil || time.Now().Before(validUntil) {
			return validUntil, err
		}
		rec.IsAckOverdue = true
	}
	err = l.checkNotAlreadyAcked(rec)
	return time.Now().Add(validity), err
}

// distrustRedeliveriesIfLate is called at the end of Commit. If JetStream may redeliver the acked messages before their
// acks arrive, it makes a single node check the redelivered messages of other transactions. That happens if the process
// was paused, for example, and the record is left to recovery.
func (l *Log) distrustRedeliveriesIfLate(rec *redoRecord) {
	isLate := rec.IsAckOverdue || time.Since(rec.createdAt) > l.cfg.Broker.AckWait()/4
	if isLate && len(rec.Acks) > 0 && !l.cfg.Broker.IsShared() {
		l.setRecoveryDelay(recoveryCatchUpDelay)
	}
}

// checkNotAlreadyAcked returns ErrAlreadyAcked if a message that rec acks has already been consumed elsewhere. The
// check needs requests to NATS, so it covers only the messages that JetStream may have delivered twice:
//   - All messages, if a progress report was late or lost, or after an election. JetStream may have redelivered them
//     to another client.
//   - The redelivered messages, if their previous client may have acked them after all. With shared NATS, that client's
//     node may have been paused or cut off. On a single node, a COMMIT may have been late, or recovery or a move may
//     have failed to send an ack.
func (l *Log) checkNotAlreadyAcked(rec *redoRecord) error {
	tx, acksToCheck := rec.Transaction, rec.Acks
	electedAt, err := l.latestElection(tx.Acks)
	switch {
	case err != nil:
		return err
	case tx.IsAckOverdue:
	case !electedAt.IsZero() && tx.OldestDeliveryAt.Sub(electedAt) < l.cfg.Broker.AckWait()/2: // They may have waited in a buffer.
	case !tx.isMove && !l.cfg.Broker.IsShared() && l.isRecoveryCaughtUpSince(tx.OldestDeliveryAt):
		return nil
	default:
		acksToCheck = slices.DeleteFunc(slices.Clone(acksToCheck), func(d stream.Delivery) bool { return !d.Redelivered })
	}
	if err := l.claim(rec, acksToCheck); err != nil || len(acksToCheck) == 0 {
		return err
	}
	return l.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		// Read the redo records first, and the messages afterwards. Another transaction's record is deleted only after
		// its acks have removed the messages. In this order, at least one of the two reads reveals such an ack.
		skipsRecent := !tx.isMove && l.isRecoveryCaughtUpSince(time.Now()) && time.Since(electedAt) > maxRecordLifetime
		ackedByOrphanRecords, err := l.messagesAckedByOrphanRecords(ctx, skipsRecent)
		if err != nil {
			return err
		}
		for _, d := range acksToCheck {
			if info, ok := message.ParseAckSubject(d.Reply); ok && ackedByOrphanRecords[newAckedMessageKey(info)] {
				// Another committed transaction has consumed this message, but its ack has not been sent yet. Send the
				// ack now, or JetStream keeps redelivering the message until that transaction is recovered.
				return errors.Join(ErrAlreadyAcked, l.cfg.Bridge.Streams.Ack(d))
			}
		}
		return l.checkStillUnacked(ctx, acksToCheck, tx.isMove)
	})
}

// latestElection returns when the consumer of an old message among deliveries last got a new leader, or the zero time.
//
// Until a delivery has its first progress report, the replicas count its ack wait from the time when the message was
// stored. A new leader thus redelivers a message from a backlog at once, although no report was late.
func (l *Log) latestElection(deliveries []stream.Delivery) (latest time.Time, err error) {
	if !l.cfg.Broker.IsShared() {
		return latest, nil
	}
	consumers := make(map[[2]string]bool)
	for _, d := range deliveries {
		if info, ok := message.ParseAckSubject(d.Reply); ok && time.Since(info.StoredAt) > l.cfg.Broker.AckWait()/2 {
			consumers[[2]string{info.Stream, info.Consumer}] = true
		}
	}
	for names := range consumers {
		switch info, err := l.cfg.Bridge.Streams.ConsumerInfo(names[0], names[1]); {
		case errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound):
		case err != nil:
			return latest, err
		case !stream.ElectedAt(info).IsZero():
			if electedAt := time.Now().Add(stream.ElectedAt(info).Sub(info.TimeStamp)); electedAt.After(latest) {
				latest = electedAt
			}
		}
	}
	return latest, nil
}

// input is a delivery that a transaction acks.
type input struct {
	delivery   stream.Delivery
	info       message.DeliveryInfo
	looksAcked bool // the message has been acked or discarded
}

// checkStillUnacked asks JetStream about each delivery, and returns ErrAlreadyAcked if one has been acked. If isMove is
// true, a discarded message counts as acked. It skips deliveries that do not come from a consumer.
func (l *Log) checkStillUnacked(ctx context.Context, deliveries []stream.Delivery, isMove bool) error {
	byConsumer, streams := make(map[[2]string][]*input), new(streamCache)
	for _, d := range deliveries {
		if info, ok := message.ParseAckSubject(d.Reply); ok {
			key := [2]string{info.Stream, info.Consumer}
			byConsumer[key] = append(byConsumer[key], &input{delivery: d, info: info})
		}
	}
	limit := maxParallelReads(deliveries)
	return stream.TryInParallel(ctx, limit, slices.Collect(maps.Values(byConsumer)), func(ctx context.Context, inputs []*input) error {
		source, err := l.cachedStream(ctx, streams, inputs[0].info.Stream)
		if err == nil {
			err = l.markAcked(ctx, source, inputs, limit)
		}
		if err == nil && slices.ContainsFunc(inputs, func(in *input) bool {
			return in.looksAcked && (isMove || !l.mayHaveDiscarded(source.CachedInfo(), in.delivery, in.info))
		}) {
			return ErrAlreadyAcked
		}
		return err
	})
}

// maxParallelReads returns how many of the delivered messages may be read at a time.
func maxParallelReads(deliveries []stream.Delivery) int {
	maxSize := 1
	for _, d := range deliveries {
		maxSize = max(maxSize, d.Size)
	}
	return min(max(stream.MaxPageBytes/maxSize, 1), stream.MaxParallelRequests)
}

// markAcked sets looksAcked for the inputs of one consumer. An acked message leaves a queue at once, but stays in the
// stream of a durable subscription. An external NATS server reveals such an ack only when the subscription has no older
// unacked message.
func (l *Log) markAcked(ctx context.Context, source jetstream.Stream, inputs []*input, limit int) error {
	if retention := source.CachedInfo().Config.Retention; retention != jetstream.LimitsPolicy {
		err := stream.TryInParallel(ctx, limit, inputs, func(ctx context.Context, in *input) error {
			_, err := readMessage(ctx, source, in.info)
			if in.looksAcked = errors.Is(err, jetstream.ErrMsgNotFound); in.looksAcked {
				return nil
			}
			return err
		})
		if err != nil || retention == jetstream.WorkQueuePolicy {
			return err
		}
	}
	consumer, err := l.cfg.Broker.JS.Consumer(ctx, inputs[0].info.Stream, inputs[0].info.Consumer)
	if err != nil {
		return err
	}
	state := consumer.CachedInfo()
	var undecided []*input
	for _, in := range inputs {
		in.looksAcked = in.looksAcked || in.info.Sequence <= stream.AckFloor(state)
		if !in.looksAcked && in.info.Sequence <= state.Delivered.Stream {
			undecided = append(undecided, in)
		}
	}
	if len(undecided) == 0 || l.cfg.Broker.IsExternal() {
		return nil
	}
	return l.markAckedAboveFloor(ctx, state, undecided)
}

// markAckedAboveFloor sets looksAcked unless the consumer waits for the input's ack. JetStream has no request for that,
// but it publishes an advisory for a nack only if the message is unacked, and does so before it confirms the nack. A
// nack with the ack wait as its delay has the effect of a progress report.
//
// The result is wrong if the advisory is not passed on to this node, which the permissions of an external server can
// prevent.
func (l *Log) markAckedAboveFloor(ctx context.Context, consumer *jetstream.ConsumerInfo, inputs []*input) error {
	nc := l.cfg.Broker.ControlConn
	advisories, err := nc.SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED." + consumer.Stream + "." + consumer.Name)
	if err != nil {
		return err
	}
	defer func() { _ = advisories.Unsubscribe() }() // Unsubscribe fails only if the connection is closed.
	err = stream.TryInParallel(ctx, stream.MaxParallelRequests, inputs, func(ctx context.Context, in *input) error {
		_, err := nc.RequestWithContext(ctx, in.delivery.Reply, fmt.Appendf(nil, `-NAK {"delay": %d}`, consumer.Config.AckWait))
		return err
	})
	if err != nil {
		return err
	}
	isUnacked := make(map[uint64]bool)
	count, _, err := advisories.Pending()
	for range count {
		m, err := advisories.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		var advisory struct {
			Sequence uint64 `json:"stream_seq"`
		}
		if json.Unmarshal(m.Data, &advisory) == nil {
			isUnacked[advisory.Sequence] = true
		}
	}
	for _, in := range inputs {
		in.looksAcked = !isUnacked[in.info.Sequence]
	}
	return err
}

// mayHaveDiscarded reports whether a stream may have discarded a delivered message because of its expiry or a length
// limit. If so, the message's absence does not prove that it was acked.
func (l *Log) mayHaveDiscarded(info *jetstream.StreamInfo, d stream.Delivery, missing message.DeliveryInfo) bool {
	if d.ExpiresAtMillis > 0 && time.Now().UnixMilli() >= d.ExpiresAtMillis ||
		info.Config.MaxAge > 0 && time.Since(missing.StoredAt) >= info.Config.MaxAge {
		return true
	}
	channel, created := queue.ChannelOfStream(&info.Config), queue.ArgumentsOfStream(&info.Config)
	if channel == "" {
		return false
	}
	inEffect := l.cfg.Bridge.Queues.Settings(channel).Arguments(created)
	// The number of messages stored after the missing message is known, but their size is not.
	return inEffect.DropsOverflow() && (inEffect.MaxLengthBytes > 0 ||
		info.State.LastSeq >= missing.Sequence+uint64(inEffect.MaxLength))
}

// messagesAckedByOrphanRecords returns the messages that are acked by orphan records. An orphan record is a committed
// transaction that this node is not applying, for example one left by a crashed node.
//
// If skipsRecent is true, the records that are younger than maxRecordLifetime are not read. A busy node has thousands
// of them, and JetStream cannot have redelivered their messages because of an unsent ack yet.
func (l *Log) messagesAckedByOrphanRecords(ctx context.Context, skipsRecent bool) (map[ackedMessageKey]bool, error) {
	recordStream, records, err := l.listRecords(ctx)
	if err != nil {
		return nil, err
	}
	ackedByOrphanRecords := make(map[ackedMessageKey]bool)
	for id, orphan := range l.updateOrphanRecords(records) {
		if records[id].chunkCount == 0 || skipsRecent && time.Since(startOfGroup(id)).Abs() < maxRecordLifetime {
			continue
		}
		acks := orphan.acks.Load()
		if acks == nil {
			rec, err := l.loadRecord(ctx, recordStream, id, records[id])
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
			ackedByOrphanRecords[newAckedMessageKey(info)] = true
		}
	}
	return ackedByOrphanRecords, nil
}

// streamCache holds stream handles by name, to avoid repeated lookups.
type streamCache = stream.Cache[jetstream.Stream]

// cachedStream returns the stream with the given name, and adds it to streams if necessary.
func (l *Log) cachedStream(ctx context.Context, streams *streamCache, name string) (jetstream.Stream, error) {
	return streams.Get(name, func() (jetstream.Stream, error) {
		s, err := l.cfg.Broker.JS.Stream(ctx, name)
		if err != nil {
			return nil, err
		}
		s.CachedInfo().Config.AllowDirect = false // Make GetMsg ask the stream's leader, because replicas may lag.
		return s, nil
	})
}

// readMessage reads a delivered message from a stream that cachedStream has returned. It returns
// jetstream.ErrMsgNotFound if the message was removed or the sequence now belongs to a different message.
func readMessage(ctx context.Context, source jetstream.Stream, info message.DeliveryInfo) (*jetstream.RawStreamMsg, error) {
	m, err := source.GetMsg(ctx, info.Sequence)
	if err == nil && !m.Time.Equal(info.StoredAt) {
		err = jetstream.ErrMsgNotFound
	}
	return m, err
}

// removeAckedMessages repeats the acks of a record that was created at recordCreatedAt. A plain ack is not enough,
// because after a crash the consumer may have forgotten that it delivered the message.
func (l *Log) removeAckedMessages(ctx context.Context, streams *streamCache, acks []stream.Delivery, recordCreatedAt time.Time) error {
	limit := maxParallelReads(acks)
	if !l.cfg.Broker.IsShared() {
		// Handle the newest message first. Fetching from a consumer up to that message also fetches the older ones, so
		// each consumer needs to be read only once.
		limit = 1
		acks = slices.Clone(acks)
		slices.Reverse(acks)
	}
	return stream.TryInParallel(ctx, limit, acks, func(ctx context.Context, d stream.Delivery) error {
		return l.removeAckedMessage(ctx, streams, d, recordCreatedAt)
	})
}

// removeAckedMessage deletes a message from a work-queue stream. In any other stream, it first fetches the message from
// the consumer again, and then acks it.
func (l *Log) removeAckedMessage(ctx context.Context, streams *streamCache, d stream.Delivery, recordCreatedAt time.Time) error {
	info, ok := message.ParseAckSubject(d.Reply)
	if !ok {
		return nil
	}
	d = stream.Delivery{Reply: d.Reply, Sequence: d.Sequence} // Its subscription must not count or hold a second ack.
	source, err := l.cachedStream(ctx, streams, info.Stream)
	if err == nil {
		_, err = readMessage(ctx, source, info)
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if source.CachedInfo().Config.Retention != jetstream.WorkQueuePolicy {
		fetchedDeliveries, fetchErr := l.fetchUpToDelivery(ctx, info, recordCreatedAt)
		return errors.Join(fetchErr, l.cfg.Bridge.Streams.Ack(d), l.cfg.Bridge.Streams.Requeue(fetchedDeliveries))
	}
	if err = source.DeleteMsg(ctx, info.Sequence); !errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
		return err
	}
	// JetStream refused to delete the message, and this error does not say why. The stream may forbid deletes, or
	// another node may have deleted the message first. Try an ack instead, and ignore the error if the message is gone
	// afterwards.
	err = errors.Join(err, l.cfg.Bridge.Streams.Ack(d))
	if _, readErr := readMessage(ctx, source, info); errors.Is(readErr, jetstream.ErrMsgNotFound) {
		return nil
	}
	return err
}

// fetchUpToDelivery fetches messages from a consumer until the consumer has delivered targetDelivery. It returns the
// fetched deliveries, which the caller must requeue.
//
// JetStream saves a consumer's position with a delay, so a crash of a single node can move the position back.
// JetStream ignores acks for messages beyond that position until they have been delivered again. fetchUpToDelivery does
// nothing if the consumer was created after recordCreatedAt.
func (l *Log) fetchUpToDelivery(ctx context.Context, targetDelivery message.DeliveryInfo, recordCreatedAt time.Time) (fetchedDeliveries []stream.Delivery, err error) {
	if l.cfg.Broker.IsShared() {
		// A cluster or an external server keeps running when this process crashes, so its consumers have not lost their
		// position. Only those of queues can be in memory, and recovery deletes their messages instead.
		return nil, nil
	}
	consumer, err := l.cfg.Broker.JS.Consumer(ctx, targetDelivery.Stream, targetDelivery.Consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) || err == nil && (consumer.CachedInfo().Created.After(recordCreatedAt) || consumer.CachedInfo().NumPending == 0) {
		return nil, nil // The consumer was deleted or replaced, or has no undelivered messages.
	}
	if err != nil {
		return nil, err
	}
	for lastSeq := consumer.CachedInfo().Delivered.Stream; lastSeq < targetDelivery.Sequence; {
		fetchedMsgs, err := l.fetch(consumer.CachedInfo(), consumerFetchBatchSize, 0)
		for _, m := range fetchedMsgs {
			info, _ := message.ParseAckSubject(m.Reply)
			lastSeq, fetchedDeliveries = max(lastSeq, info.Sequence), append(fetchedDeliveries, stream.Delivery{Reply: m.Reply, Sequence: info.Sequence})
		}
		if err != nil || len(fetchedMsgs) == 0 {
			return fetchedDeliveries, cmp.Or(err, errConsumerStalled)
		}
	}
	return fetchedDeliveries, nil
}

// fetch returns up to maxMessages messages that a consumer has available now, or within wait. On an error, it also
// returns the messages received so far.
func (l *Log) fetch(consumer *jetstream.ConsumerInfo, maxMessages int, wait time.Duration) (msgs []*nats.Msg, err error) {
	req := stream.FetchRequest{Stream: consumer.Stream, Consumer: consumer.Name, MaxMessages: maxMessages, Wait: wait}
	if consumer.Config.MaxAckPending > 0 {
		req.Wait = time.Second // Such a consumer may never respond to a no-wait pull when it has no messages.
	}
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(stream.APITimeout)
	defer cancel()
	err = l.cfg.Bridge.Streams.Fetch(ctx, req, func(m *nats.Msg, _ message.DeliveryInfo) { msgs = append(msgs, m) })
	return msgs, err
}
