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
	// largePullExpiry is how long the server keeps a largePull open for a message that is known to exist. The pull has
	// to wait a little, because the server's count of pending messages can lag. A pull that did not wait could come
	// back empty and be repeated in a tight loop.
	//
	// A busy server may need longer to load the message. The expiry therefore doubles each time a large pull comes back
	// empty, up to maxLargePullExpiryDoublings times.
	largePullExpiry, maxLargePullExpiryDoublings = 20 * time.Millisecond, 6
	// maxConcurrentLargePulls limits the large pulls that are open on this node, to bound their memory.
	maxConcurrentLargePulls = 4
	// largePullRetryDelay is the delay before the next attempt if maxConcurrentLargePulls are already open.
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
// choosePull (pull_state.go) decides which pull to send next. A pull may still be open when the loop is halted.
// Subscription.Stop (requeue.go) describes what happens to its messages.
type pullLoop struct {
	client              *Client
	stream              *Stream
	consumer            *Consumer
	availableCredit     func() (messageCredit, byteCredit int) // how much may be requested now
	selectorAccount     *share.Account                         // nil if the subscription has no selector
	heartbeatPeriod     time.Duration                          // idle heartbeat interval of the pulls
	wake                chan struct{}
	pullsLostSignal     chan struct{} // signaled when the server may have lost the open pulls
	grantedBacklogTurns chan func()   // receives endBacklogTurn when the loop may read one page of a backlog
	stop                chan struct{}
	stopOnce            sync.Once
	done                chan struct{} // closed when the loop has exited

	// Only the goroutine that executes pullLoop.runUntilHalted uses the following fields.
	pullState
	inbox                      string
	sub                        *nats.Subscription
	messages                   chan *nats.Msg
	oldInboxes                 []*nats.Subscription // kept open because a pull presumed lost may still deliver
	oldInboxesExpireAt         time.Time
	isLeavingJetStream         bool   // the queue has become dispatched, so the loop ends
	needsNewConsumer           bool   // an OrderedReader's consumer must be recreated; no pull is sent meanwhile
	consecutiveSkippedMessages int    // number of consecutive messages skipped by a selector or a delivery delay
	pullsExceedCredit          bool   // more messages are requested than the receiver has credit for
	backlogTurnRequested       bool   // this pull loop waits for its turn to read a large backlog, or has it; see bulk.go
	endBacklogTurn             func() // ends this pull loop's turn to read a large backlog; nil if it has no turn
	backlogPageRequested       bool   // this pull loop has used its turn to request a part of a large backlog
	lastActivityAt             time.Time
	retryTimer                 <-chan time.Time // if not nil, no pull is sent until it fires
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
	state := pullState{maxOutstandingMessages: maxOutstandingMessages, maxBytesPerPull: maxPullBytes}
	if consumer.maxPullMessages > 0 {
		state.maxOutstandingMessages = min(maxOutstandingMessages, consumer.maxPullMessages)
	}
	if consumer.maxPullBytes > 0 {
		state.maxBytesPerPull = min(maxPullBytes, consumer.maxPullBytes)
	}
	st, heartbeatPeriod, channelCapacity := consumer.Source, heartbeatInterval, state.maxOutstandingMessages
	if st.client.cfg.Broker.IsShared() {
		// Shared NATS can lose a pull request, which is then repeated with a new inbox. If the first request was
		// not lost after all, both inboxes deliver to the same channel, so the channel needs twice the capacity.
		heartbeatPeriod, channelCapacity = sharedHeartbeatInterval, 2*channelCapacity
	}
	return pullLoop{
		client: st.client, stream: st, consumer: consumer, availableCredit: availableCredit, pullState: state, heartbeatPeriod: heartbeatPeriod,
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
	p.subtractOutstanding(p.outstandingMessages, p.outstandingBytes)
}

// runUntilHalted sends pull requests and dispatches events to handler until p.stop is closed or the queue becomes
// dispatched. The caller must then close the open pulls.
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
			if p.hasOpenPull() && now.Sub(p.lastActivityAt) > maxMissedHeartbeats*p.heartbeatPeriod {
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

// Halt asks the loop to stop pulling and returns immediately. Messages in flight are still offered to the receiver,
// which refuses them if it is closed. The caller must also call Stop.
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
