package stream

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/message"
)

// joinTimeout limits how long Subscribe waits for the dispatcher. The subscription joins later if necessary.
const joinTimeout = time.Second

// dispatchState is the state of a Subscription to a queue that is dispatched or may become so.
type dispatchState struct {
	member *dispatch.Member // nil if the consumer cannot be dispatched
	joined chan struct{}    // closed when the dispatcher knows the subscription
	// startedDispatched is true if the queue was dispatched when the subscription began.
	startedDispatched bool

	// The following fields are used like Subscription.deliveriesToRequeue, by one goroutine at a time.
	link     *dispatch.Link // nil while the subscription pulls from JetStream
	selector string
}

// RequiresDispatcher reports whether only a dispatched queue can serve a subscription with these options.
func (o *SubscribeOptions) RequiresDispatcher() bool {
	d := &o.DeliveryOptions
	return o.IsDispatched || d.Selector != nil || d.Hidden != "" || d.IsExclusive || d.ConsumerPriority != 0 || d.MaxPriority > 0
}

// addMember registers the subscription with package dispatch, and switches the queue over if that is needed.
func (s *Subscription) addMember() {
	s.member, s.joined = s.client.Dispatch.AddMember(s.stream.Name, s.consumer.Name, s.pullLoop.Wake), make(chan struct{})
	if s.RequiresDispatcher() {
		s.member.Enable()
	}
	s.startedDispatched = s.member.IsDispatched()
	// The dispatcher applies the selector. The subscription itself would ack the messages that do not match.
	s.selector, s.DeliveryOptions.Selector = s.DeliveryOptions.Selector.String(), nil
}

// waitUntilJoined lets the dispatcher consider the subscription for the messages that are sent after its RECEIPT.
func (s *Subscription) waitUntilJoined() {
	select {
	case <-s.joined:
	case <-time.After(joinTimeout):
	case <-s.client.lifetimeCtx.Done():
	}
}

// leaveToDispatcher handles a message that came straight from JetStream. If the message belongs to a group, the queue
// becomes dispatched. On a dispatched queue, the message will be requeued and the result is true.
func (s *Subscription) leaveToDispatcher(m *nats.Msg, info *message.DeliveryInfo) bool {
	if !s.member.IsDispatched() {
		if group, _ := message.Group(m); group == "" {
			return false
		}
		s.member.Enable()
	}
	s.requeueUnseen(m, *info, s.client.Dispatch.TakeUnseenCount(info))
	return true
}

// runDispatched replaces the pull loop. It gets the messages from the dispatcher until the subscription is halted.
func (s *Subscription) runDispatched() {
	s.retryTimer, s.pullsExceedCredit = nil, false
	s.openLink()
	defer s.link.Stop()
	heartbeatPeriod := s.link.HeartbeatInterval()
	ticker, heartbeatTicker := time.NewTicker(s.AckTimeout.CheckInterval), time.NewTicker(heartbeatPeriod)
	defer ticker.Stop()
	defer heartbeatTicker.Stop()
	for joined := s.joined; ; {
		s.requeueRefusedMessages()
		messages := s.grantCredit()
		if s.link.IsJoined() && joined != nil {
			close(joined)
			joined = nil
		}
		if period := s.link.HeartbeatInterval(); period != heartbeatPeriod {
			heartbeatPeriod = period
			heartbeatTicker.Reset(period)
		}
		select {
		case m := <-messages:
			s.acceptDispatched(m)
			for n := min(len(messages), maxMessagesPerBurst); n > 0 && s.link.InitialCredit == 0; n-- {
				s.acceptDispatched(<-messages)
			}
		case <-s.wake:
		case <-s.retryTimer:
			s.retryTimer = nil
		case now := <-ticker.C:
			s.tick(now)
		case <-heartbeatTicker.C:
			s.link.Heartbeat()
		case <-s.pullsLostSignal:
			s.reloadPauseAsync()
			s.link.Join()
		case <-s.stop:
			return
		}
	}
}

func (s *Subscription) openLink() {
	opts, link := &s.DeliveryOptions, s.member.NewLink()
	link.Options = dispatch.Options{
		Selector: s.selector, Priority: opts.ConsumerPriority, IsExclusive: opts.IsExclusive, MaxPriority: opts.MaxPriority, User: opts.Account.User(),
		Hidden: opts.Hidden,
	}
	link.Inbox, link.Verify = s.messages, s.verifyConsumerAsync
	link.Held = func() []uint64 { return streamSequences(s.checkUnacked(time.Now())) }
	if s.startedDispatched && !s.consumer.isPaused() {
		link.InitialCredit = min(s.MaxOutstanding, s.maxOutstandingMessages)
	}
	s.link = link
}

func streamSequences(deliveries []Delivery) (sequences []uint64) {
	for _, d := range deliveries {
		sequences = append(sequences, d.Sequence)
	}
	return sequences
}

// grantCredit tells the dispatcher how many messages the receiver can take. It returns the channel to read next.
//
// A new receiver has no credit until the RECEIPT of its SUBSCRIBE is being sent. The subscription still joins with its
// full prefetch. Until the RECEIPT is sent, grantCredit then returns nil, so the messages stay unread.
func (s *Subscription) grantCredit() <-chan *nats.Msg {
	link, isPaused := s.link, s.followPause()
	link.JoinNewDispatcher()
	if link.InitialCredit > 0 {
		if isStarting := s.receiver.IsStarting(); isStarting && link.IsJoined() {
			return nil
		} else if isStarting {
			return s.messages
		}
		link.InitialCredit = 0
	}
	credit, bytes := s.receiver.Credit(link.Outstanding())
	if !s.stream.isWatermarkValid() {
		s.stream.refreshWatermarkAsync()
		bytes = 0
	}
	if isPaused || bytes <= 0 || s.retryTimer != nil || s.hasTooManyMoves() {
		link.Grant(0, 0)
	} else {
		link.Grant(max(min(link.Outstanding()+credit, s.maxOutstandingMessages), 0), min(bytes, maxPullBytes))
	}
	return s.messages
}

func (s *Subscription) acceptDispatched(m *nats.Msg) {
	if _, isFromJetStream := message.ParseAckSubject(m.Reply); isFromJetStream || m.Sub == s.sub {
		s.handleMessage(m) // A pull from before the switch could not be canceled.
		return
	}
	s.link.Accept(m, func(m *nats.Msg, unseenCount uint64) bool {
		info, _ := message.ParseAckSubject(m.Reply)
		return s.deliver(m, &info, unseenCount)
	})
}
