package stream

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/share"
)

const (
	// pullExpiry is how long the server keeps a pull open while it waits for messages.
	pullExpiry = 30 * time.Second
	// heartbeatInterval is how often the server confirms that an idle pull is still open.
	heartbeatInterval = 5 * time.Second
	// sharedHeartbeatInterval is used instead of heartbeatInterval with shared NATS. It is shorter, so that
	// pull requests lost in a server failure are noticed sooner.
	sharedHeartbeatInterval = 2 * time.Second
	// maxMissedHeartbeats is the number of silent heartbeat intervals after which a pull counts as lost.
	maxMissedHeartbeats = 3
	// maxPullBytes limits the bytes requested by one pull.
	maxPullBytes = 1 << 20
	// pullRetryDelay is the delay after a pull has failed.
	pullRetryDelay = 500 * time.Millisecond
	// A large pull is a pull request without a byte limit, which fetches a single oversized message. largePullExpiry is
	// how long the server keeps that request open. The request has to wait a little, because the server's count of
	// pending messages can lag. A request that did not wait could come back empty and be repeated in a tight loop.
	//
	// A busy server may need longer to load the message. The expiry therefore doubles each time a large pull comes back
	// empty, up to maxLargePullExpiryDoublings times.
	largePullExpiry, maxLargePullExpiryDoublings = 20 * time.Millisecond, 6
	// maxConcurrentLargePulls limits the large pulls that are open on this node. A large pull requests a single message
	// without a byte limit.
	maxConcurrentLargePulls = 4
	// largePullRetryDelay is the delay before retrying a pull for an oversized message when maxConcurrentLargePulls
	// such pulls are already open.
	largePullRetryDelay = 10 * time.Millisecond
	// statusMessageBufferSize is extra capacity in a pull loop's message channel. It leaves room for the server's
	// status messages, such as heartbeats, which arrive in addition to the requested messages.
	statusMessageBufferSize = 64
	// minOutstandingMessageLimit is the lower bound for a Subscription's limit on requested messages. A subscription
	// skips messages that are not due yet or do not match its selector. The bound lets it skip them quickly even if its
	// prefetch is small.
	minOutstandingMessageLimit = 256
	// maxMessagesPerBurst is the number of messages that pullLoop.runUntilHalted handles in a row before it checks for
	// other events.
	maxMessagesPerBurst = 64
)

// CreditSource provides flow control: it decides how much may be requested for a receiver.
type CreditSource interface {
	// Credit returns how many more messages and bytes may be requested. outstandingMessages is the number of messages
	// that have been requested and have not arrived yet. After Credit has returned zero, the receiver must call Wake
	// when it has credit again.
	Credit(outstandingMessages int) (messageCredit, byteCredit int)
}

// pullLoop is the pull loop that Subscription and OrderedReader share. It sends JetStream pull requests for as many
// messages and bytes as the receiver has credit for, and passes the responses to a pullHandler.
//
// The fields outstandingMessages and outstandingBytes count what the open pulls may still deliver. They decrease when a
// message arrives, and when the server reports that a pull has ended. There are two ways to pull:
//   - An OrderedReader may have several pulls open, which wait on the server for messages.
//   - A Subscription has only one pull open, so that it knows which messages to requeue when it stops. While there is a
//     backlog, it sends no-wait pulls, which end as soon as no message is available. Otherwise it waits for one
//     message, or briefly for several (linger.go). The subscriptions of a consumer take turns (round_robin.go).
//
// A message that is larger than the receiver's byte credit is fetched alone, by a "large pull" that has no byte limit.
type pullLoop struct {
	client          *Client
	stream          *Stream
	consumer        *Consumer
	availableCredit func() (messageCredit, byteCredit int) // how much may be requested now
	selectorAccount *share.Account                         // nil if the subscription has no selector
	// messageSizeTracker estimates the size of the largest recent message, so that each pull leaves room for its
	// redelivery. It is nil for an OrderedReader, which never requeues messages.
	messageSizeTracker     *sizeTracker
	maxOutstandingMessages int           // limit on the messages requested and not yet received
	heartbeatPeriod        time.Duration // idle heartbeat interval of the pulls
	wake                   chan struct{}
	pullsLostSignal        chan struct{} // signaled when the server may have lost the open pulls
	// grantedBacklogTurns receives a value when the pull loop may read one page of a backlog. The value is the function
	// to call after the page has been read.
	grantedBacklogTurns chan func()
	stop                chan struct{}
	stopOnce            sync.Once
	done                chan struct{} // closed when the loop has exited

	// Only the goroutine that executes pullLoop.runUntilHalted uses the following fields.
	inbox                      string
	sub                        *nats.Subscription
	messages                   chan *nats.Msg
	oldInboxes                 []*nats.Subscription // kept open because a pull presumed lost may still deliver
	oldInboxesExpireAt         time.Time
	outstandingMessages        int  // messages requested and not yet received
	outstandingBytes           int  // bytes requested and not yet received
	minNextMessageBytes        int  // lower bound on the next message's size in bytes; 0 if unknown
	isLargePullOpen            bool // a pull for one oversized message is open; no other pull may be sent
	lastPullWaitsForMessages   bool // the latest pull waits for new messages instead of ending when none is available
	mayLinger                  bool // a Subscription's pull for several messages lingers; see linger.go
	isLeavingJetStream         bool // the queue has become dispatched, so the loop ends
	hasBacklog                 bool // the server may have more messages ready for this Subscription
	emptyLargePullCount        int  // number of consecutive pulls for an oversized message that returned nothing
	wasLastLargePullEmpty      bool // the last pull had no byte limit and returned no message
	consumerMissing            bool // true while the consumer is being recreated; no pull is sent meanwhile
	consecutiveSkippedMessages int  // number of consecutive messages skipped by a selector or a delivery delay
	pullsExceedCredit          bool // more messages are requested than the receiver has credit for
	// Subscriptions that read a large backlog take turns. backlogTurnRequested is true while this pull loop waits for
	// its turn or has it.
	backlogTurnRequested bool
	endBacklogTurn       func() // ends this pull loop's turn to read a large backlog; nil if it has no turn
	backlogPageRequested bool   // this pull loop has used its turn to request a part of a large backlog
	lastActivityAt       time.Time
	retryTimer           <-chan time.Time // if not nil, no pull is sent until it fires
}

// pullHandler handles the events of a pull loop. Its methods are called from the loop's goroutine.
type pullHandler interface {
	// receive handles a message from the inbox. It must pass server statuses to handleStatus.
	receive(m *nats.Msg)
	// sendNextPull sends a pull request if one is needed and allowed. It is called after every event.
	sendNextPull()
	// tick is called periodically, at the interval given to runUntilHalted.
	tick(now time.Time)
	// handleLostPulls is called when the server may no longer have the open pulls, after missed heartbeats or a
	// reconnect.
	handleLostPulls()
}

func newPullLoop(consumer *Consumer, maxOutstandingMessages int, availableCredit func() (messageCredit, byteCredit int)) pullLoop {
	if consumer.maxPullMessages > 0 {
		maxOutstandingMessages = min(maxOutstandingMessages, consumer.maxPullMessages)
	}
	st, heartbeatPeriod, channelCapacity := consumer.Source, heartbeatInterval, maxOutstandingMessages
	if st.client.cfg.Broker.IsShared() {
		// Shared NATS can lose a pull request, which is then repeated with a new inbox. If the first request was
		// not lost after all, both inboxes deliver to the same channel, so the channel needs twice the capacity.
		heartbeatPeriod, channelCapacity = sharedHeartbeatInterval, 2*maxOutstandingMessages
	}
	return pullLoop{
		client: st.client, stream: st, consumer: consumer, availableCredit: availableCredit, maxOutstandingMessages: maxOutstandingMessages, heartbeatPeriod: heartbeatPeriod,
		wake:                make(chan struct{}, 1),
		pullsLostSignal:     make(chan struct{}, 1),
		grantedBacklogTurns: make(chan func()),
		stop:                make(chan struct{}),
		done:                make(chan struct{}),
		messages:            make(chan *nats.Msg, channelCapacity+statusMessageBufferSize),
	}
}

// openInbox subscribes to a new inbox for future pull requests. The pulls that are still open no longer count as
// outstanding.
func (p *pullLoop) openInbox() (err error) {
	p.resetOutstandingPulls()
	p.minNextMessageBytes, p.retryTimer = 0, nil
	p.inbox = p.client.cfg.Broker.ControlConn.NewInbox()
	p.sub, err = p.client.cfg.Broker.ControlConn.ChanSubscribe(p.inbox, p.messages)
	return err
}

// resetOutstandingPulls stops counting the open pulls as outstanding. It does not cancel them on the server.
func (p *pullLoop) resetOutstandingPulls() {
	p.outstandingMessages, p.outstandingBytes = 0, 0
	p.releaseLargePull()
}

// runUntilHalted sends pull requests and dispatches events to handler until p.stop is closed or the queue becomes
// dispatched. The caller must call resetOutstandingPulls afterwards.
//
// After the process was suspended, the loop skips the next check for timeouts. Responses that arrived in time may still
// be unread in the socket.
func (p *pullLoop) runUntilHalted(tickInterval time.Duration, handler pullHandler) {
	handlerTicker := time.NewTicker(tickInterval)
	defer handlerTicker.Stop()
	heartbeatTicker := time.NewTicker(p.heartbeatPeriod)
	defer heartbeatTicker.Stop()
	p.lastActivityAt = time.Now()
	var tickPauseDetector, heartbeatPauseDetector broker.PauseDetector
	defer p.releaseBacklogTurn()
	for {
		if handler.sendNextPull(); p.isLeavingJetStream {
			return
		}
		select {
		case m := <-p.messages:
			p.lastActivityAt = time.Now()
			handler.receive(m)
			p.receiveBurst(handler)
		case <-p.wake:
		case p.endBacklogTurn = <-p.grantedBacklogTurns:
		case <-p.retryTimer:
			p.retryTimer = nil
		case now := <-handlerTicker.C:
			if tickPauseDetector.DetectPause(now, tickInterval) {
				continue
			}
			handler.tick(now)
		case now := <-heartbeatTicker.C:
			if heartbeatPauseDetector.DetectPause(now, p.heartbeatPeriod) {
				p.lastActivityAt = now
			}
			if p.outstandingMessages+p.outstandingBytes > 0 && now.Sub(p.lastActivityAt) > maxMissedHeartbeats*p.heartbeatPeriod {
				p.stream.invalidateWatermark()
				handler.handleLostPulls()
			}
			if len(p.oldInboxes) > 0 && now.After(p.oldInboxesExpireAt) {
				for _, sub := range p.oldInboxes {
					_ = sub.Unsubscribe() // Unsubscribe fails only if the connection is closed.
				}
				p.oldInboxes = nil
			}
		case <-p.pullsLostSignal:
			handler.handleLostPulls()
		case <-p.stop:
			return
		}
	}
}

// receiveBurst handles up to maxMessagesPerBurst messages that have already arrived. Handling them together saves the
// pull loop from reading the clock and the receiver's credit for each message.
func (p *pullLoop) receiveBurst(handler pullHandler) {
	for range maxMessagesPerBurst - 1 {
		select {
		case m := <-p.messages: // Read p.messages each time, because the handler may replace the channel.
			handler.receive(m)
		default:
			return
		}
	}
}

// Halt asks the loop to stop pulling and returns immediately. Messages in flight are still delivered. The caller must
// also call Stop.
func (p *pullLoop) Halt() { p.stopOnce.Do(func() { close(p.stop) }) }

// Halted returns a channel that is closed when the loop has exited after Halt.
func (p *pullLoop) Halted() <-chan struct{} { return p.done }

// Wake signals that the receiver may have credit again. It does not block.
func (p *pullLoop) Wake() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// resubscribe implements subscriber.
func (p *pullLoop) resubscribe() {
	select {
	case p.pullsLostSignal <- struct{}{}:
	default:
	}
}
