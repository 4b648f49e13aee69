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
	p.pullsExceedCredit = p.pullsExceedCredit && p.isAwaitingMessages()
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

// sendNextPull sends the pull that choosePull returns, if any.
func (p *pullLoop) sendNextPull() {
	// Asking for credit has side effects, so do that only if a pull could be sent.
	if p.retryTimer != nil || p.needsNewConsumer || !p.canAddPull() {
		return
	}
	if p.backlogPageRequested && !p.isAwaitingMessages() {
		p.releaseBacklogTurn()
	}
	messageCredit, byteCredit := p.availableCredit()
	next := p.choosePull(messageCredit, byteCredit, p.consumer.messageSizeTracker.largest())
	if next.kind == noPull || next.kind == largePull && !p.acquireLargePull() {
		return
	}
	p.openPulls = openPulls{next.kind, p.outstandingMessages + next.messages, p.outstandingBytes + next.bytes}
	if err := p.consumer.sendPull(p.pullSubject(), p.inbox, p.encodePullRequest(next)); err != nil {
		p.subtractOutstanding(next.messages, next.bytes)
		p.retryTimer = time.After(pullRetryDelay)
		return
	}
	p.client.pullRequestCount.Add(1)
	p.minNextMessageBytes, p.lastActivityAt = 0, time.Now()
}

// acquireLargePull takes one of the node's slots for large pulls, if it can. subtractOutstanding returns the slot.
func (p *pullLoop) acquireLargePull() bool {
	if p.selectorAccount.IsCongested() {
		// A random delay keeps the user's subscriptions from retrying together.
		p.delayNextPull(rand.N(pullRetryDelay)) //nolint:gosec // Jitter needs no secure randomness.
		return false
	}
	if p.hasOpenPull() {
		return false // If pulls overlapped, the loop could not tell which of them the arriving bytes belong to.
	}
	select {
	case p.client.largePullSemaphore <- struct{}{}:
		return true
	default:
		p.retryTimer = time.After(largePullRetryDelay)
		return false
	}
}

// encodePullRequest returns the JSON body of a pull request.
func (p *pullLoop) encodePullRequest(r pullRequest) []byte {
	request := append(make([]byte, 0, 96), `{"batch":`...)
	request = strconv.AppendInt(request, int64(r.messages), 10)
	if r.bytes > 0 { // JetStream accepts a pull without this limit even if the consumer limits the bytes per pull.
		request = strconv.AppendInt(append(request, `,"max_bytes":`...), int64(r.bytes), 10)
	}
	if r.expiry == 0 {
		return append(request, `,"no_wait":true}`...)
	}
	if p.consumer.maxPullExpiry > 0 {
		r.expiry = min(r.expiry, p.consumer.maxPullExpiry)
	}
	request = strconv.AppendInt(append(request, `,"expires":`...), int64(r.expiry), 10)
	if r.kind == waitForOnePull || r.kind == replayPull {
		// JetStream requires the heartbeat interval to be at most half of the expiry.
		request = strconv.AppendInt(append(request, `,"idle_heartbeat":`...), int64(min(p.heartbeatPeriod, r.expiry/2)), 10)
	}
	return append(request, '}')
}

// countDelivery subtracts a message from what the open pulls have yet to deliver. A message that arrives on an old
// inbox is not subtracted, because its pull is no longer counted.
func (p *pullLoop) countDelivery(m *nats.Msg) {
	if m.Sub == p.sub {
		p.subtractOutstanding(1, m.Size())
		p.wasLastLargePullEmpty, p.emptyLargePullCount, p.minNextMessageBytes = false, 0, 0
	}
}

// subtractOutstanding reduces what the open pulls may still deliver. The counts stop at 0, because a large pull has
// requested no bytes, and in a cluster the status that ends a pull can overtake its messages.
func (p *pullLoop) subtractOutstanding(messages, bytes int) {
	p.outstandingMessages, p.outstandingBytes = max(p.outstandingMessages-messages, 0), max(p.outstandingBytes-bytes, 0)
	// When a pull's byte limit is used up exactly, the server ends the pull without a status.
	if !p.isAwaitingMessages() || p.outstandingBytes == 0 && p.kind != largePull {
		if p.kind == largePull {
			<-p.client.largePullSemaphore
		}
		p.kind, p.outstandingMessages = noPull, 0
	}
}

// handleStatus processes a server status about a pull. Any status but a heartbeat ends the pull. The result is false if
// the consumer was deleted or is unreachable, and the caller must then check it or recreate it.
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
	undeliveredMessages, undeliveredBytes := p.outstandingMessages, p.outstandingBytes
	count, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
	if err == nil { // The status of a no-wait pull lacks the counts, but no other pull is open at the same time.
		undeliveredMessages = count
		undeliveredBytes, _ = strconv.Atoi(m.Header.Get("Nats-Pending-Bytes")) // 0 if the pull had no byte limit.
	}
	isEmpty := statusCode == "404" || statusCode == "408"
	if p.kind == largePull && isEmpty {
		p.wasLastLargePullEmpty, p.emptyLargePullCount = true, p.emptyLargePullCount+1
	} else if p.kind == largePull || err != nil {
		p.wasLastLargePullEmpty = false
	}
	p.subtractOutstanding(undeliveredMessages, undeliveredBytes)
	switch description := m.Header.Get("Description"); {
	case description == "Batch Completed":
	case isEmpty:
		p.hasBacklog = false
	case description == "Message Size Exceeds MaxBytes":
		p.minNextMessageBytes = max(p.minNextMessageBytes, undeliveredBytes, 1)
	case description == "Consumer Deleted", statusCode == "503":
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
