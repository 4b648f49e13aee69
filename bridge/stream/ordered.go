package stream

import (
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
)

const (
	// orderedInactiveTimeout is how long the server keeps the consumer of an OrderedReader that does not pull. If the
	// reader continues later, it creates a new consumer.
	orderedInactiveTimeout = 5 * time.Minute
	// orderedMaxOutstanding limits the messages that an OrderedReader has requested and not yet received.
	orderedMaxOutstanding = 2_048
	// orderedCheckInterval is how often an OrderedReader retries creating its consumer and checks for the end.
	orderedCheckInterval = time.Second
)

// OrderedReceiver receives the messages of an OrderedReader.
type OrderedReceiver interface {
	CreditSource
	// DeliverStored delivers the part of a MESSAGE frame that starts with the destination header. It must not block,
	// and must not retain or modify tail. It returns false if the receiver accepts no more messages.
	DeliverStored(tail []byte) bool
	// Lost reports that the subscription has failed permanently. It is called at most once.
	Lost(err error)
}

// OrderedReader delivers the messages of a stream to one receiver, in order and without gaps. It serves the
// subscriptions to stored topics that are not durable.
//
// The reader has a private, in-memory JetStream consumer without acks, and tracks its position itself. If the
// consumer's sequence skips a number, the consumer disappears or the connection breaks, the reader creates a new
// consumer that starts after the last message delivered. Its methods are safe for concurrent use.
type Ordered struct {
	puller
	view     message.View
	receiver OrderedReceiver
	start    Start
	end      End
	filters  []string
	ctx      context.Context // canceled by Halt, which aborts a pending API call
	cancel   context.CancelFunc
	lostOnce sync.Once

	// Owned by run.
	started          bool      // the first consumer has been created
	needsConsumer    bool      // the consumer must be recreated
	consumerSeq      uint64    // consumer sequence of the current consumer's latest delivery
	nextSeq          uint64    // all earlier stream sequences were delivered or skipped
	streamCreated    int64     // creation time of the stream to which nextSeq refers, in Unix nanoseconds
	snapshotSeq      uint64    // the stream's last sequence at the start; for StartLastPerChannel and End.AtSnapshot
	resumingSnapshot bool      // StartLastPerChannel: the consumer was recreated before snapshotSeq was reached
	subscribedAt     time.Time // by the server's clock; earlier messages are history
	inHistory        bool      // a long history is being read, page by page
	scratch          []byte
	delivered        int    // number of messages delivered
	drained          bool   // End.AtSnapshot: no messages are left
	finished         bool   // the end marker has been delivered
	seqAtLastTick    uint64 // value of consumerSeq at the previous tick
}

// Read starts an OrderedReader for the subjects in filters, from start to end. It blocks until JetStream has created
// the consumer, so the reader sees every message that is stored after Read returns. The caller must call Stop.
func (st *Stream) Read(filters []string, start Start, end End, view message.View, r OrderedReceiver) (*Ordered, error) {
	s := &Ordered{
		view: view, receiver: r, start: start, end: end, filters: filters,
	}
	s.puller = newPuller(&Consumer{Source: st}, orderedMaxOutstanding, s.pullCredit)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if err := st.client.Retry(s.createConsumer); err != nil {
		s.cancel()
		return nil, fmt.Errorf("reading %s: %w", st.Name, err)
	}
	st.subs.Store(s, nil)
	st.client.Launch(s.run)
	return s, nil
}

// Halt asks the reader to stop and returns immediately. The caller must also call Stop.
func (s *Ordered) Halt() {
	s.cancel()
	s.puller.Halt()
}

// Stop stops the reader and waits for its goroutine. The receiver must already refuse new messages. Stop ignores its
// argument, because the reader has no unacked messages to requeue.
func (s *Ordered) Stop(_ func() []Delivery) {
	s.Halt()
	<-s.done
}

func (s *Ordered) run() {
	defer close(s.done)
	defer s.stream.subs.Delete(s)
	s.loop(orderedCheckInterval, s)
	s.deleteConsumer()
}

// receive implements pullHandler. It recreates the consumer if it detects a gap.
func (s *Ordered) receive(m *nats.Msg) {
	info, ok := message.PositionOf(m.Reply)
	switch {
	case s.finished:
		return
	case !ok:
		if !s.handleStatus(m) || s.hasMissedDelivery(m) {
			s.recreateConsumer()
		}
		return
	case info.Consumer != s.consumer.Name:
		return
	case info.ConsumerSequence != s.consumerSeq+1:
		s.recreateConsumer()
		return
	}
	s.countDelivery(m)
	s.consumerSeq++
	s.inHistory = s.inHistory && info.Pending > 0 && info.Stored.Before(s.subscribedAt)
	switch {
	case s.end.Now && info.Sequence > s.snapshotSeq:
		s.finish()
		return
	case info.Sequence < s.nextSeq || s.start.Kind == StartTime && info.Stored.Before(s.start.Time):
		return
	case s.resumingSnapshot && info.Sequence > s.snapshotSeq:
		// After the snapshot every message must be delivered, not only the last of each channel.
		s.nextSeq = s.snapshotSeq + 1
		s.recreateConsumer()
		return
	}
	if s.deliver(m, info) {
		s.nextSeq = info.Sequence + 1
		if s.end.Now && info.Pending == 0 || s.end.Limit > 0 && s.delivered >= s.end.Limit {
			s.finish()
		}
	}
}

// deliver passes m to the receiver, or skips it if the view does not select it. It returns false if the receiver did
// not accept the message, in which case the position must not advance.
func (s *Ordered) deliver(m *nats.Msg, info message.DeliveryInfo) bool {
	destination, ok := s.view.Shown(s.client.cfg.Router, m.Subject)
	if !ok {
		return true
	}
	meta := message.Stored{Sequence: info.Sequence, Timestamp: info.Stored.UnixMilli()}
	if !s.matchesView(&s.view, m, &meta) {
		return true
	}
	if s.isReceiverFull(s.receiver) {
		s.recreateConsumer() // The new consumer delivers the message again when there is credit.
		return false
	}
	s.scratch = message.AppendTail(s.scratch[:0], s.view.Version, destination, m, &meta)
	ok = s.receiver.DeliverStored(s.scratch)
	s.delivered++
	if cap(s.scratch) > message.SharedTail {
		s.scratch = nil
	}
	return ok
}

// pullCredit returns the receiver's credit. While a long history is being read, that is limited to one page per
// bulk-read turn. It also delivers the end marker once the consumer is drained.
func (s *Ordered) pullCredit() (messages, bytes int) {
	if s.drained {
		if messages, _ = s.receiver.Credit(0); messages > 0 || s.delivered > 0 { // Otherwise it is not ready for a first frame.
			s.finish()
		}
		return 0, 0
	}
	if s.inHistory && s.outstanding > 0 {
		return 0, 0
	}
	messages, bytes = s.creditWithSkips(s.receiver)
	if s.end.Limit > 0 && s.view.Selector == nil {
		messages = min(messages, s.end.Limit-s.delivered-s.outstanding)
	}
	if !s.inHistory {
		return messages, bytes
	}
	return s.limitToPage(MaxPageMessages, messages, bytes)
}

// reportLost implements subscriber.
func (s *Ordered) reportLost(err error) { s.lostOnce.Do(func() { s.receiver.Lost(err) }) }

// hasMissedDelivery reports whether the idle heartbeat m mentions a delivery that has not arrived.
func (s *Ordered) hasMissedDelivery(m *nats.Msg) bool {
	last, err := strconv.ParseUint(m.Header.Get("Nats-Last-Consumer"), 10, 64)
	return err == nil && last > s.consumerSeq
}

// tick implements pullHandler.
func (s *Ordered) tick(time.Time) {
	if s.needsConsumer {
		s.recreateConsumer()
		return
	}
	if s.end.Now && !s.drained && s.seqAtLastTick == s.consumerSeq {
		s.drained = s.isConsumerDrained()
	}
	s.seqAtLastTick = s.consumerSeq
}

// pullLost implements pullHandler.
func (s *Ordered) pullLost() { s.recreateConsumer() }

// recreateConsumer replaces the consumer with a new one. If that fails, tick tries again.
func (s *Ordered) recreateConsumer() {
	if !s.needsConsumer {
		s.needsConsumer, s.paused = true, true
		s.deleteConsumer()
	}
	ctx, cancel := context.WithTimeout(s.ctx, APITimeout)
	defer cancel()
	err := s.createConsumer(ctx)
	switch {
	case err == nil:
		s.needsConsumer, s.paused = false, false
	case s.ctx.Err() != nil:
	case errors.Is(err, jetstream.ErrStreamNotFound):
		s.stream.verifyAsync()
	default:
		s.client.log.Debug("consumer not made anew yet", "stream", s.stream.Name, "err", err)
	}
}

// deleteConsumer deletes the consumer and discards its messages that are still in flight.
func (s *Ordered) deleteConsumer() {
	s.forgetPulls()
	_ = s.sub.Unsubscribe() // It fails only if the connection is closed.
	s.messages = make(chan *nats.Msg, cap(s.messages))
	// Do not wait for the response. If the request is lost, the server removes the inactive consumer later.
	_ = s.client.cfg.Broker.Control.Publish(s.client.APIPrefix+"CONSUMER.DELETE."+s.stream.Name+"."+s.consumer.Name, nil)
}

// createConsumer creates a consumer that begins at the start position or, if the reader has already started, at
// nextSeq.
func (s *Ordered) createConsumer(ctx context.Context) error {
	cfg := jetstream.ConsumerConfig{
		Name:              rand.Text(),
		Description:       "natstomp subscription",
		AckPolicy:         jetstream.AckNonePolicy,
		MaxDeliver:        -1,
		MemoryStorage:     true,
		Replicas:          1,
		InactiveThreshold: orderedInactiveTimeout,
	}
	SetFilters(&cfg, s.filters)
	info, err := s.client.Info(ctx, s.stream.Name) // Another node may have recreated the stream.
	if err != nil {
		return err
	}
	if created := info.Created.UnixNano(); created != s.streamCreated {
		s.streamCreated, s.nextSeq, s.snapshotSeq = created, 1, 0 // A new stream starts again at sequence 1.
	}
	s.resumingSnapshot = s.started && s.start.Kind == StartLastPerChannel && s.nextSeq <= s.snapshotSeq
	if s.started && !s.resumingSnapshot {
		Start{Kind: StartSequence, Sequence: s.nextSeq}.Apply(&cfg)
	} else {
		s.start.Apply(&cfg)
	}
	consumer, err := s.client.cfg.Broker.JS.CreateConsumer(ctx, s.stream.Name, cfg)
	if err != nil {
		return err
	}
	if !s.started {
		if err := s.recordStart(ctx, consumer); err != nil {
			return err
		}
	}
	s.consumer.Name, s.consumerSeq = cfg.Name, 0
	return s.openInbox()
}

// recordStart initializes the reader's position from its first consumer.
func (s *Ordered) recordStart(ctx context.Context, consumer jetstream.Consumer) error {
	info := consumer.CachedInfo()
	s.nextSeq = max(info.Delivered.Stream+1, s.start.Sequence)
	s.subscribedAt, s.inHistory = info.Created, info.NumPending > MaxPageMessages
	s.drained = s.end.Now && info.NumPending == 0
	if s.start.Kind == StartLastPerChannel || s.end.Now {
		stream, err := s.client.cfg.Broker.JS.Stream(ctx, s.stream.Name)
		if err != nil {
			return err
		}
		s.snapshotSeq = stream.CachedInfo().State.LastSeq
	}
	s.started = true
	return nil
}

// End specifies where an OrderedReader stops. With the zero value it never stops.
type End struct {
	// AtSnapshot stops the reader after the messages that were stored when it started.
	Now bool
	// Limit is the maximum number of messages to deliver. Zero means no limit.
	Limit int
	// Destination is the destination header of the MESSAGE frame that marks the end.
	Destination string
}

// finish delivers the MESSAGE frame that marks the end, and halts the reader.
func (s *Ordered) finish() {
	if s.finished {
		return
	}
	s.finished = true
	s.receiver.DeliverStored(message.AppendBrowseEnd(nil, s.view.Version, s.end.Destination))
	s.Halt()
}

// isConsumerDrained asks the server whether the consumer has no messages left and all its deliveries have arrived. This
// detects the end even if the last expected messages were removed from the stream.
func (s *Ordered) isConsumerDrained() bool {
	ctx, cancel := context.WithTimeout(s.ctx, APITimeout)
	defer cancel()
	consumer, err := s.client.cfg.Broker.JS.Consumer(ctx, s.stream.Name, s.consumer.Name)
	if err != nil {
		return false // The next tick checks again.
	}
	info := consumer.CachedInfo()
	return info.NumPending == 0 && info.Delivered.Consumer == s.consumerSeq
}

// StartKind selects how the start position of a subscription to stored topics is specified.
type StartKind uint8

// The kinds of start position. StartNew is the default.
const (
	StartNew            StartKind = iota // Messages stored from now on.
	StartFirst                           // The oldest stored message.
	StartLast                            // The newest stored message.
	StartLastPerChannel                  // The newest message of each channel, then all new messages.
	StartSequence                        // The first message at or after Sequence.
	StartTime                            // The first message stored at or after Time.
	StartAge                             // The first message that is no older than Age when the subscription starts.
)

// Start is the position at which a subscription to stored topics begins. The zero value is StartNew.
type Start struct {
	Kind StartKind
	// Sequence is the stream sequence for StartSequence, as shown in the x-seq header.
	Sequence uint64
	// Time is the start time for StartTime.
	Time time.Time
	// Age is the maximum message age for StartAge.
	Age time.Duration
}

// String returns the position in the syntax of the x-start header. Equal positions give equal strings.
func (s Start) String() string {
	switch s.Kind {
	case StartFirst:
		return "first"
	case StartLast:
		return "last"
	case StartLastPerChannel:
		return "last-per-channel"
	case StartSequence:
		return "seq:" + strconv.FormatUint(s.Sequence, 10)
	case StartTime:
		return "time:" + s.Time.UTC().Format(time.RFC3339Nano)
	case StartAge:
		return "age:" + s.Age.String()
	}
	return "new"
}

// Apply sets the deliver policy of cfg to the start position.
func (s Start) Apply(cfg *jetstream.ConsumerConfig) {
	switch s.Kind {
	case StartNew:
		cfg.DeliverPolicy = jetstream.DeliverNewPolicy
	case StartFirst:
		cfg.DeliverPolicy = jetstream.DeliverAllPolicy
	case StartLast:
		cfg.DeliverPolicy = jetstream.DeliverLastPolicy
	case StartLastPerChannel:
		cfg.DeliverPolicy = jetstream.DeliverLastPerSubjectPolicy
	case StartSequence:
		cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverByStartSequencePolicy, s.Sequence
	case StartTime:
		startTime := s.Time.UTC()
		cfg.DeliverPolicy, cfg.OptStartTime = jetstream.DeliverByStartTimePolicy, &startTime
	case StartAge:
		startTime := time.Now().Add(-s.Age).UTC()
		cfg.DeliverPolicy, cfg.OptStartTime = jetstream.DeliverByStartTimePolicy, &startTime
	}
}
