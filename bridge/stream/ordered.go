package stream

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/bufferpool"
)

// OrderedConsumerPrefix starts the names of the temporary consumers of OrderedReaders.
const OrderedConsumerPrefix = "replay_"

const (
	// orderedReaderInactiveTimeout is how long an OrderedReader may go without pulling before the server deletes its
	// consumer. If the reader continues later, it creates a new consumer.
	orderedReaderInactiveTimeout = 5 * time.Minute
	// maxOrderedReaderRequestedMessages limits the messages that an OrderedReader has requested and not yet received.
	maxOrderedReaderRequestedMessages = 2_048
	// orderedReaderCheckInterval is the interval of an OrderedReader's periodic work. The reader retries a failed
	// attempt to create its consumer, and checks whether a replay has reached its end.
	orderedReaderCheckInterval = time.Second
)

// OrderedReceiver receives the messages of an OrderedReader.
type OrderedReceiver interface {
	CreditSource
	// DeliverStored delivers a message. frameTail is the encoded MESSAGE frame from the destination header onward.
	// DeliverStored must not block, and must not retain or modify frameTail. It returns false if the receiver accepts
	// no more messages. isReplay is true for a message that was stored before the reader started.
	DeliverStored(frameTail []byte, isReplay bool) bool
	// NotifyFailure reports that the subscription has failed permanently. It is called at most once.
	NotifyFailure(err error)
}

// OrderedReader delivers the messages of a stream to one receiver, in order and without gaps. It serves the
// subscriptions to stored topics that are not durable.
//
// The reader has a private, in-memory JetStream consumer without acks, and tracks its position itself. It replaces the
// consumer after a missed delivery, a deleted consumer or a broken connection. The new consumer starts after the last
// message delivered. The methods are safe for concurrent use.
type OrderedReader struct {
	pullLoop
	deliveryOpts      message.DeliveryOptions
	receiver          OrderedReceiver
	startPosition     StartPosition
	stopCondition     StopCondition
	filterSubjects    []string
	ctx               context.Context // canceled by Halt, which aborts a pending API call
	cancel            context.CancelFunc
	reportFailureOnce sync.Once

	// Only the goroutine that executes OrderedReader.run uses the following fields.
	hasStartPosition     bool   // the first consumer has been created
	isReplicated         bool   // the stream has several replicas, so the consumer may be on one that lags
	consumerSeq          uint64 // consumer sequence of the current consumer's latest delivery
	nextSeq              uint64 // all earlier stream sequences were delivered or skipped
	streamCreatedAtNanos int64  // creation time of the stream to which nextSeq refers, in Unix nanoseconds
	lastSeqAtStart       uint64 // the stream's last sequence when the reader started
	// A reader with StartLastPerChannel first delivers a snapshot: the last stored message of each channel.
	// isResumingLastPerChannel is true if the consumer had to be recreated before that snapshot was complete.
	isResumingLastPerChannel bool
	subscribedAt             time.Time // when the reader started, by the server's clock
	isReadingBacklog         bool      // a backlog of old messages is being read, one page at a time
	numDelivered             int       // number of messages delivered
	noMessagesLeft           bool      // all messages that were stored when the replay started have been read
	endFrameDelivered        bool      // the final MESSAGE frame, with browser:end, has been delivered
	consumerSeqAtLastTick    uint64    // consumerSeq at the previous call of tick
}

// Read starts an OrderedReader for the subjects in filterSubjects, from startPosition until stopCondition is met. It
// blocks until JetStream has created the consumer, so the reader sees every message that is stored after Read returns.
// The caller must call Stop.
func (st *Stream) Read(filterSubjects []string, startPosition StartPosition, stopCondition StopCondition, deliveryOpts message.DeliveryOptions, r OrderedReceiver) (*OrderedReader, error) {
	if startPosition.Kind == StartNewest && stopCondition.AfterExistingMessages {
		// More messages may have been stored since the position was resolved.
		stopCondition.MaxMessages = min(cmp.Or(stopCondition.MaxMessages, startPosition.Count), startPosition.Count)
	}
	o := &OrderedReader{
		deliveryOpts: deliveryOpts, receiver: r, startPosition: startPosition, stopCondition: stopCondition, filterSubjects: filterSubjects,
	}
	o.pullLoop = newPullLoop(&Consumer{Source: st}, maxOrderedReaderRequestedMessages, o.pullCredit)
	o.isReplay, o.selectorAccount = true, deliveryOpts.SelectorAccount()
	o.ctx, o.cancel = context.WithCancel(context.Background())
	if err := st.client.Retry(o.createConsumer); err != nil {
		o.cancel()
		return nil, fmt.Errorf("reading stream %s: %w", st.Name, err)
	}
	st.subscribers.Store(o, nil)
	st.client.StartGoroutine(o.run)
	return o, nil
}

// Halt asks the reader to stop and returns immediately. The caller must also call Stop.
func (o *OrderedReader) Halt() {
	o.cancel()
	o.pullLoop.Halt()
}

// Stop stops the reader and waits for its goroutine. The receiver must already refuse new messages. Stop ignores its
// argument, because the reader has no unacked messages to requeue.
func (o *OrderedReader) Stop(_ func() []Delivery) {
	o.Halt()
	<-o.done
}

func (o *OrderedReader) run() {
	defer close(o.done)
	defer o.stream.subscribers.Delete(o)
	o.runUntilHalted(orderedReaderCheckInterval, o)
	o.deleteConsumer()
}

// receive implements pullHandler. It recreates the consumer if it detects a gap.
func (o *OrderedReader) receive(m *nats.Msg) {
	info, ok := message.ParseAckSubject(m.Reply)
	switch {
	case o.endFrameDelivered:
		return
	case !ok:
		if !o.handleStatus(m) || o.hasMissedDelivery(m) {
			o.recreateConsumer()
		}
		return
	case info.Consumer != o.consumer.Name:
		return
	case info.ConsumerSequence != o.consumerSeq+1:
		o.recreateConsumer()
		return
	}
	o.countDelivery(m)
	o.consumerSeq++
	o.isReadingBacklog = o.isReadingBacklog && info.NumPending > 0 && info.StoredAt.Before(o.subscribedAt)
	switch {
	case o.stopCondition.AfterExistingMessages && info.Sequence > o.lastSeqAtStart:
		o.deliverEndAndHalt()
		return
	case info.Sequence < o.nextSeq || o.startPosition.Kind == StartTime && info.StoredAt.Before(o.startPosition.Time):
		o.nextSeq = max(o.nextSeq, info.Sequence+1)
		return
	case o.isResumingLastPerChannel && info.Sequence > o.lastSeqAtStart:
		// The reader has delivered the last stored message of each channel, and has now reached the messages that were
		// stored after it started. The recreated consumer would deliver only the last of those for each channel.
		// Replace it with a consumer that delivers all of them.
		o.nextSeq = o.lastSeqAtStart + 1
		o.recreateConsumer()
		return
	}
	if o.deliver(m, info) {
		o.nextSeq = info.Sequence + 1
		isAtLimit := o.stopCondition.MaxMessages > 0 && o.numDelivered >= o.stopCondition.MaxMessages
		if isAtLimit || o.stopCondition.AfterExistingMessages && info.NumPending == 0 && o.leaderConfirmsEnd(o.ctx) {
			o.deliverEndAndHalt()
		}
	}
}

// deliver passes m to the receiver, or skips m if the subscription's selector or filter excludes it. It returns false
// if the receiver did not accept the message. The read position must then not advance.
func (o *OrderedReader) deliver(m *nats.Msg, info message.DeliveryInfo) bool {
	destination, ok := o.deliveryOpts.DestinationFor(o.client.cfg.Router, m.Subject)
	if !ok {
		return true
	}
	if message.IsForOtherConsumer(m.Header, "") {
		switch kind, isOld := o.startPosition.Kind, info.Sequence <= o.lastSeqAtStart; {
		case isOld && kind == StartLast:
			return o.deliverPrevious(o.filterSubjects, info.Sequence)
		case isOld && kind == StartLastPerChannel:
			return o.deliverPrevious([]string{m.Subject}, info.Sequence)
		}
		return true
	}
	meta := message.Metadata{Sequence: info.Sequence, Timestamp: info.StoredAt.UnixMilli()}
	if isMatch, isEvaluated := o.matchesSelector(&o.deliveryOpts, m, &meta); !isMatch {
		return isEvaluated
	}
	if o.isReceiverFull(o.receiver) {
		// The receiver has no room for this message. Replace the consumer, so that the message is delivered again when
		// the receiver has credit.
		o.recreateConsumer()
		return false
	}
	frameTail := bufferpool.Get()
	*frameTail = message.AppendFrameTail(*frameTail, &o.deliveryOpts, destination, m, &meta)
	ok = o.receiver.DeliverStored(*frameTail, info.Sequence <= o.lastSeqAtStart)
	bufferpool.Put(frameTail)
	o.numDelivered++
	return ok
}

// pullCredit returns how many messages and bytes the reader may request now. Normally that is the receiver's credit.
// While the reader works through a backlog of old messages, it is capped at MaxPageMessages.
//
// If a replay has reached its end, pullCredit also delivers the final browser:end frame.
func (o *OrderedReader) pullCredit() (messageCredit, byteCredit int) {
	if o.noMessagesLeft {
		// The replay is complete, so deliver the final browser:end frame. If the receiver has no credit and has never
		// accepted a message, it is not ready for frames yet, and the frame is delivered by a later call.
		if messageCredit, _ = o.receiver.Credit(0); messageCredit > 0 || o.numDelivered > 0 {
			o.deliverEndAndHalt()
		}
		return 0, 0
	}
	if o.isReadingBacklog && o.isAwaitingMessages() {
		return 0, 0
	}
	messageCredit, byteCredit = o.creditAllowingForSkips(o.receiver)
	if o.stopCondition.MaxMessages > 0 && o.deliveryOpts.Selector == nil {
		messageCredit = min(messageCredit, o.stopCondition.MaxMessages-o.numDelivered-o.outstandingMessages)
	}
	if !o.isReadingBacklog {
		o.releaseBacklogTurn() // The last page is usually incomplete, so its pull stays open.
		return messageCredit, byteCredit
	}
	return o.limitPullToBacklogPage(o.deliveryOpts.Account, MaxPageMessages, messageCredit, byteCredit)
}

// reportFailure implements subscriber.
func (o *OrderedReader) reportFailure(err error) {
	o.reportFailureOnce.Do(func() { o.receiver.NotifyFailure(err) })
}

// hasMissedDelivery reports whether a message was lost on its way from the server. m is an idle heartbeat, which
// carries the consumer sequence of the last message that the server sent.
func (o *OrderedReader) hasMissedDelivery(m *nats.Msg) bool {
	lastSentSeq, err := strconv.ParseUint(m.Header.Get("Nats-Last-Consumer"), 10, 64)
	return err == nil && lastSentSeq > o.consumerSeq
}

// tick implements pullHandler.
func (o *OrderedReader) tick(time.Time) {
	if o.needsNewConsumer {
		o.recreateConsumer()
		return
	}
	if o.stopCondition.AfterExistingMessages && !o.noMessagesLeft && o.consumerSeqAtLastTick == o.consumerSeq && o.isConsumerDrained() {
		if o.noMessagesLeft = o.leaderConfirmsEnd(o.ctx); !o.noMessagesLeft {
			o.recreateConsumer() // The replica is not catching up. JetStream may choose another one.
		}
	}
	o.consumerSeqAtLastTick = o.consumerSeq
}

// handleLostPulls implements pullHandler.
func (o *OrderedReader) handleLostPulls() { o.recreateConsumer() }

// recreateConsumer replaces the consumer with a new one. If that fails, tick tries again.
func (o *OrderedReader) recreateConsumer() {
	if !o.needsNewConsumer {
		o.needsNewConsumer = true
		o.deleteConsumer()
	}
	ctx, cancel := context.WithTimeout(o.ctx, APITimeout)
	defer cancel()
	err := o.createConsumer(ctx)
	switch {
	case err == nil:
		o.needsNewConsumer = false
	case o.ctx.Err() != nil:
	case errors.Is(err, jetstream.ErrStreamNotFound):
		o.stream.verifyExistsAsync()
	default:
		o.client.log.Debug("failed to recreate consumer; will retry", "stream", o.stream.Name, "err", err)
	}
}

// deleteConsumer deletes the consumer and discards its messages that are still in flight.
func (o *OrderedReader) deleteConsumer() {
	o.resetOutstandingPulls()
	_ = o.sub.Unsubscribe() // Unsubscribe fails only if the connection is closed.
	o.messages = make(chan *nats.Msg, cap(o.messages))
	o.requestDeletion(o.consumer.Name)
}

// requestDeletion deletes a consumer without waiting for the response. If the request is lost, the server deletes the
// consumer later because it is inactive.
func (o *OrderedReader) requestDeletion(name string) {
	_ = o.client.cfg.Broker.ControlConn.Publish(o.client.APIPrefix+"CONSUMER.DELETE."+o.stream.Name+"."+name, nil)
}

// createConsumer creates a consumer that begins at the start position or, if the reader has already started, at
// nextSeq.
func (o *OrderedReader) createConsumer(ctx context.Context) error {
	cfg := jetstream.ConsumerConfig{
		Description:       "natstomp subscription",
		AckPolicy:         jetstream.AckNonePolicy,
		MaxDeliver:        -1,
		MemoryStorage:     true,
		Replicas:          1,
		InactiveThreshold: orderedReaderInactiveTimeout,
	}
	SetFilters(&cfg, o.filterSubjects)
	// Read the stream's creation time, to detect whether another node has recreated the stream.
	info, err := o.stream.infoForReading(ctx)
	if err != nil {
		return err
	}
	if createdAtNanos := info.Created.UnixNano(); createdAtNanos != o.streamCreatedAtNanos {
		// A recreated stream restarts at sequence 1.
		o.streamCreatedAtNanos, o.nextSeq, o.lastSeqAtStart = createdAtNanos, 1, 0
	}
	o.isResumingLastPerChannel = o.hasStartPosition && o.startPosition.Kind == StartLastPerChannel && o.nextSeq <= o.lastSeqAtStart
	o.isReplicated = info.Config.Replicas > 1
	start := o.startPosition
	if o.hasStartPosition && !o.isResumingLastPerChannel {
		start = StartPosition{Kind: StartSequence, Sequence: o.nextSeq}
	}
	if err := start.Apply(ctx, &cfg, o.client.cfg.Broker, info, o.filterSubjects); err != nil {
		return err
	}
	consumer, err := o.placeConsumer(ctx, cfg, info)
	if err != nil {
		return err
	}
	if !o.hasStartPosition {
		o.lastSeqAtStart = info.State.LastSeq
		if err := o.initPosition(ctx, consumer); err != nil {
			return err
		}
	}
	o.consumer.Name, o.consumerSeq = consumer.CachedInfo().Name, 0
	return o.openInbox()
}

// placeConsumer creates a consumer with a new name. JetStream puts it on a random replica. While one of them may lack
// messages, placeConsumer accepts only the stream's leader.
func (o *OrderedReader) placeConsumer(ctx context.Context, cfg jetstream.ConsumerConfig, info *jetstream.StreamInfo) (jetstream.Consumer, error) {
	const maxAttempts = 10
	b := o.client.cfg.Broker
	for range maxAttempts {
		cfg.Name = OrderedConsumerPrefix + rand.Text()
		consumer, err := b.JS.CreateConsumer(ctx, o.stream.Name, cfg)
		if err != nil || !b.MayHaveDamagedReplica() {
			return consumer, err
		}
		if placed := consumer.CachedInfo().Cluster; placed != nil && info.Cluster != nil && placed.Leader == info.Cluster.Leader {
			return consumer, nil
		}
		o.requestDeletion(cfg.Name)
	}
	return nil, fmt.Errorf("%w: no consumer was created on the stream's leader", ErrTimeout)
}

// initPosition initializes the reader's position from its first consumer.
func (o *OrderedReader) initPosition(ctx context.Context, consumer jetstream.Consumer) error {
	info := consumer.CachedInfo()
	o.nextSeq = max(info.Delivered.Stream+1, info.Config.OptStartSeq)
	o.subscribedAt, o.isReadingBacklog = info.Created, info.NumPending > MaxPageMessages
	if o.startPosition.Kind == StartLastPerChannel || o.stopCondition.AfterExistingMessages {
		stream, err := o.client.cfg.Broker.JS.Stream(ctx, o.stream.Name)
		if err != nil {
			return err
		}
		o.lastSeqAtStart = stream.CachedInfo().State.LastSeq
	}
	o.noMessagesLeft = o.stopCondition.AfterExistingMessages && info.NumPending == 0 && o.leaderConfirmsEnd(ctx)
	o.hasStartPosition = true
	return nil
}

// StopCondition specifies where an OrderedReader stops. With the zero value it never stops.
type StopCondition struct {
	// AfterExistingMessages stops the reader after the messages that were stored when it started.
	AfterExistingMessages bool
	// MaxMessages is the maximum number of messages to deliver. Zero means no limit.
	MaxMessages int
	// Destination is the destination header of the MESSAGE frame that marks the end.
	Destination string
}

// deliverEndAndHalt delivers the MESSAGE frame that marks the end of a replay, and halts the reader.
func (o *OrderedReader) deliverEndAndHalt() {
	if o.endFrameDelivered {
		return
	}
	o.endFrameDelivered = true
	o.receiver.DeliverStored(message.AppendBrowseEnd(nil, &o.deliveryOpts, o.stopCondition.Destination), false)
	o.Halt()
}

// leaderConfirmsEnd reports whether a replay is complete, given that its consumer has no pending messages. The consumer
// may be on a replica that lacks the newest confirmed messages, so the stream's leader decides. If the request fails,
// the result is false, and tick asks again.
func (o *OrderedReader) leaderConfirmsEnd(ctx context.Context) bool {
	if !o.isReplicated {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	hasMore, err := o.client.cfg.Broker.HasMessageInRange(ctx, o.stream.Name, o.filterSubjects, o.nextSeq, o.lastSeqAtStart)
	return err == nil && !hasMore
}

// isConsumerDrained asks the server whether the reader has received every message that its consumer will deliver. A
// replay needs this check if its last messages were deleted from the stream, because it would otherwise wait for them
// forever.
func (o *OrderedReader) isConsumerDrained() bool {
	ctx, cancel := context.WithTimeout(o.ctx, APITimeout)
	defer cancel()
	consumer, err := o.client.cfg.Broker.JS.Consumer(ctx, o.stream.Name, o.consumer.Name)
	if err != nil {
		return false // The request failed; the next call of tick asks the server again.
	}
	info := consumer.CachedInfo()
	return info.NumPending == 0 && info.Delivered.Consumer == o.consumerSeq
}
