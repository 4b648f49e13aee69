package transaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxDispatcherSuspension is how long the consumers of a dispatched queue pause if a node fails during a move from
	// that queue. It is well above the time that the admin API allows for one call of Move or Redrive.
	maxDispatcherSuspension = 10 * time.Second
	// minRemainingDelay is how far in the future a postponed message must be due for moveDelayed to take it. No client
	// may receive the message before its move is committed.
	minRemainingDelay = 30 * time.Second
	// delayedDedupIDRetention is how long the move of a delayed message is remembered. JetStream has removed the
	// original long before.
	delayedDedupIDRetention = 2 * time.Minute
)

// mover moves messages out of one queue.
//
// It fetches them from the queue's consumer, as a subscription does, so that no client can receive a message that is
// being moved. It keeps skipped messages unacked until the move ends, so that it does not fetch them again.
type mover struct {
	*moveSource
	log      *Log
	consumer *jetstream.ConsumerInfo // the state at the start of the move
	limit    int                     // Selection.Limit
	until    time.Time               // Selection.Until
	result   *MoveResult

	// chosen holds the sequences of the chosen messages that have not been seen yet. It is nil if all are selected.
	chosen map[uint64]bool
	// lastSeq is the highest sequence to move. deliveredSeq is the highest that the consumer is known to have reached.
	lastSeq, deliveredSeq uint64
	// maxRedeliveries is an upper bound on the requeued messages that come before the next new one.
	maxRedeliveries int
	passedOver      []stream.Delivery
	err             error // the error that has ended the move
}

// open reads the state of the queue, and looks up the chosen messages in it.
func (m *mover) open(ids []stream.MessageID) error {
	b, name := m.log.cfg.Broker, queue.StreamName(m.channel)
	err := m.log.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		s, err := b.JS.Stream(ctx, name)
		if err != nil {
			return err
		}
		consumer, err := s.Consumer(ctx, stream.DurableName)
		if err == nil {
			m.stream, m.consumer = s.CachedInfo(), consumer.CachedInfo()
		}
		return err
	})
	if err != nil {
		return err
	}
	if m.lastSeq = cmp.Or(m.lastExpiredSeq, m.stream.State.LastSeq); len(ids) > 0 {
		m.chosen, m.lastSeq = make(map[uint64]bool), 0
	}
	m.deliveredSeq, m.maxRedeliveries = m.consumer.Delivered.Stream, m.consumer.NumAckPending
	for _, id := range ids {
		err := m.log.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
			exists, err := stream.ContainsMessage(ctx, b, name, m.consumer.Config.FilterSubject, m.channel, id)
			if exists {
				m.chosen[id.Sequence], m.lastSeq = true, max(m.lastSeq, id.Sequence)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkDepth returns ErrTooDeep if more than maxDepth messages that are not chosen precede the last chosen one.
func (m *mover) checkDepth(maxDepth int) error {
	maxCount := uint64(maxDepth + len(m.chosen))
	if maxDepth <= 0 || len(m.chosen) == 0 || m.lastSeq < m.stream.State.FirstSeq+maxCount {
		return nil
	}
	// The sequences have gaps where messages were acked, so the messages must be counted.
	return m.log.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		laterCount, err := stream.CountFrom(ctx, m.log.cfg.Broker, m.consumer.Stream, m.consumer.Config.FilterSubject, m.lastSeq+1)
		if err == nil && m.consumer.NumPending+uint64(m.consumer.NumAckPending) > maxCount+laterCount {
			err = ErrTooDeep
		}
		return err
	})
}

// run moves the selected messages, and adds to m.result.
func (m *mover) run(ctx context.Context) error {
	if m.wantedCount() == 0 {
		return nil
	}
	suspendDispatcher := func(duration time.Duration) error {
		return m.log.cfg.Bridge.Dispatch.Flush(m.log.cfg.Bridge.Streams.Lifetime(), m.consumer.Stream, m.consumer.Name, duration)
	}
	defer func() { _ = suspendDispatcher(0) }() // If resuming fails, the suspension ends by itself.
	if err := suspendDispatcher(maxDispatcherSuspension); err != nil {
		return err
	}
	if m.moveAvailable(ctx); m.movesAnyMessage && m.wantedCount() > 0 {
		err := m.moveDelayed(ctx)
		m.err = errors.Join(m.err, err)
	}
	// No client has seen these deliveries, so the next ones need not be flagged as redelivered.
	ackSubjects := make([]string, len(m.passedOver))
	for i, d := range m.passedOver {
		ackSubjects[i] = d.Reply
	}
	m.log.cfg.Bridge.Dispatch.AnnounceUnseen(ackSubjects)
	return errors.Join(m.err, m.lookupErr, m.log.cfg.Bridge.Streams.Requeue(m.passedOver))
}

// wantedCount returns how many more messages may be moved.
func (m *mover) wantedCount() int {
	switch {
	case m.err != nil || m.result.HasMoreMessages || m.chosen != nil && len(m.chosen) == 0:
		return 0
	case m.limit > 0:
		return m.limit - m.result.MovedCount
	}
	return math.MaxInt
}

// maxBatchSize returns how many messages one transaction may move.
func (m *mover) maxBatchSize() int {
	averageBytes := int(m.stream.State.Bytes/max(m.stream.State.Msgs, 1)) + 1
	return min(maxDeadLetterBatchMessages, max(maxDeadLetterBatchBytes/averageBytes, 1))
}

// nextFetchSize returns how many messages to fetch next, or 0 at the end.
func (m *mover) nextFetchSize() int {
	maxSize := m.maxBatchSize()
	if wantedCount := m.wantedCount(); wantedCount > 0 {
		newCount := min(m.lastSeq-min(m.deliveredSeq, m.lastSeq), uint64(maxSize))
		return min(m.maxRedeliveries+int(newCount), wantedCount, maxSize)
	}
	if len(m.passedOver) == 0 || stream.IsUnavailable(m.err) {
		return 0
	}
	// JetStream redelivers in the order of the nacks. The messages that were requeued earlier must be requeued again,
	// or they would overtake those that were passed over.
	return min(m.maxRedeliveries, maxSize)
}

// moveAvailable moves the selected messages that the consumer can deliver now.
func (m *mover) moveAvailable(ctx context.Context) {
	for size := m.nextFetchSize(); size > 0; size = m.nextFetchSize() {
		if ctx.Err() != nil && m.wantedCount() > 0 {
			// The loop goes on to fetch the earlier requeues, which keeps the order.
			m.result.HasMoreMessages = true
			continue
		}
		fetchedAt := time.Now()
		msgs, err := m.fetch(size)
		if err != nil {
			m.err = errors.Join(m.err, fmt.Errorf("reading queue %s: %w", m.channel, err))
		}
		if m.moveBatch(msgs, fetchedAt); err != nil || len(msgs) == 0 {
			return
		}
	}
}

// fetch returns up to maxMessages messages from the consumer. If the consumer appears to be empty, fetch checks the
// stream; see Broker.FindUndelivered.
func (m *mover) fetch(maxMessages int) ([]*nats.Msg, error) {
	msgs, err := m.log.fetch(m.consumer, maxMessages, 0)
	if err != nil || len(msgs) > 0 || m.deliveredSeq >= m.lastSeq {
		return msgs, err
	}
	ctx, cancel := m.log.cfg.Bridge.Streams.WithTimeout(stream.APITimeout)
	defer cancel()
	for {
		info, err := m.log.cfg.Broker.FindUndelivered(ctx, m.consumer.Stream, m.consumer.Name, m.lastSeq)
		if info == nil {
			return nil, err
		}
		// A consumer that has counted its messages, but does not deliver them, is at its limit of unacked messages.
		if msgs, err = m.log.fetch(m.consumer, 1, time.Second); err != nil || len(msgs) > 0 || info.NumPending > 0 {
			return msgs, err
		}
	}
}

// moveBatch moves those of the fetched messages that are selected, and passes over the others.
func (m *mover) moveBatch(msgs []*nats.Msg, fetchedAt time.Time) {
	tx := Transaction{OldestDeliveryAt: fetchedAt, DedupIDRetention: delayedDedupIDRetention, isMove: m.lastExpiredSeq == 0}
	tx.IsAckOverdue = time.Since(fetchedAt) > m.consumer.Config.AckWait/2
	var dedupIDs []string
	hasDelayed := false
	clear(m.recipients)
	for _, msg := range msgs {
		info, _ := message.ParseAckSubject(msg.Reply)
		m.recordDelivery(&info)
		mayBeRedelivered := info.DeliveryCount > 1 || m.log.cfg.Broker.IsExternal() // It can lose its delivery counts.
		d := stream.Delivery{Reply: msg.Reply, Sequence: info.Sequence, Count: info.DeliveryCount, Redelivered: mayBeRedelivered, Size: len(msg.Data)}
		send, ok := m.selectMessage(msg, &info)
		switch hasExpired := send.Options.Expires > 0 && send.Options.Expires <= time.Now().UnixMilli(); {
		case !ok || hasExpired && message.Deadline(msg.Header) > 0: // The next sweep takes the latter.
			m.passedOver = append(m.passedOver, d)
		case hasExpired:
			_ = m.log.cfg.Bridge.Streams.Ack(d) // If the ack is lost, JetStream removes the expired message itself.
		default:
			tx.Acks, tx.Sends = append(tx.Acks, d), append(tx.Sends, send)
			dedupIDs = append(dedupIDs, fmt.Sprintf("move-%s-%d-%x", info.Stream, info.Sequence, info.StoredAt.UnixNano()))
			hasDelayed = hasDelayed || send.Options.Delay > 0
		}
	}
	if hasDelayed {
		// Fetching a delayed message does not keep moveDelayed from taking it too, on this node or another.
		tx.DedupIDs = dedupIDs
	}
	if len(tx.Acks) > 0 {
		defer m.log.cfg.Bridge.Queues.BeginRemoval(m.channel)()
		movedCount, unmoved, err := m.log.commitMove(m.channel, tx)
		m.result.MovedCount += movedCount
		m.log.cfg.Bridge.Queues.CountRemoved(m.channel, uint64(movedCount))
		m.passedOver, m.err = append(m.passedOver, unmoved...), err
		if tx.isMove && movedCount > 0 {
			m.log.cfg.Broker.SaveRemovals(m.stream.Config.Name)
		}
	}
}

// recordDelivery updates what is known about the position of the consumer.
func (m *mover) recordDelivery(info *message.DeliveryInfo) {
	if info.DeliveryCount > 1 {
		m.maxRedeliveries = max(m.maxRedeliveries-1, 0)
		return
	}
	m.deliveredSeq, m.maxRedeliveries = max(m.deliveredSeq, info.Sequence), 0
	if m.isTooNew(info) {
		m.lastSeq = min(m.lastSeq, info.Sequence-1)
	}
}

// selectMessage returns the copy to store if a message is to be moved.
func (m *mover) selectMessage(msg *nats.Msg, info *message.DeliveryInfo) (send bridge.Send, ok bool) {
	if m.wantedCount() == 0 || !m.isSelected(info.Sequence) || m.isTooNew(info) {
		return send, false
	}
	delete(m.chosen, info.Sequence)
	if m.isForeign != nil && m.isForeign(msg.Header) {
		return send, false
	}
	if send, ok = m.destinationOf(msg.Header); !ok {
		m.result.SkippedCount++
		return send, false
	}
	message.KeepID(send.StoredHeaders, msg, info)
	if send.Body = msg.Data; m.lastExpiredSeq == 0 {
		meta := message.Metadata{Timestamp: info.StoredAt.UnixMilli()}
		send.Options.Expires = cmp.Or(message.Deadline(msg.Header), meta.ExpiresAtMillis(msg.Header))
		send.Options.Delay = remainingDelay(msg.Header)
		if message.Deadline(msg.Header) > time.Now().UnixMilli() && m.isDeletedOnExpiry(&send) {
			// The message would have been dead-lettered, for example on its way back from a retry queue.
			send.Options.Expires = 0
			delete(send.StoredHeaders, message.ExpiresHeader)
		}
	}
	return send, true
}

// isDeletedOnExpiry reports whether the queue of send, which it creates if necessary, does not dead-letter the message
// when it expires. It is also true if that is unknown.
func (m *mover) isDeletedOnExpiry(send *bridge.Send) bool {
	if send.Route.Pattern != router.Queues {
		return true
	}
	_, expiry, err := m.log.cfg.Bridge.Queues.StreamForSend(send.Route, send.Options.Owner, nil)
	return err != nil || !expiry.Moved.Includes(send.StoredHeaders)
}

func (m *mover) isSelected(sequence uint64) bool {
	return sequence <= m.lastSeq && (m.chosen == nil || m.chosen[sequence])
}

func (m *mover) isTooNew(info *message.DeliveryInfo) bool {
	return !m.until.IsZero() && info.StoredAt.After(m.until)
}

// remainingDelay returns the time until a message is due, or 0.
func remainingDelay(h nats.Header) time.Duration {
	return max(time.Until(time.UnixMilli(message.DueTimeMillis(h))), 0)
}

// moveDelayed moves the delayed messages that a subscription has postponed. The consumer does not redeliver them before
// they are due. No client holds them, so they can be read from the stream. Finally, moveDelayed counts the messages
// that stay in the queue.
func (m *mover) moveDelayed(ctx context.Context) error {
	consumer, err := m.log.cfg.Bridge.Streams.ConsumerInfo(m.consumer.Stream, m.consumer.Name)
	if err != nil || consumer.NumAckPending <= len(m.passedOver) {
		return err
	}
	for nextSeq, lastSeq := consumer.AckFloor.Stream+1, min(consumer.Delivered.Stream, m.lastSeq); nextSeq <= lastSeq && m.wantedCount() > 0; {
		if ctx.Err() != nil {
			m.result.HasMoreMessages = true
			return nil
		}
		var msgs []*nats.Msg
		readAt := time.Now()
		if msgs, nextSeq, err = m.readDelayed(nextSeq, lastSeq); err != nil {
			return fmt.Errorf("reading the delayed messages of queue %s: %w", m.channel, err)
		}
		fetchedCount := len(m.passedOver)
		m.moveBatch(msgs, readAt)
		m.passedOver = m.passedOver[:fetchedCount] // Those that were not moved remain postponed.
	}
	if m.wantedCount() > 0 {
		if consumer, err = m.log.cfg.Bridge.Streams.ConsumerInfo(m.consumer.Stream, m.consumer.Name); err == nil {
			m.result.SkippedCount = max(consumer.NumAckPending-len(m.passedOver), 0)
		}
	}
	return err
}

// readDelayed examines one batch of messages from firstSeq on. It returns the selected ones that are delayed, in the
// form of redeliveries, and the sequence at which to continue.
func (m *mover) readDelayed(firstSeq, lastSeq uint64) (msgs []*nats.Msg, nextSeq uint64, err error) {
	b, name := m.log.cfg.Broker, m.consumer.Stream
	err = m.log.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		var sequences []uint64
		msgs, nextSeq = nil, lastSeq+1
		filters, limit := []string{m.consumer.Config.FilterSubject}, min(m.maxBatchSize(), m.wantedCount())
		err := stream.Scan(ctx, b, name, filters, firstSeq, lastSeq, limit, func(msg *nats.Msg, seq uint64) {
			if nextSeq = seq + 1; m.isSelected(seq) && remainingDelay(msg.Header) > minRemainingDelay {
				sequences = append(sequences, seq)
			}
		})
		if err != nil {
			return err
		}
		// A replica may have responded to the scan, and may still have messages that were removed.
		for _, seq := range sequences {
			stored, err := b.GetFromLeader(ctx, name, map[string]any{"seq": seq})
			if err == nil {
				reply := message.AckSubject(message.DeliveryInfo{Stream: name, Consumer: m.consumer.Name, DeliveryCount: 2, Sequence: seq, StoredAt: stored.Time})
				msgs = append(msgs, &nats.Msg{Subject: stored.Subject, Reply: reply, Header: stored.Header, Data: stored.Data})
			} else if !errors.Is(err, jetstream.ErrMsgNotFound) {
				return err
			}
		}
		return nil
	})
	return msgs, nextSeq, err
}
