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
	// orderedInactive is after what time the server forgets a consumer whose reader does not ask, or is dead. One that
	// comes back later gets another.
	orderedInactive = 5 * time.Minute
	// orderedRoom is the most messages that an ordered subscription asks for.
	orderedRoom = 2_048
	// orderedCheck is how often a broken subscription is looked at while nothing else happens.
	orderedCheck = time.Second
)

// OrderedReceiver takes the messages of one ordered subscription.
type OrderedReceiver interface {
	Creditor
	// DeliverStored hands over the part of a MESSAGE that begins with the destination header. It must not block, nor keep
	// or change tail. false: the receiver takes no more.
	DeliverStored(tail []byte) bool
	// Lost says, once, that the subscription can deliver no more.
	Lost(err error)
}

// Ordered reads stored topics from a start on, in order and without gaps, for one receiver. It keeps nothing
// on NATS that is not made anew when it is lost: after a gap, a lost consumer or a restart it goes on behind the last
// message that it delivered. Its methods are safe for concurrent use.
type Ordered struct {
	puller
	view     message.View
	receiver OrderedReceiver
	start    Start
	end      End
	filters  []string
	ctx      context.Context // ends with Stop, also while the consumer is made anew
	cancel   context.CancelFunc
	lost     sync.Once

	// Owned by run.
	began      bool      // the first consumer was made
	broken     bool      // the consumer is to be made anew
	last       uint64    // number of the last delivery of this consumer
	next       uint64    // place in the stream: everything before is delivered or not wanted
	born       int64     // when the stream was made that next is a place of
	snapshot   uint64    // last-per-channel, or an end now: the end of the stream at the subscription
	catching   bool      // last-per-channel: this consumer was made anew for what is up to snapshot
	subscribed time.Time // by the clock of NATS: what was stored before is history
	history    bool      // there is much of that still to come
	scratch    []byte
	shown      int    // messages delivered
	empty      bool   // an end now: nothing is left
	over       bool   // the end is delivered
	seen       uint64 // last at the last tick
}

// Read starts to read subjects of the stream from start to end. It blocks until JetStream has the consumer: what is stored after that is
// seen. The caller ends it with Stop.
func (st *Stream) Read(filters []string, start Start, end End, view message.View, r OrderedReceiver) (*Ordered, error) {
	s := &Ordered{
		view: view, receiver: r, start: start, end: end, filters: filters,
	}
	s.puller = newPuller(&Consumer{Source: st}, orderedRoom, s.mayAsk)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if err := st.c.Retry(s.renew); err != nil {
		s.cancel()
		return nil, fmt.Errorf("reading %s: %w", st.Name, err)
	}
	st.subs.Store(s, nil)
	st.c.Launch(s.run)
	return s, nil
}

// Halt ends reading and does not wait. Stop must follow.
func (s *Ordered) Halt() {
	s.cancel()
	s.puller.Halt()
}

// Stop ends the subscription after the receiver has begun to refuse. held is not called: nothing is given back.
func (s *Ordered) Stop(_ func() []Delivery) {
	s.Halt()
	<-s.done
}

func (s *Ordered) run() {
	defer close(s.done)
	defer s.source.subs.Delete(s)
	s.loop(orderedCheck, s)
	s.drop()
}

// receive implements listener.
func (s *Ordered) receive(m *nats.Msg) {
	at, ok := message.PositionOf(m.Reply)
	switch {
	case s.over:
		return
	case !ok:
		if !s.status(m) || s.missed(m) {
			s.rebuild()
		}
		return
	case at.Consumer != s.from.Name:
		return
	case at.ConsumerSequence != s.last+1:
		s.rebuild()
		return
	}
	s.arrived(m)
	s.last++
	s.history = s.history && at.Pending > 0 && at.Stored.Before(s.subscribed)
	switch {
	case s.end.Now && at.Sequence > s.snapshot:
		s.finish()
		return
	case at.Sequence < s.next || s.start.Kind == StartTime && at.Stored.Before(s.start.Time):
		return
	case s.catching && at.Sequence > s.snapshot:
		// Behind the snapshot every message counts, not only each channel's last.
		s.next = s.snapshot + 1
		s.rebuild()
		return
	}
	if s.deliver(m, at) {
		s.next = at.Sequence + 1
		if s.end.Now && at.Pending == 0 || s.end.Limit > 0 && s.shown >= s.end.Limit {
			s.finish()
		}
	}
}

// deliver hands a message to the receiver.
func (s *Ordered) deliver(m *nats.Msg, at message.DeliveryInfo) bool {
	destination, ok := s.view.Shown(s.c.cfg.Router, m.Subject)
	if !ok {
		return true
	}
	x := message.Stored{Sequence: at.Sequence, Timestamp: at.Stored.UnixMilli()}
	if !s.wants(&s.view, m, &x) {
		return true
	}
	if s.full(s.receiver) {
		s.rebuild() // It comes again when there is room.
		return false
	}
	s.scratch = message.AppendTail(s.scratch[:0], s.view.Version, destination, m, &x)
	ok = s.receiver.DeliverStored(s.scratch)
	s.shown++
	if cap(s.scratch) > message.SharedTail {
		s.scratch = nil
	}
	return ok
}

// mayAsk is the receiver's credit; while there is much history that of one page at a time, in turn with others who read much.
func (s *Ordered) mayAsk() (messages, octets int) {
	if s.empty {
		if messages, _ = s.receiver.Credit(0); messages > 0 || s.shown > 0 { // Else it is not ready for the first one.
			s.finish()
		}
		return 0, 0
	}
	if s.history && s.outstanding > 0 {
		return 0, 0
	}
	messages, octets = s.creditOf(s.receiver)
	if s.end.Limit > 0 && s.view.Selector == nil {
		messages = min(messages, s.end.Limit-s.shown-s.outstanding)
	}
	if !s.history {
		return messages, octets
	}
	return s.page(BulkPage, messages, octets)
}

// removed implements subscriber.
func (s *Ordered) removed(err error) { s.lost.Do(func() { s.receiver.Lost(err) }) }

// missed says whether an idle heart-beat speaks of a delivery that has not come.
func (s *Ordered) missed(m *nats.Msg) bool {
	last, err := strconv.ParseUint(m.Header.Get("Nats-Last-Consumer"), 10, 64)
	return err == nil && last > s.last
}

// tick implements listener.
func (s *Ordered) tick(time.Time) {
	if s.broken {
		s.rebuild()
		return
	}
	if s.end.Now && !s.empty && s.seen == s.last {
		s.empty = s.drained()
	}
	s.seen = s.last
}

// silent implements listener.
func (s *Ordered) silent() { s.rebuild() }

// rebuild makes the consumer anew. Where that fails for now, tick tries again.
func (s *Ordered) rebuild() {
	if !s.broken {
		s.broken, s.paused = true, true
		s.drop()
	}
	ctx, cancel := context.WithTimeout(s.ctx, APITimeout)
	defer cancel()
	err := s.renew(ctx)
	switch {
	case err == nil:
		s.broken, s.paused = false, false
	case s.ctx.Err() != nil:
	case errors.Is(err, jetstream.ErrStreamNotFound):
		s.source.suspect()
	default:
		s.c.log.Debug("consumer not made anew yet", "stream", s.source.Name, "err", err)
	}
}

// drop forgets the consumer, and everything that is still on the way from it.
func (s *Ordered) drop() {
	s.forget()
	_ = s.sub.Unsubscribe() // Fails only when the connection is gone, and then it is done.
	s.messages = make(chan *nats.Msg, cap(s.messages))
	// Nobody waits for the answer: a consumer that stays is forgotten by the server after a while.
	_ = s.c.cfg.Broker.Control.Publish(s.c.API+"CONSUMER.DELETE."+s.source.Name+"."+s.from.Name, nil)
}

// renew makes a consumer that goes on at next.
func (s *Ordered) renew(ctx context.Context) error {
	cfg := jetstream.ConsumerConfig{
		Name:              rand.Text(),
		Description:       "natstomp subscription",
		AckPolicy:         jetstream.AckNonePolicy,
		MaxDeliver:        -1,
		MemoryStorage:     true,
		Replicas:          1,
		InactiveThreshold: orderedInactive,
	}
	SetFilters(&cfg, s.filters)
	info, err := s.c.Info(ctx, s.source.Name) // Another node may have made it anew while this one was cut off.
	if err != nil {
		return err
	}
	if born := info.Created.UnixNano(); born != s.born {
		s.born, s.next, s.snapshot = born, 1, 0 // The stream was made anew.
	}
	s.catching = s.began && s.start.Kind == StartLastPerChannel && s.next <= s.snapshot
	if s.began && !s.catching {
		Start{Kind: StartSequence, Sequence: s.next}.Apply(&cfg)
	} else {
		s.start.Apply(&cfg)
	}
	c, err := s.c.cfg.Broker.JS.CreateConsumer(ctx, s.source.Name, cfg)
	if err != nil {
		return err
	}
	if !s.began {
		if err := s.begin(ctx, c); err != nil {
			return err
		}
	}
	s.from.Name, s.last = cfg.Name, 0
	return s.listen()
}

// begin notes where the first consumer started.
func (s *Ordered) begin(ctx context.Context, c jetstream.Consumer) error {
	info := c.CachedInfo()
	s.next = max(info.Delivered.Stream+1, s.start.Sequence)
	s.subscribed, s.history = info.Created, info.NumPending > BulkPage
	s.empty = s.end.Now && info.NumPending == 0
	if s.start.Kind == StartLastPerChannel || s.end.Now {
		stream, err := s.c.cfg.Broker.JS.Stream(ctx, s.source.Name)
		if err != nil {
			return err
		}
		s.snapshot = stream.CachedInfo().State.LastSeq
	}
	s.began = true
	return nil
}

// End is where a subscription to stored topics ends. The zero value is never.
type End struct {
	// Now says that it ends with what is stored when it begins.
	Now bool
	// Limit is after how many messages it ends at the latest; 0: any number.
	Limit int
	// Destination is what the MESSAGE behind the last one shows.
	Destination string
}

// finish ends the subscription with a MESSAGE that says so.
func (s *Ordered) finish() {
	if s.over {
		return
	}
	s.over = true
	s.receiver.DeliverStored(message.AppendBrowseEnd(nil, s.view.Version, s.end.Destination))
	s.Halt()
}

// drained says that the consumer has nothing more, and that everything that it had has come. What it was to deliver may have been
// removed meanwhile.
func (s *Ordered) drained() bool {
	ctx, cancel := context.WithTimeout(s.ctx, APITimeout)
	defer cancel()
	c, err := s.c.cfg.Broker.JS.Consumer(ctx, s.source.Name, s.from.Name)
	if err != nil {
		return false // The next look, or the next word of the server, tells.
	}
	info := c.CachedInfo()
	return info.NumPending == 0 && info.Delivered.Consumer == s.last
}

// StartKind says where a subscription to stored topics begins.
type StartKind uint8

// The kinds. StartNew is the default.
const (
	StartNew            StartKind = iota // What is stored from now on.
	StartFirst                           // The oldest message that is kept.
	StartLast                            // The newest message that is kept, and all after it.
	StartLastPerChannel                  // The newest message of each channel, and all after the subscription.
	StartSequence                        // The first message at or after Sequence.
	StartTime                            // The first message stored at or after Time.
	StartAge                             // The first message that is not older than Age at the subscription.
)

// Start is where a subscription to stored topics begins. The zero value is StartNew.
type Start struct {
	Kind StartKind
	// Sequence is a place in the stream, as x-seq shows it; for StartSequence.
	Sequence uint64
	// Time is for StartTime.
	Time time.Time
	// Age is for StartAge.
	Age time.Duration
}

// String is the start as x-start spells it; equal starts have one spelling.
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

// Apply sets a consumer's beginning.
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
		at := s.Time.UTC()
		cfg.DeliverPolicy, cfg.OptStartTime = jetstream.DeliverByStartTimePolicy, &at
	case StartAge:
		at := time.Now().Add(-s.Age).UTC()
		cfg.DeliverPolicy, cfg.OptStartTime = jetstream.DeliverByStartTimePolicy, &at
	}
}
