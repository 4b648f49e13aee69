package stream

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// pullSubject returns the subject to which pull requests are sent.
func (p *puller) pullSubject() string {
	return p.client.APIPrefix + "CONSUMER.MSG.NEXT." + p.stream.Name + "." + p.consumer.Name
}

// pullBudget returns how many messages and bytes the next pull request may ask for. Zero messages means that no request
// should be sent now. The result is always zero while a pull without a byte limit is open. If another pull overlapped
// it, the puller could not tell which pull the arriving bytes belong to.
func (p *puller) pullBudget() (messages, bytes int) {
	switch {
	case p.largePullOpen, p.messageSizes != nil && p.outstanding > 0 && !p.keepPullOpen:
		return 0, 0
	case p.outstanding == 0 && p.outstandingBytes > 0:
		// All messages of the previous pull have arrived, but the server's status message that ends that pull has not.
		// Wait for the status before pulling again.
		return 0, 0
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
	// To avoid many small pull requests, do not top up the open pulls too early. Wait until the new request can ask for
	// at least as much as the open pulls have yet to deliver.
	if p.outstanding > 0 && (messages < p.outstanding || p.messageSizes == nil && bytes < min(p.outstandingBytes, maxBytes)) {
		return 0, 0
	}
	return max(messages, 0), bytes
}

// matchesSelector reports whether m passes the subscription's selector. It also counts the consecutive messages that do
// not.
func (p *puller) matchesSelector(opts *message.DeliveryOptions, m *nats.Msg, meta *message.Metadata) bool {
	if opts.Matches(m, meta) {
		p.consecutiveSkips = 0
		return true
	}
	p.consecutiveSkips++
	return false
}

// creditWithSkips returns how many messages and bytes may be requested for the receiver. After a long run of skipped
// messages, it allows more messages than the receiver has credit for. The next messages will probably be skipped too,
// and skipped messages use no credit.
func (p *puller) creditWithSkips(receiver CreditSource) (messages, bytes int) {
	messages, bytes = receiver.Credit(p.outstanding)
	p.pullsExceedCredit = p.pullsExceedCredit && p.outstanding > 0
	if extendedCredit := p.consecutiveSkips / 2; messages > 0 && extendedCredit > messages {
		messages, p.pullsExceedCredit = extendedCredit, true
	}
	return messages, bytes
}

// isReceiverFull reports whether the receiver has no room for a message that has arrived. That can happen only if
// creditWithSkips has requested more messages than the receiver had credit for.
func (p *puller) isReceiverFull(receiver CreditSource) bool {
	if !p.pullsExceedCredit {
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
	// If a requeued message does not fit into a pull's remaining byte limit, JetStream moves it behind the other
	// messages, which breaks the order. To prevent that, assume that every message is as large as the largest recent
	// one, and request only as many as then fit.
	largestSize := p.messageSizes.largestSize()
	needsLargePull := p.nextSizeLowerBound > 0 && (p.messageSizes != nil || p.nextSizeLowerBound >= bytes) || largestSize > bytes && !p.lastLargePullEmpty
	waitForMessages := false
	switch {
	case needsLargePull && p.outstanding == 0:
		// The next message may exceed the byte limit of a normal pull, so fetch it alone with a pull that has no byte
		// limit. To bound memory use, the semaphore largePullSlots limits how many such pulls this node has open.
		select {
		case p.client.largePullSlots <- struct{}{}:
		default:
			p.retryTimer = time.After(largePullRetryDelay)
			return
		}
		// Request one message with no byte limit. JetStream accepts that request even if the consumer limits the bytes
		// per pull.
		p.largePullOpen, messages, bytes = true, 1, 0
	case bytes <= 0 || needsLargePull:
		return
	case p.keepPullOpen:
		waitForMessages, messages = true, min(messages, max(bytes/max(largestSize, 1), 1))
	case p.messageSizes != nil && (!p.hasBacklog || largestSize == 0):
		waitForMessages, messages = true, 1
	case largestSize > 0:
		messages = min(messages, max(bytes/largestSize, 1))
	}
	if err := p.client.cfg.Broker.Control.PublishRequest(p.pullSubject(), p.inbox, p.encodeRequest(messages, bytes, waitForMessages)); err != nil {
		p.releaseLargePull()
		p.retryTimer = time.After(pullRetryDelay)
		return
	}
	p.client.pullRequests.Add(1)
	p.outstanding += messages
	p.outstandingBytes += bytes
	p.nextSizeLowerBound, p.hasWaitingPull = 0, waitForMessages
	p.lastActivity = time.Now()
}

// encodeRequest returns the JSON body of a pull request. If bytes is 0, the pull has no byte limit.
func (p *puller) encodeRequest(messages, bytes int, waitForMessages bool) []byte {
	request := append(make([]byte, 0, 96), `{"batch":`...)
	request = strconv.AppendInt(request, int64(messages), 10)
	if bytes > 0 {
		request = strconv.AppendInt(append(request, `,"max_bytes":`...), int64(bytes), 10)
	}
	request = append(request, p.policyFields...)
	switch {
	case p.largePullOpen && p.nextSizeLowerBound > 0:
		request = p.appendExpiry(request, largePullExpiry<<min(p.emptyLargePulls, maxExpiryDoublings))
	case p.largePullOpen, p.messageSizes != nil && !waitForMessages:
		request = append(request, `,"no_wait":true`...)
	default:
		request = p.appendExpiryAndHeartbeat(request)
	}
	return append(request, '}')
}

// appendExpiryAndHeartbeat appends the "expires" and "idle_heartbeat" fields to the JSON of a pull request that waits
// for messages. JetStream requires the heartbeat interval to be at most half of the expiry.
func (p *puller) appendExpiryAndHeartbeat(request []byte) []byte {
	heartbeat := p.heartbeatPeriod
	if maxExpiry := p.consumer.maxPullExpiry; maxExpiry > 0 && maxExpiry < pullExpiry {
		heartbeat = min(heartbeat, maxExpiry/2)
	}
	request = p.appendExpiry(request, pullExpiry)
	return strconv.AppendInt(append(request, `,"idle_heartbeat":`...), int64(heartbeat), 10)
}

// appendExpiry appends the expires field, capped at the consumer's limit.
func (p *puller) appendExpiry(request []byte, expires time.Duration) []byte {
	if maxExpiry := p.consumer.maxPullExpiry; maxExpiry > 0 {
		expires = min(expires, maxExpiry)
	}
	return strconv.AppendInt(append(request, `,"expires":`...), int64(expires), 10)
}

// countDelivery records the size of a delivered message, and subtracts the message from what the open pulls have yet to
// deliver. A message that arrives on an old inbox is not subtracted, because its pull is no longer counted.
func (p *puller) countDelivery(m *nats.Msg) {
	p.messageSizes.record(m.Size())
	if m.Sub != p.sub {
		return
	}
	p.outstanding = max(p.outstanding-1, 0)
	p.subtractBytes(m.Size())
	p.lastLargePullEmpty, p.emptyLargePulls, p.nextSizeLowerBound = false, 0, 0
}

// pullRemainder returns how many of the requested messages and bytes a finished pull did not deliver. m is the status
// message that ended the pull, and normally has these numbers in its headers.
//
// The status of a no-wait pull lacks the headers. No other pull is open at the same time, so everything outstanding is
// returned. As a side effect, pullRemainder counts the pulls for an oversized message that came back empty.
func (p *puller) pullRemainder(m *nats.Msg, code string) (messages, bytes int) {
	messages, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
	if p.largePullOpen || err != nil {
		p.lastLargePullEmpty = p.largePullOpen && (code == "404" || code == "408")
		if p.lastLargePullEmpty {
			p.emptyLargePulls++
		}
	}
	if err != nil {
		return p.outstanding, p.outstandingBytes
	}
	bytes, _ = strconv.Atoi(m.Header.Get("Nats-Pending-Bytes")) // 0 if the pull had no byte limit.
	return messages, bytes
}

// sizeMargin is added to a message's size, in bytes, to allow for its redelivery. The size includes the reply subject,
// whose delivery count and sequence numbers can have more digits the next time.
const sizeMargin = 64

// sizeTracker estimates the size of the largest message that a consumer has recently delivered to this node. That
// message may be requeued, so each pull request must have a byte limit large enough to receive it again.
//
// The estimate decays by 1/1024 with each message, so that one large message does not slow the consumer down forever. A
// nil sizeTracker reports 0.
type sizeTracker struct{ largestEstimate atomic.Int64 }

func (s *sizeTracker) largestSize() int {
	if s == nil {
		return 0
	}
	return int(s.largestEstimate.Load())
}

func (s *sizeTracker) record(size int) {
	if s == nil {
		return
	}
	for {
		old := s.largestEstimate.Load()
		estimate := max(int64(size+sizeMargin), old-old/1024)
		if estimate == old || s.largestEstimate.CompareAndSwap(old, estimate) {
			return
		}
	}
}

// subtractBytes reduces the number of bytes that the open pulls may still deliver. When a pull's byte limit is used up
// exactly, the server ends the pull without sending a status message. subtractBytes therefore also resets the count of
// outstanding messages when no bytes are left.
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
		<-p.client.largePullSlots
	}
}

// handleStatus processes a server status about a pull. It returns false if the consumer was deleted or is unreachable.
func (p *puller) handleStatus(m *nats.Msg) (consumerOK bool) {
	if m.Sub != p.sub {
		return true // Ignore the status: it belongs to a pull on an inbox that has been replaced.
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
		p.nextSizeLowerBound = max(p.nextSizeLowerBound, bytes, 1)
	case description == "Consumer Deleted", code == "503":
		// The consumer was deleted or the server is unavailable. Return false, so that the caller checks whether the
		// consumer still exists, or recreates it.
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
