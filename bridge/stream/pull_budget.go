package stream

import (
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// pullSubject returns the subject to which pull requests are sent.
func (p *pullLoop) pullSubject() string {
	return p.client.APIPrefix + "CONSUMER.MSG.NEXT." + p.stream.Name + "." + p.consumer.Name
}

// nextPullLimits returns how many messages and bytes the next pull request may ask for. Zero messages means that no
// request should be sent now. The result is always zero while a pull without a byte limit is open. If another pull
// overlapped it, the pull loop could not tell which pull the arriving bytes belong to.
func (p *pullLoop) nextPullLimits() (messageLimit, byteLimit int) {
	switch {
	case p.retryTimer != nil, p.consumerMissing:
		return 0, 0
	case p.isLargePullOpen, p.messageSizeTracker != nil && p.outstandingMessages > 0:
		return 0, 0
	case p.outstandingMessages == 0 && p.outstandingBytes > 0:
		// All messages of the previous pull have arrived, but the server's status message that ends that pull has not.
		// Wait for the status before pulling again.
		return 0, 0
	}
	if p.backlogPageRequested && p.outstandingMessages == 0 {
		p.releaseBacklogTurn()
	}
	messageLimit, byteLimit = p.availableCredit()
	messageLimit = min(messageLimit, p.maxOutstandingMessages-p.outstandingMessages)
	maxBytes := maxPullBytes
	if p.consumer.maxPullBytes > 0 {
		maxBytes = min(maxBytes, p.consumer.maxPullBytes)
	}
	byteLimit = min(byteLimit-p.outstandingBytes, maxBytes)
	// To avoid many small pull requests, do not top up the open pulls too early. Wait until the new request can ask for
	// at least as much as the open pulls have yet to deliver.
	if p.outstandingMessages > 0 && (messageLimit < p.outstandingMessages || p.messageSizeTracker == nil && byteLimit < min(p.outstandingBytes, maxBytes)) {
		return 0, 0
	}
	return max(messageLimit, 0), byteLimit
}

// matchesSelector reports whether m passes the subscription's selector, and counts the consecutive messages that do
// not. isEvaluated is false if the loop was halted first. The message must then be neither delivered nor skipped.
func (p *pullLoop) matchesSelector(opts *message.DeliveryOptions, m *nats.Msg, meta *message.Metadata) (isMatch, isEvaluated bool) {
	isMatch, isEvaluated = true, true
	if opts.Selector != nil {
		isMatch = false
		isEvaluated = opts.Account.Run(p.stop, p.releaseBacklogTurn, func() { isMatch = message.MatchesSelector(opts.Selector, opts.Defaults, m, meta) })
	}
	if isMatch {
		p.consecutiveSkippedMessages = 0
		return true, true
	}
	p.consecutiveSkippedMessages++
	if delay := opts.Account.ChargeSkipped(m.Size()); delay > 0 {
		p.delayNextPull(delay)
	}
	return false, isEvaluated
}

// delayNextPull sends no pull for the given time, and lets other readers of a backlog have their turn meanwhile.
func (p *pullLoop) delayNextPull(delay time.Duration) {
	p.releaseBacklogTurn()
	p.retryTimer = time.After(delay)
}

// creditAllowingForSkips returns how many messages and bytes may be requested for the receiver. After a long run of
// skipped messages, it allows more messages than the receiver has credit for. The next messages will probably be
// skipped too, and skipped messages use no credit.
func (p *pullLoop) creditAllowingForSkips(receiver CreditSource) (messageCredit, byteCredit int) {
	messageCredit, byteCredit = receiver.Credit(p.outstandingMessages)
	p.pullsExceedCredit = p.pullsExceedCredit && p.outstandingMessages > 0
	if extendedCredit := p.consecutiveSkippedMessages / 2; messageCredit > 0 && extendedCredit > messageCredit {
		messageCredit, p.pullsExceedCredit = extendedCredit, true
	}
	return messageCredit, byteCredit
}

// isReceiverFull reports whether the receiver has no room for a message that has arrived. That can happen only if
// creditAllowingForSkips has requested more messages than the receiver had credit for.
func (p *pullLoop) isReceiverFull(receiver CreditSource) bool {
	if !p.pullsExceedCredit {
		return false
	}
	messageCredit, _ := receiver.Credit(0)
	return messageCredit <= 0
}

// sendNextPull sends the next pull request, if the budget allows one. See pullLoop for the kinds of pulls.
func (p *pullLoop) sendNextPull() {
	messageLimit, byteLimit := p.nextPullLimits()
	if messageLimit == 0 {
		return
	}
	// If a requeued message does not fit into a pull's remaining byte limit, JetStream moves it behind the other
	// messages, which breaks the order. To prevent that, assume that every message is as large as the largest recent
	// one, and request only as many as then fit.
	largestMessageBytes := p.messageSizeTracker.largest()
	needsLargePull := p.minNextMessageBytes > 0 && (p.messageSizeTracker != nil || p.minNextMessageBytes >= byteLimit) || largestMessageBytes > byteLimit && !p.wasLastLargePullEmpty
	waitForMessages := false
	switch {
	case needsLargePull && p.selectorAccount.IsCongested():
		// A random delay keeps the user's subscriptions from retrying together.
		p.delayNextPull(rand.N(pullRetryDelay)) //nolint:gosec // Jitter needs no secure randomness.
		return
	case needsLargePull && p.outstandingMessages == 0:
		// The next message may exceed the byte limit of a normal pull, so fetch it alone with a pull that has no byte
		// limit. To bound memory use, the semaphore largePullSemaphore limits how many such pulls this node has open.
		select {
		case p.client.largePullSemaphore <- struct{}{}:
		default:
			p.retryTimer = time.After(largePullRetryDelay)
			return
		}
		// Request one message with no byte limit. JetStream accepts that request even if the consumer limits the bytes
		// per pull.
		p.isLargePullOpen, messageLimit, byteLimit = true, 1, 0
	case byteLimit <= 0 || needsLargePull:
		return
	case p.messageSizeTracker != nil && (!p.hasBacklog && (!p.mayLinger || messageLimit == 1) || largestMessageBytes == 0):
		waitForMessages, messageLimit = true, 1
	case largestMessageBytes > 0:
		messageLimit = min(messageLimit, max(byteLimit/largestMessageBytes, 1))
	}
	if err := p.client.cfg.Broker.ControlConn.PublishRequest(p.pullSubject(), p.inbox, p.encodePullRequest(messageLimit, byteLimit, waitForMessages)); err != nil {
		p.releaseLargePull()
		p.retryTimer = time.After(pullRetryDelay)
		return
	}
	p.client.pullRequestCount.Add(1)
	p.outstandingMessages += messageLimit
	p.outstandingBytes += byteLimit
	p.minNextMessageBytes, p.lastPullWaitsForMessages = 0, waitForMessages
	p.lastActivityAt = time.Now()
}

// encodePullRequest returns the JSON body of a pull request. If byteLimit is 0, the pull has no byte limit.
func (p *pullLoop) encodePullRequest(messageLimit, byteLimit int, waitForMessages bool) []byte {
	request := append(make([]byte, 0, 96), `{"batch":`...)
	request = strconv.AppendInt(request, int64(messageLimit), 10)
	if byteLimit > 0 {
		request = strconv.AppendInt(append(request, `,"max_bytes":`...), int64(byteLimit), 10)
	}
	switch {
	case p.isLargePullOpen && p.minNextMessageBytes > 0:
		request = p.appendExpiry(request, largePullExpiry<<min(p.emptyLargePullCount, maxLargePullExpiryDoublings))
	case p.mayLinger && !p.isLargePullOpen && !waitForMessages:
		request = p.appendExpiry(request, lingerTime)
	case p.isLargePullOpen, p.messageSizeTracker != nil && !waitForMessages:
		request = append(request, `,"no_wait":true`...)
	default:
		request = p.appendExpiryAndHeartbeat(request)
	}
	return append(request, '}')
}

// appendExpiryAndHeartbeat appends the "expires" and "idle_heartbeat" fields to the JSON of a pull request that waits
// for messages. JetStream requires the heartbeat interval to be at most half of the expiry.
func (p *pullLoop) appendExpiryAndHeartbeat(request []byte) []byte {
	heartbeatPeriod := p.heartbeatPeriod
	if maxExpiry := p.consumer.maxPullExpiry; maxExpiry > 0 && maxExpiry < pullExpiry {
		heartbeatPeriod = min(heartbeatPeriod, maxExpiry/2)
	}
	request = p.appendExpiry(request, pullExpiry)
	return strconv.AppendInt(append(request, `,"idle_heartbeat":`...), int64(heartbeatPeriod), 10)
}

// appendExpiry appends the expires field, capped at the consumer's limit.
func (p *pullLoop) appendExpiry(request []byte, expiry time.Duration) []byte {
	if maxExpiry := p.consumer.maxPullExpiry; maxExpiry > 0 {
		expiry = min(expiry, maxExpiry)
	}
	return strconv.AppendInt(append(request, `,"expires":`...), int64(expiry), 10)
}

// countDelivery records the size of a delivered message, and subtracts the message from what the open pulls have yet to
// deliver. A message that arrives on an old inbox is not subtracted, because its pull is no longer counted.
func (p *pullLoop) countDelivery(m *nats.Msg) {
	p.messageSizeTracker.record(m.Size())
	if m.Sub != p.sub {
		return
	}
	p.outstandingMessages = max(p.outstandingMessages-1, 0)
	p.subtractOutstandingBytes(m.Size())
	p.wasLastLargePullEmpty, p.emptyLargePullCount, p.minNextMessageBytes = false, 0, 0
}

// undeliveredPullCounts returns how many of the requested messages and bytes a finished pull did not deliver. m is the
// status message that ended the pull, and normally has these numbers in its headers.
//
// The status of a no-wait pull lacks the headers. No other pull is open at the same time, so everything outstanding is
// returned. As a side effect, undeliveredPullCounts counts the pulls for an oversized message that came back empty.
func (p *pullLoop) undeliveredPullCounts(m *nats.Msg, statusCode string) (undeliveredMessages, undeliveredBytes int) {
	undeliveredMessages, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
	if p.isLargePullOpen || err != nil {
		p.wasLastLargePullEmpty = p.isLargePullOpen && (statusCode == "404" || statusCode == "408")
		if p.wasLastLargePullEmpty {
			p.emptyLargePullCount++
		}
	}
	if err != nil {
		return p.outstandingMessages, p.outstandingBytes
	}
	undeliveredBytes, _ = strconv.Atoi(m.Header.Get("Nats-Pending-Bytes")) // 0 if the pull had no byte limit.
	return undeliveredMessages, undeliveredBytes
}

// subtractOutstandingBytes reduces the number of bytes that the open pulls may still deliver. When a pull's byte limit
// is used up exactly, the server ends the pull without sending a status message. subtractOutstandingBytes therefore
// also resets the count of outstanding messages when no bytes are left.
func (p *pullLoop) subtractOutstandingBytes(bytes int) {
	p.outstandingBytes = max(p.outstandingBytes-bytes, 0)
	if p.outstandingBytes == 0 && !p.isLargePullOpen {
		p.outstandingMessages = 0
	}
	if p.outstandingMessages == 0 {
		p.releaseLargePull()
	}
}

func (p *pullLoop) releaseLargePull() {
	if p.isLargePullOpen {
		p.isLargePullOpen = false
		<-p.client.largePullSemaphore
	}
}

// handleStatus processes a server status about a pull. It returns false if the consumer was deleted or is unreachable.
func (p *pullLoop) handleStatus(m *nats.Msg) (isConsumerAvailable bool) {
	if m.Sub != p.sub {
		return true // Ignore the status: it belongs to a pull on an inbox that has been replaced.
	}
	statusCode := m.Header.Get("Status")
	switch statusCode {
	case "":
		p.client.log.Warn("ignoring unexpected message that is not a JetStream delivery", "stream", p.stream.Name, "subject", m.Subject)
		return true
	case "100":
		return true // Idle heartbeat.
	}
	undeliveredMessages, undeliveredBytes := p.undeliveredPullCounts(m, statusCode)
	p.outstandingMessages = max(p.outstandingMessages-undeliveredMessages, 0)
	p.subtractOutstandingBytes(undeliveredBytes)
	switch description := m.Header.Get("Description"); {
	case description == "Batch Completed":
	case statusCode == "404", statusCode == "408":
		p.hasBacklog = false
	case description == "Message Size Exceeds MaxBytes":
		p.minNextMessageBytes = max(p.minNextMessageBytes, undeliveredBytes, 1)
	case description == "Consumer Deleted", statusCode == "503":
		// The consumer was deleted or the server is unavailable. Return false, so that the caller checks whether the
		// consumer still exists, or recreates it.
		p.resetOutstandingPulls()
		p.retryTimer = time.After(pullRetryDelay)
		return false
	case description == "Server Shutdown", description == "Leadership Change":
		p.stream.invalidateWatermark()
		p.retryTimer = time.After(pullRetryDelay)
	default:
		p.client.log.Debug("JetStream rejected pull request", "stream", p.stream.Name, "code", statusCode, "description", description)
		p.retryTimer = time.After(pullRetryDelay)
	}
	return true
}
