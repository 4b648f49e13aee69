package stream

import (
	"cmp"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/bufferpool"
	"github.com/natstomp/natstomp/router"
)

const (
	// DurableName is the name of the consumer that all readers of a natstomp queue share, including native clients. The
	// consumer is briefly deleted while a node checks whether the queue is still in use.
	DurableName = nodestore.QueueConsumerName
	// parentSubjectNackDelay applies when a subscription to "a.>" receives a message on subject "a" from a shared
	// consumer. The wildcard does not match that subject, so the subscription nacks the message with this delay and
	// leaves it to another subscriber.
	parentSubjectNackDelay = time.Second
)

// Consumer describes a JetStream pull consumer that several subscriptions, and possibly native clients, share. Set its
// exported fields before calling Subscribe.
type Consumer struct {
	Source *Stream
	Name   string
	// The consumer's limits for one pull request. Zero means no limit.
	maxPullMessages, maxPullBytes int
	maxPullExpiry                 time.Duration

	ackWait            time.Duration // JetStream redelivers a message after this time without an ack or progress report
	inactiveThreshold  time.Duration // JetStream deletes the consumer after this time without activity; 0 means never
	maxDeliver         int           // JetStream delivers a message at most this often, if positive
	errConsumerGone    error         // reported to subscriptions if the consumer no longer exists
	messageSizeTracker sizeTracker
	highestSequence    atomic.Uint64 // of the messages that this node's subscriptions have pulled and not requeued
	pauseCount         atomic.Uint64 // see pauseMetadataKey
	// IsRecreatedWithStream is true if Source.EnsureExists recreates the consumer along with the stream. Checking the
	// stream is then enough to know that the consumer exists.
	IsRecreatedWithStream bool
	// IsDispatchable is true if clients see the consumer as a queue, so that it may get a dispatcher.
	IsDispatchable bool

	// The following fields are set only for durable subscriptions.
	Created     time.Time // creation time; if not zero, it is used to detect that the consumer was replaced
	Filters     []string  // subjects of the subscription; if empty, all subjects of the consumer
	MinSequence uint64    // messages with a lower sequence are skipped
	MinTime     time.Time // messages stored earlier are skipped
	ReplayEnd   uint64    // messages up to this sequence were stored before the subscription was created
}

// NewConsumer returns a handle for an existing consumer of the stream. If the consumer disappears, its subscriptions
// fail with errConsumerGone.
func (st *Stream) NewConsumer(name string, cfg jetstream.ConsumerConfig, errConsumerGone error) *Consumer {
	c := &Consumer{
		Source: st, Name: name, maxPullMessages: cfg.MaxRequestBatch, maxPullBytes: cfg.MaxRequestMaxBytes, maxPullExpiry: cfg.MaxRequestExpires,
		ackWait: message.MinAckWait(&cfg), inactiveThreshold: cfg.InactiveThreshold, maxDeliver: cfg.MaxDeliver, errConsumerGone: errConsumerGone,
	}
	c.pauseCount.Store(pauseCount(cfg.Metadata))
	return c
}

// HasSubscription reports whether a Subscription on this node reads from the consumer with the given name.
func (st *Stream) HasSubscription(consumerName string) bool {
	for subscriber := range st.subscribers.Range {
		if s, ok := subscriber.(*Subscription); ok && s.consumer.Name == consumerName {
			return true
		}
	}
	return false
}

// verifyExists checks that the stream and the consumer exist. It returns c.errConsumerGone if the consumer was deleted
// or replaced.
func (c *Consumer) verifyExists() error {
	client := c.Source.client
	if err := c.Source.verifyExists(); err != nil || c.IsRecreatedWithStream {
		return err
	}
	ctx, cancel := client.WithTimeout(existenceCheckTimeout)
	defer cancel()
	serverConsumer, err := client.cfg.Broker.JS.Consumer(ctx, c.Source.Name, c.Name)
	if err == nil && !c.Created.IsZero() && !serverConsumer.CachedInfo().Created.Equal(c.Created) {
		// The consumer was recreated under the same name, possibly for another destination.
		return c.errConsumerGone
	}
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return c.errConsumerGone
	}
	if err == nil {
		client.LoadPause(c.Source.Name, c.Name, serverConsumer.CachedInfo().Config.Metadata)
	}
	return err
}

// isBeforeStartPosition reports whether a message precedes the requested start position of a durable subscription. If
// that position was beyond the end of the stream, the server starts at the end instead and delivers such messages.
func (c *Consumer) isBeforeStartPosition(sequence uint64, storedAt time.Time) bool {
	return sequence < c.MinSequence || storedAt.Before(c.MinTime)
}

// isOutsideFilters reports whether subject matches none of the durable subscription's filters. Such a message can
// arrive if the consumer was deleted and then recreated under the same name for another destination.
func (c *Consumer) isOutsideFilters(subject string) bool {
	return len(c.Filters) > 0 && !router.AnyCovers(c.Filters, subject)
}

// isParentSubject reports whether subject is the subscription's filter without its trailing wildcard. For example, "a"
// is the parent of "a.>".
//
// A message on the parent subject can arrive because the consumer is shared. Another subscriber, who has permission to
// read that subject, may have it in the consumer's filters. Even after the subject is removed from the filters,
// JetStream still redelivers the messages that the other subscriber left unacked.
func (c *Consumer) isParentSubject(subject string) bool {
	parent, hasWildcard := strings.CutSuffix(c.Filters[0], ".>")
	return hasWildcard && router.Covers(parent, subject)
}

// Receiver is the client side of a Subscription. It receives the messages and tracks those that are unacked.
type Receiver interface {
	CreditSource
	// DeliverQueue delivers a message. frameTail is the encoded MESSAGE frame from the destination header onward.
	// DeliverQueue must not block, and must not retain or modify frameTail.
	//
	// DeliverQueue returns false to refuse the message, and must then refuse later messages too, until Credit is
	// positive again. Refused messages are requeued when the open pull has completed, or by Stop if the receiver is
	// closed.
	DeliverQueue(frameTail []byte, d Delivery) bool
	// DeadLetterExpired takes a message that has passed its deadline (see message.Deadline). It must not block.
	DeadLetterExpired(d Delivery)
	// DeadLetterFinal takes a message that cannot be requeued (see Delivery.IsFinal), and calls done with the result.
	// It must not block, and may be called after Stop.
	DeadLetterFinal(d Delivery, done func(error))
	// IsClosed reports whether the receiver has stopped accepting messages for good. A call to Stop will follow.
	IsClosed() bool
	// IsStarting reports whether the receiver has no credit only because its subscription is not confirmed yet. The
	// receiver must call Wake when that changes.
	IsStarting() bool
	// CheckAckTimeouts is called periodically. It returns the unacked messages in two lists. The client may go on
	// holding the messages in stillHeld. The messages in timedOut have exceeded their ack timeout, and the receiver
	// stops tracking them.
	CheckAckTimeouts(now time.Time) (stillHeld, timedOut []Delivery)
	// NotifyFailure reports that the subscription has failed permanently. It is called at most once.
	NotifyFailure(err error)
}

// Subscription pulls the messages of a queue or a durable subscription for one Receiver.
//
// One goroutine runs the pull loop (see pullLoop) and passes each message to handleMessage, which delivers, skips or
// postpones it. The receiver acks and nacks through the Client. While the client holds a message, the loop sends
// progress reports so that JetStream does not redeliver it. Stop requeues all unacked messages in stream order.
//
// Its methods are safe for concurrent use.
type Subscription struct {
	pullLoop
	SubscribeOptions
	receiver Receiver

	// consumerCheckRunning is true while a goroutine checks whether the consumer still exists. No pull requests are
	// sent in the meantime.
	consumerCheckRunning atomic.Bool
	pendingMoveCount     atomic.Int32 // see Delivery.BeginMove
	reportFailureOnce    sync.Once
	progress             progressState

	// The following fields need no lock, because one goroutine uses them at a time: first run, then Stop, and finally
	// requeueDeliveriesAfterStop.
	lastProgressReportAt time.Time
	deliveriesToRequeue  []Delivery // messages that the receiver did not accept
	// receiverFull is true from when the receiver refuses a message, because it is full or closed, until the requeue.
	// Meanwhile, later messages are not offered to the receiver either, because they would overtake the refused one.
	receiverFull bool
	turn         turnState
	dispatchState
	pauseState
}

// SubscribeOptions configures a Subscription.
type SubscribeOptions struct {
	// DeliveryOptions selects the messages and determines how they are encoded.
	DeliveryOptions message.DeliveryOptions
	// MaxOutstanding limits the messages that have been requested from JetStream and have not arrived yet. Values below
	// 256 are raised to 256.
	MaxOutstanding int
	// AckTimeout controls the handling of messages that the client does not ack in time.
	AckTimeout AckTimeoutPolicy
	// IsDispatched makes the queue a dispatched one even if DeliveryOptions does not require that.
	IsDispatched bool
	// DurableID is the ID under which operators see the durable subscription. It is empty for any other consumer.
	DurableID string
	// OnStopped, if not nil, is called by Stop after the unacked messages have been requeued.
	OnStopped func()
}

// AckTimeoutPolicy controls the handling of messages that a client does not ack in time.
type AckTimeoutPolicy struct {
	// CheckInterval is the time between calls of Receiver.CheckAckTimeouts.
	CheckInterval time.Duration
	// RedeliveryDelay returns how long a message whose ack timeout has expired waits before it is redelivered.
	RedeliveryDelay func(Delivery) time.Duration
	// IsBusy, if not nil, reports whether the client is still acking other messages.
	IsBusy func() bool
}

// Subscribe starts pulling messages from the consumer for r. The caller must call Stop on the result.
func (c *Consumer) Subscribe(opts SubscribeOptions, r Receiver) (*Subscription, error) {
	s := &Subscription{SubscribeOptions: opts, receiver: r}
	s.pullLoop = newPullLoop(c, max(opts.MaxOutstanding, minOutstandingMessageLimit), s.pullCredit)
	s.progress.reportedAt, s.progress.generation = time.Now(), s.client.cfg.Broker.ControlConn.ReconnectGeneration()
	s.AckTimeout.CheckInterval = min(s.AckTimeout.CheckInterval, c.ackWait/4, cmp.Or(c.inactiveThreshold, c.ackWait)/3)
	if err := s.openInbox(); err != nil {
		return nil, err
	}
	s.client.cfg.Broker.RecordConsumerUse(c.Source.Name, c.Name, c.inactiveThreshold)
	s.turn.member = s.client.rotations.join(s.pullSubject(), s.pullLoop.Wake)
	s.turn.member.waitWhileOtherLingers()
	if c.IsDispatchable {
		s.addMember()
	}
	s.selectorAccount = s.DeliveryOptions.SelectorAccount()
	c.Source.subscribers.Store(s, nil)
	if !s.client.StartGoroutine(s.run) {
		s.member.Close()
		c.Source.subscribers.Delete(s)
		s.turn.member.Close()
		return nil, ErrStopped
	}
	if s.startedDispatched {
		s.waitUntilJoined()
	}
	return s, nil
}

// run closes the open pull when the loop ends. Stop waits for that.
func (s *Subscription) run() {
	defer close(s.done)
	s.runUntilHalted(s.AckTimeout.CheckInterval, s)
	s.turn.member.leave()
	s.closePulls()
	if s.isLeavingJetStream {
		s.turn.member.endLingering()
		s.runDispatched()
	}
}

// pullCredit returns how many messages and bytes the subscription may request now. It returns zero while a check of the
// consumer's existence is running, an abandoned pull is open, or too many messages wait to be moved. After a
// NATS outage, it also returns zero until the stream's Watermark has been updated, because that decides which messages
// are flagged as redelivered.
func (s *Subscription) pullCredit() (messageCredit, byteCredit int) {
	if s.consumerCheckRunning.Load() || s.stream.abandonedPulls.blocks(s) || s.hasTooManyMoves() {
		return 0, 0
	}
	if !s.stream.isWatermarkValid() {
		s.stream.refreshWatermarkAsync()
		return 0, 0
	}
	messageCredit, byteCredit = s.creditAllowingForSkips(s.receiver)
	// The subscription is skipping many messages, for example because of its selector. Skipped messages use no credit,
	// so flow control does not slow the subscription down. Request them in limited pages instead, to leave processor
	// time for other clients.
	if s.hasBacklog && s.consecutiveSkippedMessages > MaxPageMessages {
		return s.limitPullToBacklogPage(s.DeliveryOptions.Account, maxPageMessagesWhileSkipping, messageCredit, byteCredit)
	}
	return min(messageCredit, s.turn.share), byteCredit
}

// handleLostPulls implements pullHandler. It switches to a new inbox for future pull requests. A pull that seems lost
// may still deliver messages, so the old inbox stays open until that pull has certainly expired. Only the pulls on the
// new inbox count against the receiver's credit.
func (s *Subscription) handleLostPulls() {
	s.reloadPauseAsync()
	old := s.sub
	if err := s.openInbox(); err != nil {
		s.client.log.Debug("failed to create a new inbox for pull requests", "stream", s.stream.Name, "err", err)
		return
	}
	s.oldInboxes, s.oldInboxesExpireAt = append(s.oldInboxes, old), time.Now().Add(pullExpiry)
}

// reportFailure implements subscriber.
func (s *Subscription) reportFailure(err error) {
	s.reportFailureOnce.Do(func() { s.receiver.NotifyFailure(err) })
}

// verifyConsumerAsync checks in the background whether the consumer still exists after a pull has failed. Pulling is
// suspended in the meantime. If the consumer exists, the server may have restarted and lost its delivery counts. The
// stream's Watermark is then invalidated, so that repeated deliveries are still flagged as redelivered.
func (s *Subscription) verifyConsumerAsync() {
	select {
	case <-s.done:
		return // The pull was abandoned. The check would recreate a queue that is being deleted.
	default:
	}
	if !s.consumerCheckRunning.CompareAndSwap(false, true) {
		return
	}
	s.client.StartGoroutine(func() {
		defer s.Wake()
		defer s.consumerCheckRunning.Store(false)
		// The consumer counts as deleted only after two checks have failed to find it, because a server that has just
		// started may not have loaded all consumers.
		if s.checkConsumerExists(2) {
			s.stream.invalidateWatermark()
		}
	})
}

// checkConsumerExists blocks until it knows whether the subscription's consumer still exists. If maxNotFoundResults
// checks find the consumer missing, checkConsumerExists reports the loss to the receiver and returns false. It also
// returns false if the subscription stops.
func (s *Subscription) checkConsumerExists(maxNotFoundResults int) (exists bool) {
	for !s.client.isStopping() {
		err := s.consumer.verifyExists()
		delay := pullRetryDelay
		switch {
		case err == nil:
			return true
		case errors.Is(err, s.consumer.errConsumerGone):
			if maxNotFoundResults--; maxNotFoundResults == 0 {
				s.reportFailure(err)
				return false
			}
			delay = consumerRecheckDelay
		}
		select {
		case <-s.stop:
			return false
		default:
			s.client.Sleep(delay)
		}
	}
	return false
}

// receive implements pullHandler.
func (s *Subscription) receive(m *nats.Msg) {
	s.handleMessage(m)
	if s.receiverFull {
		s.requeueIfNoneInFlight()
	}
}

// handleMessage processes one message from the pull inbox. A server status updates the state of the pull. A delayed
// message that is not due yet is postponed until its due time. A message that has expired or that the subscription
// does not want is acked. Any other message goes to the receiver, or is requeued later if the receiver has no room.
func (s *Subscription) handleMessage(m *nats.Msg) {
	info, ok := message.ParseAckSubject(m.Reply)
	if !ok {
		if !s.handleStatus(m) {
			s.verifyConsumerAsync()
		}
		if code := m.Header.Get("Status"); s.link == nil && (code == "404" || code == "408") {
			s.turn.recordEmptyPull()
		}
		return
	}
	s.consumer.messageSizeTracker.record(m.Size())
	s.countDelivery(m)
	s.hasBacklog = info.NumPending > 0 || info.DeliveryCount > 1 || s.isAwaitingMessages()
	s.turn.recordDelivery(info, s.lastActivityAt)
	if s.member != nil && s.leaveToDispatcher(m, &info) {
		return
	}
	unseenCount := s.client.Dispatch.TakeUnseenCount(&info)
	if info.Sequence < s.consumer.highestSequence.Load() {
		unseenCount = 0 // A later message has overtaken this one, and only a redelivery may be out of order.
	}
	if s.deliver(m, &info, unseenCount) {
		storeMax(&s.consumer.highestSequence, info.Sequence)
	} else {
		s.requeueUnseen(m, info, unseenCount)
		s.receiverFull = true
	}
}

// deliver passes a message to the receiver, unless the message must be skipped or postponed. It returns false if the
// message must be requeued at once. unseenCount is how many earlier deliveries did not reach any client.
func (s *Subscription) deliver(m *nats.Msg, info *message.DeliveryInfo, unseenCount uint64) bool {
	if s.isPaused.Load() {
		return false
	}
	s.stream.AwaitBatchConfirmation(m)
	d := newDelivery(m, *info)
	d.subscription, d.wasLast = s, info.NumPending == 0
	if info.DeliveryCount > 1 && s.stream.wasAckHeld(&d) { // The process was paused, or the ack was lost.
		_ = s.client.sendAck(d.Reply, ackPayload) // This fails only if the connection is closed.
		return true
	}
	if s.consumer.isOutsideFilters(m.Subject) {
		if s.consumer.isParentSubject(m.Subject) && s.client.Nack(d, parentSubjectNackDelay) == nil {
			return true
		}
		s.deliveriesToRequeue = append(s.deliveriesToRequeue, d)
		s.verifyConsumerAsync()
		return true
	}
	if s.client.Postpone(m, info) {
		s.consecutiveSkippedMessages++
		return true
	}
	deliveryCount := info.DeliveryCount - unseenCount
	d.unseenCount, d.IsReplay = unseenCount, info.Sequence <= s.consumer.ReplayEnd
	d.Redelivered = deliveryCount > 1 || info.Sequence <= s.stream.Watermark.Sequence() || len(m.Header[message.PossibleDuplicateHeader]) > 0 ||
		s.stream.mayHaveForgotten(info.StoredAt)
	meta := message.Metadata{Redelivered: d.Redelivered, DeliveryCount: deliveryCount, Sequence: info.Sequence, Timestamp: info.StoredAt.UnixMilli()}
	if message.IsPastDeadline(m.Header) {
		s.receiver.DeadLetterExpired(d)
		return true
	}
	d.ExpiresAtMillis = meta.ExpiresAtMillis(m.Header)
	destination, ok := s.DeliveryOptions.DestinationFor(s.client.cfg.Router, m.Subject)
	ok = ok && !message.IsForOtherConsumer(m.Header, s.consumer.Name)
	isEvaluated := true
	if ok = ok && !s.consumer.isBeforeStartPosition(info.Sequence, info.StoredAt) && !s.detectAndCountExpiry(m, &meta); ok {
		ok, isEvaluated = s.matchesSelector(&s.DeliveryOptions, m, &meta)
	}
	if !ok && isEvaluated {
		// The message is skipped and never reaches the client. Ack it here, or JetStream would redeliver it.
		if err := s.client.Ack(d); err != nil {
			s.client.log.Debug("failed to send ack; the message will be redelivered", "err", err)
		}
		return true
	}
	frameTail := bufferpool.Get()
	defer bufferpool.Put(frameTail)
	*frameTail = message.AppendFrameTail(*frameTail, &s.DeliveryOptions, destination, m, &meta)
	return isEvaluated && !s.receiverFull && !s.isReceiverFull(s.receiver) && s.receiver.DeliverQueue(*frameTail, d)
}

// detectAndCountExpiry reports whether the message's TTL has run out, and if so counts the message in
// Stats.ExpiredMessages. The check is needed because JetStream can deliver expired messages shortly after the server
// has started. With shared NATS the result is always false, because another server's clock may differ from this
// node's.
func (s *Subscription) detectAndCountExpiry(m *nats.Msg, meta *message.Metadata) bool {
	if s.client.cfg.Broker.IsShared() {
		return false
	}
	ttlEndMillis := meta.TTLEndMillis(m.Header)
	if ttlEndMillis == 0 || ttlEndMillis > time.Now().UnixMilli() {
		return false
	}
	s.client.expiredMessageCount.Add(1)
	s.stream.CountExpired()
	return true
}

// tick implements pullHandler. It sends progress reports for unacked messages, so that JetStream does not redeliver
// them, and requeues those whose ack timeout has expired.
func (s *Subscription) tick(now time.Time) { s.checkUnacked(now) }

// checkUnacked is like tick, and returns the messages that the client still holds.
func (s *Subscription) checkUnacked(now time.Time) (held []Delivery) {
	held, timedOut := s.receiver.CheckAckTimeouts(now)
	conn, c := s.client.cfg.Broker.ControlConn, s.consumer
	s.client.cfg.Broker.RecordConsumerUse(c.Source.Name, c.Name, c.inactiveThreshold)
	if c.inactiveThreshold > 0 && !s.isAwaitingMessages() {
		// Without an open pull request, the consumer looks unused. Any ack counts as activity, even for sequence 0.
		if conn.Publish(message.AckSubject(message.DeliveryInfo{Stream: c.Source.Name, Consumer: c.Name, DeliveryCount: 1}), progressPayload) != nil {
			return held
		}
	}
	// Ticks are at most a quarter of the ack wait apart, and a slightly early tick must not be skipped. Reports are
	// lost while the consumer elects a leader, so several must fit into one ack wait.
	if now.Sub(s.lastProgressReportAt) >= s.consumer.ackWait/5 {
		s.lastProgressReportAt = now
		// When a consumer is deleted, JetStream notifies only the clients that have a pull request open. This durable
		// subscription may have none, so it checks periodically that its consumer still exists.
		if !s.isAwaitingMessages() && !s.consumer.Created.IsZero() {
			s.client.StartGoroutine(func() { s.checkConsumerExists(2) })
		}
		if s.reportProgress(held) != nil {
			return held // NATS is unavailable. Without progress reports, JetStream may redeliver the messages.
		}
	}
	if len(timedOut) > 0 {
		s.requeueAfterAckTimeout(timedOut)
	}
	return held
}

// newDelivery returns the Delivery with which m can be acked or nacked.
func newDelivery(m *nats.Msg, info message.DeliveryInfo) Delivery {
	return Delivery{
		Reply: m.Reply, Sequence: info.Sequence, Count: info.DeliveryCount, Size: len(m.Data),
		Origin: message.LastHeaderValue(m.Header, message.OriginHeader), storedAt: info.StoredAt.UnixNano(),
	}
}
