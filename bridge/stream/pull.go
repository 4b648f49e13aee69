package stream

import (
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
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
	// largePullExpiry is how long a large pull waits for the oversized message that the server has announced. A no-wait
	// pull could come back empty, because the server's pending count lags, and would be repeated in a tight loop. A
	// busy server may need longer to load the message, so the expiry doubles after each consecutive miss, up to
	// maxExpiryDoublings times.
	largePullExpiry, maxExpiryDoublings = 20 * time.Millisecond, 6
	// maxLargePulls limits the large pulls that are open on this node. A large pull requests a single message without a
	// byte limit.
	maxLargePulls = 4
	// largePullRetryDelay is the delay before trying again when maxLargePulls are already open.
	largePullRetryDelay = 10 * time.Millisecond
	// statusCapacity is the extra capacity of the inbox channel for status messages.
	statusCapacity = 64
	// minPullCapacity is the lowest value of puller.maxOutstanding for a Subscription. It lets even a subscription with
	// a small prefetch skip delayed and unselected messages quickly.
	minPullCapacity = 256
	// maxReceiveBurst is the number of messages that the loop handles in a row before it checks for other events.
	maxReceiveBurst = 64
)

// CreditSource provides flow control: it decides how much may be requested for a receiver.
type CreditSource interface {
	// Credit returns how many more messages and bytes may be requested, given that outstanding messages have been
	// requested and have not arrived yet. After it has returned zero, the receiver must call Wake when it has credit
	// again.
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
//   - A Subscription to a prioritized queue is eager: its pulls wait and overlap, because during any gap the messages
//     would go to a lower priority.
//
// A message that exceeds the byte credit is fetched alone, by a large pull that has no byte limit.
type puller struct {
	client         *Client
	stream         *Stream
	consumer       *Consumer
	credit         func() (messages, bytes int) // how much may be requested now
	sizes          *sizeTracker                 // nil for an OrderedReader, which never requeues
	maxOutstanding int                          // upper limit for outstanding
	heartbeat      time.Duration                // idle heartbeat interval of the pulls
	wake           chan struct{}
	reconnected    chan struct{} // signaled by resubscribe
	turns          chan func()   // delivers a bulk-read turn, as the function that ends it
	stop           chan struct{}
	stopOnce       sync.Once
	done           chan struct{} // closed when the loop has exited

	// Owned by the loop.
	policyFields       []byte // JSON fields that the consumer's Policy adds to each pull request
	inbox              string
	sub                *nats.Subscription
	messages           chan *nats.Msg
	oldInboxes         []*nats.Subscription // inboxes of abandoned pulls, which the server may still serve
	oldInboxesExpiry   time.Time
	outstanding        int    // messages requested and not yet received
	outstandingBytes   int    // bytes requested and not yet received
	nextExceedsBytes   int    // the next message is larger than this; 0 if unknown
	largePullOpen      bool   // the only open pull is a large one, and holds a slot in Client.largePulls
	pullWaits          bool   // a Subscription's open pull waits on the server for new messages
	eager              bool   // keep a pull open whenever there is credit
	hasBacklog         bool   // a Subscription's consumer may have more messages now
	largePullMisses    int    // large pulls that came back empty since the last message
	lastLargePullEmpty bool   // the last pull was such a miss
	paused             bool   // there is currently no consumer to pull from
	skipped            int    // consecutive messages that were not for the receiver
	overCredit         bool   // the open pulls exceed the receiver's credit
	turnRequested      bool   // a bulk-read turn is requested or in progress
	endTurn            func() // ends the current turn; nil if there is none
	pageRequested      bool   // the current turn's page has been requested
	lastActivity       time.Time
	retryTimer         <-chan time.Time // if not nil, no pull is sent until it fires
}

// pullHandler handles the events of a puller. Its methods are called from the loop's goroutine.
type pullHandler interface {
	// receive handles a message from the inbox. It must pass server statuses to handleStatus.
	receive(m *nats.Msg)
	// tick is called periodically, at the interval given to loop.
	tick(now time.Time)
	// pullLost is called when the server may no longer have the open pulls, after missed heartbeats or a reconnect.
	pullLost()
}

func newPuller(consumer *Consumer, maxOutstanding int, credit func() (messages, bytes int)) puller {
	if consumer.maxBatch > 0 {
		maxOutstanding = min(maxOutstanding, consumer.maxBatch)
	}
	st, heartbeat, capacity := consumer.Source, heartbeatInterval, maxOutstanding
	if st.client.cfg.Broker.External() {
		heartbeat, capacity = externalHeartbeatInterval, 2*maxOutstanding // An old and a new inbox can both deliver.
	}
	return puller{
		client: st.client, stream: st, consumer: consumer, credit: credit, maxOutstanding: maxOutstanding, heartbeat: heartbeat,
		wake:        make(chan struct{}, 1),
		reconnected: make(chan struct{}, 1),
		turns:       make(chan func()),
		stop:        make(chan struct{}),
		done:        make(chan struct{}),
		messages:    make(chan *nats.Msg, capacity+statusCapacity),
	}
}

// openInbox subscribes to a new inbox for future pulls, and stops counting the open ones.
func (p *puller) openInbox() (err error) {
	p.forgetPulls()
	p.nextExceedsBytes, p.retryTimer = 0, nil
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
// afterwards. The first tick after a process pause expires no timeouts, because responses may still be unread.
func (p *puller) loop(interval time.Duration, handler pullHandler) {
	ticks := time.NewTicker(interval)
	defer ticks.Stop()
	heartbeats := time.NewTicker(p.heartbeat)
	defer heartbeats.Stop()
	p.lastActivity = time.Now()
	var tickPause, heartbeatPause broker.Standstill
	defer p.releaseTurn()
	for {
		if p.retryTimer == nil && !p.paused {
			p.pull()
		}
		select {
		case m := <-p.messages:
			p.lastActivity = time.Now()
			handler.receive(m)
			p.receiveBurst(handler)
		case <-p.wake:
		case p.endTurn = <-p.turns:
		case <-p.retryTimer:
			p.retryTimer = nil
		case now := <-ticks.C:
			if tickPause.Over(now, interval) {
				continue
			}
			handler.tick(now)
		case now := <-heartbeats.C:
			if heartbeatPause.Over(now, p.heartbeat) {
				p.lastActivity = now
			}
			if p.outstanding+p.outstandingBytes > 0 && now.Sub(p.lastActivity) > maxMissedHeartbeats*p.heartbeat {
				p.stream.invalidateWatermark()
				handler.pullLost()
			}
			if len(p.oldInboxes) > 0 && now.After(p.oldInboxesExpiry) {
				for _, sub := range p.oldInboxes {
					_ = sub.Unsubscribe() // It fails only if the connection is closed.
				}
				p.oldInboxes = nil
			}
		case <-p.reconnected:
			handler.pullLost()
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
		case m := <-p.messages: // The handler may have replaced the channel, so read the field each time.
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

// pullSubject returns the subject to which pull requests are sent.
func (p *puller) pullSubject() string {
	return p.client.APIPrefix + "CONSUMER.MSG.NEXT." + p.stream.Name + "." + p.consumer.Name
}

// pullBudget returns how much the next pull may request. Zero messages means that no pull should be sent now. No pull
// may overlap a large pull, because the bytes that arrive could not be attributed to one of the two.
func (p *puller) pullBudget() (messages, bytes int) {
	switch {
	case p.largePullOpen, p.sizes != nil && p.outstanding > 0 && !p.eager:
		return 0, 0
	case p.outstanding == 0 && p.outstandingBytes > 0:
		return 0, 0 // The status that ends the last pull has not arrived yet.
	}
	if p.pageRequested && p.outstanding == 0 {
		p.releaseTurn()
	}
	messages, bytes = p.credit()
	messages = min(messages, p.maxOutstanding-p.outstanding)
	maxBytes := maxPullBytes
	if p.consumer.maxBytes > 0 {
		maxBytes = min(maxBytes, p.consumer.maxBytes)
	}
	bytes = min(bytes-p.outstandingBytes, maxBytes)
	// Send an overlapping pull only if it can request at least as much as is still outstanding.
	if p.outstanding > 0 && (messages < p.outstanding || p.sizes == nil && bytes < min(p.outstandingBytes, maxBytes)) {
		return 0, 0
	}
	return max(messages, 0), bytes
}

// matchesView reports whether m passes the view's selector, and counts consecutive messages that do not.
func (p *puller) matchesView(v *message.View, m *nats.Msg, meta *message.Stored) bool {
	if v.Wants(m, meta) {
		p.skipped = 0
		return true
	}
	p.skipped++
	return false
}

// creditWithSkips returns the receiver's credit, increased after a long run of skipped messages. The next messages will
// probably be skipped too, and those use no credit.
func (p *puller) creditWithSkips(receiver CreditSource) (messages, bytes int) {
	messages, bytes = receiver.Credit(p.outstanding)
	p.overCredit = p.overCredit && p.outstanding > 0
	if extended := p.skipped / 2; messages > 0 && extended > messages {
		messages, p.overCredit = extended, true
	}
	return messages, bytes
}

// isReceiverFull reports whether the puller has requested more than the receiver's credit and that credit is now used
// up.
func (p *puller) isReceiverFull(receiver CreditSource) bool {
	if !p.overCredit {
		return false
	}
	messages, _ := receiver.Credit(0)
	return messages <= 0
}

// pull sends the next pull request, if the budget allows one. See puller for the kinds of pulls.
func (p *puller) pull() {
	messages, bytes := p.pullBudget()
	if messages == 0 {
		return
	}
	// Request only as many messages as are sure to fit. If a requeued message exceeds the bytes left in a pull,
	// JetStream moves it behind the others, which breaks the order.
	largest := p.sizes.largest()
	needsLargePull := p.nextExceedsBytes > 0 && (p.sizes != nil || p.nextExceedsBytes >= bytes) || largest > bytes && !p.lastLargePullEmpty
	wait := false
	switch {
	case needsLargePull && p.outstanding == 0:
		// Fetch the oversized message alone. The node-wide limit on such pulls bounds memory use.
		select {
		case p.client.largePulls <- struct{}{}:
		default:
			p.retryTimer = time.After(largePullRetryDelay)
			return
		}
		p.largePullOpen, messages, bytes = true, 1, 0 // A pull without max_bytes also passes the consumer's own byte limit.
	case bytes <= 0 || needsLargePull:
		return
	case p.eager:
		wait, messages = true, min(messages, max(bytes/max(largest, 1), 1))
	case p.sizes != nil && (!p.hasBacklog || largest == 0):
		wait, messages = true, 1
	case largest > 0:
		messages = min(messages, max(bytes/largest, 1))
	}
	if err := p.client.cfg.Broker.Control.PublishRequest(p.pullSubject(), p.inbox, p.encodeRequest(messages, bytes, wait)); err != nil {
		p.releaseLargePull()
		p.retryTimer = time.After(pullRetryDelay)
		return
	}
	p.client.pulls.Add(1)
	p.outstanding += messages
	p.outstandingBytes += bytes
	p.nextExceedsBytes, p.pullWaits = 0, wait
	p.lastActivity = time.Now()
}

// encodeRequest returns the JSON body of a pull request. If bytes is 0, the pull has no byte limit.
func (p *puller) encodeRequest(messages, bytes int, wait bool) []byte {
	request := append(make([]byte, 0, 96), `{"batch":`...)
	request = strconv.AppendInt(request, int64(messages), 10)
	if bytes > 0 {
		request = strconv.AppendInt(append(request, `,"max_bytes":`...), int64(bytes), 10)
	}
	request = append(request, p.policyFields...)
	switch {
	case p.largePullOpen && p.nextExceedsBytes > 0:
		request = p.appendExpiry(request, largePullExpiry<<min(p.largePullMisses, maxExpiryDoublings))
	case p.largePullOpen, p.sizes != nil && !wait:
		request = append(request, `,"no_wait":true`...)
	default:
		request = p.appendExpiryAndHeartbeat(request)
	}
	return append(request, '}')
}

// appendExpiryAndHeartbeat appends the fields of a pull that waits. JetStream requires the heartbeat interval to be at
// most half of the expiry.
func (p *puller) appendExpiryAndHeartbeat(request []byte) []byte {
	heartbeat := p.heartbeat
	if maxExpiry := p.consumer.maxExpires; maxExpiry > 0 && maxExpiry < pullExpiry {
		heartbeat = min(heartbeat, maxExpiry/2)
	}
	request = p.appendExpiry(request, pullExpiry)
	return strconv.AppendInt(append(request, `,"idle_heartbeat":`...), int64(heartbeat), 10)
}

// appendExpiry appends the expires field, capped at the consumer's limit.
func (p *puller) appendExpiry(request []byte, expires time.Duration) []byte {
	if maxExpiry := p.consumer.maxExpires; maxExpiry > 0 {
		expires = min(expires, maxExpiry)
	}
	return strconv.AppendInt(append(request, `,"expires":`...), int64(expires), 10)
}

// countDelivery records the size of a delivered message and subtracts the message from the outstanding totals, unless
// it belongs to an abandoned pull.
func (p *puller) countDelivery(m *nats.Msg) {
	p.sizes.record(m.Size())
	if m.Sub != p.sub {
		return
	}
	p.outstanding = max(p.outstanding-1, 0)
	p.subtractBytes(m.Size())
	p.lastLargePullEmpty, p.largePullMisses, p.nextExceedsBytes = false, 0, 0
}

// pullRemainder returns how many messages and bytes a finished pull did not deliver, and counts a large pull that came
// back empty. The status of a no-wait pull has no such numbers; it was the only open pull, so its remainder is
// everything outstanding.
func (p *puller) pullRemainder(m *nats.Msg, code string) (messages, bytes int) {
	messages, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
	if p.largePullOpen || err != nil {
		p.lastLargePullEmpty = p.largePullOpen && (code == "404" || code == "408")
		if p.lastLargePullEmpty {
			p.largePullMisses++
		}
	}
	if err != nil {
		return p.outstanding, p.outstandingBytes
	}
	bytes, _ = strconv.Atoi(m.Header.Get("Nats-Pending-Bytes")) // 0 if the pull had no byte limit.
	return messages, bytes
}

// sizeMargin is how many bytes larger a message can be when it is redelivered, because the numbers in its reply subject
// grow.
const sizeMargin = 64

// sizeTracker estimates the largest message that a consumer has recently delivered to this node. Any delivered message
// may be requeued, and pulls must then have room for it. The estimate decays by 1/1024 with each message, so that one
// large message does not slow the consumer down forever. A nil sizeTracker reports 0.
type sizeTracker struct{ estimate atomic.Int64 }

func (s *sizeTracker) largest() int {
	if s == nil {
		return 0
	}
	return int(s.estimate.Load())
}

func (s *sizeTracker) record(size int) {
	if s == nil {
		return
	}
	for {
		old := s.estimate.Load()
		estimate := max(int64(size+sizeMargin), old-old/1024)
		if estimate == old || s.estimate.CompareAndSwap(old, estimate) {
			return
		}
	}
}

// subtractBytes reduces the outstanding bytes. When they reach exactly zero, the server ends the pull without a status,
// so no more messages are outstanding either.
func (p *puller) subtractBytes(bytes int) {
	p.outstandingBytes = max(p.outstandingBytes-bytes, 0)
	if p.outstandingBytes == 0 && !p.largePullOpen {
		p.outstanding = 0
	}
	if p.outstanding == 0 {
		p.releaseLargePull()
	}
}

func (p *puller) releaseLargePull() {
	if p.largePullOpen {
		p.largePullOpen = false
		<-p.client.largePulls
	}
}

// handleStatus processes a server status about a pull. It returns false if the consumer was deleted or is unreachable.
func (p *puller) handleStatus(m *nats.Msg) (consumerOK bool) {
	if m.Sub != p.sub {
		return true // The status is about an abandoned pull.
	}
	code := m.Header.Get("Status")
	switch code {
	case "":
		p.client.log.Warn("not a delivery", "stream", p.stream.Name, "subject", m.Subject)
		return true
	case "100":
		return true // Idle heartbeat.
	}
	messages, bytes := p.pullRemainder(m, code)
	p.outstanding = max(p.outstanding-messages, 0)
	p.subtractBytes(bytes)
	switch description := m.Header.Get("Description"); {
	case description == "Batch Completed":
	case code == "404", code == "408":
		p.hasBacklog = false
	case description == "Message Size Exceeds MaxBytes":
		p.nextExceedsBytes = max(p.nextExceedsBytes, bytes, 1)
	case description == "Consumer Deleted", code == "503":
		// The caller checks whether the consumer was deleted or the server was only unavailable.
		p.forgetPulls()
		p.retryTimer = time.After(pullRetryDelay)
		return false
	case description == "Server Shutdown", description == "Leadership Change":
		p.stream.invalidateWatermark()
		p.retryTimer = time.After(pullRetryDelay)
	default:
		p.client.log.Debug("pull refused", "stream", p.stream.Name, "code", code, "description", description)
		p.retryTimer = time.After(pullRetryDelay)
	}
	return true
}
