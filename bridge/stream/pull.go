package stream

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

const (
	// pullExpiry is how long the server keeps a pull open while it waits for messages.
	pullExpiry = 30 * time.Second
	// heartbeatInterval is how often the server confirms that an idle pull is still open.
	heartbeatInterval = 5 * time.Second
	// externalHeartbeatInterval replaces heartbeatInterval for an external server, which can fail and lose its pulls.
	externalHeartbeatInterval = 2 * time.Second
	// maxMissedHeartbeats is the number of silent heartbeat intervals after which a pull counts as lost.
	maxMissedHeartbeats = 3
	// maxPullBytes limits the bytes requested by one pull.
	maxPullBytes = 1 << 20
	// pullRetryDelay is the delay after a pull has failed.
	pullRetryDelay = 500 * time.Millisecond
	// A large pull requests a single oversized message, without a byte limit. largePullExpiry is how long such a pull
	// waits on the server. A no-wait pull could come back empty, because the server's pending count lags, and would
	// then be repeated in a tight loop.
	//
	// A busy server may need longer to load the message, so the expiry doubles each time a large pull comes back empty,
	// up to maxExpiryDoublings times.
	largePullExpiry, maxExpiryDoublings = 20 * time.Millisecond, 6
	// maxLargePulls limits the large pulls that are open on this node. A large pull requests a single message without a
	// byte limit.
	maxLargePulls = 4
	// largePullRetryDelay is the delay before retrying a pull for an oversized message when maxLargePulls such pulls
	// are already open.
	largePullRetryDelay = 10 * time.Millisecond
	// inboxStatusSlots is the extra capacity of the inbox channel for status messages.
	inboxStatusSlots = 64
	// minPullCapacity is the lowest value of puller.maxOutstanding for a Subscription. It lets even a subscription with
	// a small prefetch quickly skip messages that are not due yet or do not match its selector.
	minPullCapacity = 256
	// maxReceiveBurst is the number of messages that puller.loop handles in a row before it checks for other events.
	maxReceiveBurst = 64
)

// CreditSource provides flow control: it decides how much may be requested for a receiver.
type CreditSource interface {
	// Credit returns how many more messages and bytes may be requested. outstanding is the number of messages that have
	// been requested and have not arrived yet. After Credit has returned zero, the receiver must call Wake when it has
	// credit again.
	Credit(outstanding int) (messages, bytes int)
}

// puller is the pull loop that Subscription and OrderedReader share. It sends JetStream pull requests for as many
// messages and bytes as the receiver has credit for, and passes the responses to a pullHandler.
//
// The puller tracks what its open pulls may still deliver in outstanding and outstandingBytes. Arriving messages and
// the status that ends a pull reduce those numbers. There are three ways to pull:
//   - An OrderedReader never requeues, so its pulls wait on the server and overlap.
//   - A Subscription has one pull open at a time, so that it can stop without losing track of a message. While there is
//     a backlog it sends no-wait pulls, which end by themselves. Otherwise it waits for a single message.
//   - A Subscription to a prioritized queue always keeps a pull open, so its pulls wait and overlap. During any gap
//     between pulls, the messages would go to a lower priority.
//
// A message that exceeds the byte credit is fetched alone, by a large pull that has no byte limit.
type puller struct {
	client          *Client
	stream          *Stream
	consumer        *Consumer
	credit          func() (messages, bytes int) // how much may be requested now
	messageSizes    *sizeTracker                 // nil for an OrderedReader, which never requeues
	maxOutstanding  int                          // limit on the messages requested and not yet received
	heartbeatPeriod time.Duration                // idle heartbeat interval of the pulls
	wake            chan struct{}
	reconnected     chan struct{} // signaled when the server may have lost the open pulls
	// grantedTurns receives a value when the puller may read one page of a backlog. The value is the function to call
	// after the page has been read.
	grantedTurns chan func()
	stop         chan struct{}
	stopOnce     sync.Once
	done         chan struct{} // closed when the loop has exited

	// Only the goroutine that executes puller.loop uses the following fields.
	policyFields       []byte // JSON fields that the consumer's Policy adds to each pull request
	inbox              string
	sub                *nats.Subscription
	messages           chan *nats.Msg
	oldInboxes         []*nats.Subscription // inboxes of abandoned pulls, which the server may still serve
	oldInboxesExpiry   time.Time
	outstanding        int  // messages requested and not yet received
	outstandingBytes   int  // bytes requested and not yet received
	nextSizeLowerBound int  // lower bound on the next message's size in bytes; 0 if unknown
	largePullOpen      bool // the only open pull requests one oversized message without a byte limit
	hasWaitingPull     bool // a Subscription's open pull waits on the server for new messages
	keepPullOpen       bool // pulls overlap, so that one is open whenever there is credit
	hasBacklog         bool // a Subscription's consumer may have more messages now
	emptyLargePulls    int  // pulls for an oversized message that came back empty in a row
	lastLargePullEmpty bool // the last pull had no byte limit and returned no message
	consumerMissing    bool // no pull is sent until the consumer is recreated
	consecutiveSkips   int  // messages in a row that were not delivered to the receiver
	pullsExceedCredit  bool // more messages are requested than the receiver has credit for
	// turnRequested is true while the puller waits for, or holds, permission to read one page of a backlog.
	turnRequested bool
	endTurn       func() // ends this puller's turn to read a large backlog; nil if it has no turn
	pageRequested bool   // the pull for the current turn has been sent
	lastActivity  time.Time
	retryTimer    <-chan time.Time // if not nil, no pull is sent until it fires
}

// pullHandler handles the events of a puller. Its methods are called from the loop's goroutine.
type pullHandler interface {
	// receive handles a message from the inbox. It must pass server statuses to handleStatus.
	receive(m *nats.Msg)
	// tick is called periodically, at the interval given to loop.
	tick(now time.Time)
	// handleLostPulls is called when the server may no longer have the open pulls, after missed heartbeats or a
	// reconnect.
	handleLostPulls()
}

func newPuller(consumer *Consumer, maxOutstanding int, credit func() (messages, bytes int)) puller {
	if consumer.maxPullMessages > 0 {
		maxOutstanding = min(maxOutstanding, consumer.maxPullMessages)
	}
	st, heartbeat, capacity := consumer.Source, heartbeatInterval, maxOutstanding
	if st.client.cfg.Broker.External() {
		// After a pull is lost, its old inbox and the new inbox can both receive messages. The channel therefore needs
		// twice the capacity.
		heartbeat, capacity = externalHeartbeatInterval, 2*maxOutstanding
	}
	return puller{
		client: st.client, stream: st, consumer: consumer, credit: credit, maxOutstanding: maxOutstanding, heartbeatPeriod: heartbeat,
		wake:         make(chan struct{}, 1),
		reconnected:  make(chan struct{}, 1),
		grantedTurns: make(chan func()),
		stop:         make(chan struct{}),
		done:         make(chan struct{}),
		messages:     make(chan *nats.Msg, capacity+inboxStatusSlots),
	}
}

// openInbox subscribes to a new inbox for future pull requests. The pulls that are still open no longer count as
// outstanding.
func (p *puller) openInbox() (err error) {
	p.forgetPulls()
	p.nextSizeLowerBound, p.retryTimer = 0, nil
	p.inbox = p.client.cfg.Broker.Control.NewInbox()
	p.sub, err = p.client.cfg.Broker.Control.ChanSubscribe(p.inbox, p.messages)
	return err
}

// forgetPulls stops counting the open pulls as outstanding. It does not cancel them on the server.
func (p *puller) forgetPulls() {
	p.outstanding, p.outstandingBytes = 0, 0
	p.releaseLargePull()
}

// loop sends pulls and dispatches events to handler until p.stop is closed. The caller must call forgetPulls
// afterwards. If the process was suspended, loop skips the next timeout check, because responses may still be unread in
// the socket.
func (p *puller) loop(interval time.Duration, handler pullHandler) {
	handlerTicker := time.NewTicker(interval)
	defer handlerTicker.Stop()
	heartbeatTicker := time.NewTicker(p.heartbeatPeriod)
	defer heartbeatTicker.Stop()
	p.lastActivity = time.Now()
	var tickPauseDetector, heartbeatPauseDetector broker.PauseDetector
	defer p.releaseTurn()
	for {
		if p.retryTimer == nil && !p.consumerMissing {
			p.pull()
		}
		select {
		case m := <-p.messages:
			p.lastActivity = time.Now()
			handler.receive(m)
			p.receiveBurst(handler)
		case <-p.wake:
		case p.endTurn = <-p.grantedTurns:
		case <-p.retryTimer:
			p.retryTimer = nil
		case now := <-handlerTicker.C:
			if tickPauseDetector.DetectPause(now, interval) {
				continue
			}
			handler.tick(now)
		case now := <-heartbeatTicker.C:
			if heartbeatPauseDetector.DetectPause(now, p.heartbeatPeriod) {
				p.lastActivity = now
			}
			if p.outstanding+p.outstandingBytes > 0 && now.Sub(p.lastActivity) > maxMissedHeartbeats*p.heartbeatPeriod {
				p.stream.invalidateWatermark()
				handler.handleLostPulls()
			}
			if len(p.oldInboxes) > 0 && now.After(p.oldInboxesExpiry) {
				for _, sub := range p.oldInboxes {
					_ = sub.Unsubscribe() // Unsubscribe fails only if the connection is closed.
				}
				p.oldInboxes = nil
			}
		case <-p.reconnected:
			handler.handleLostPulls()
		case <-p.stop:
			return
		}
	}
}

// receiveBurst handles the messages that have already arrived, up to maxReceiveBurst, so that the loop reads the clock
// and the credit only once for all of them.
func (p *puller) receiveBurst(handler pullHandler) {
	for range maxReceiveBurst - 1 {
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
func (p *puller) Halt() { p.stopOnce.Do(func() { close(p.stop) }) }

// Halted returns a channel that is closed when the loop has exited after Halt.
func (p *puller) Halted() <-chan struct{} { return p.done }

// Wake signals that the receiver may have credit again. It does not block.
func (p *puller) Wake() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// resubscribe implements subscriber.
func (p *puller) resubscribe() {
	select {
	case p.reconnected <- struct{}{}:
	default:
	}
}
