package session

import (
	"math"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/router"
)

// minPullBytes is the smallest number of bytes that one pull request to JetStream asks for. The request is smaller only
// if limits.unacked_bytes leaves less room. A message that is too large for the request is fetched separately.
const minPullBytes = 64 << 10

// storedSubscription fetches stored messages from JetStream, as fast as the client takes them. By itself it is a replay
// or a queue browser, whose acks only make room under the prefetch.
type storedSubscription struct {
	subscription
	pull backend.Pull // set once, during SUBSCRIBE, with conn.mu held
}

var (
	_ stream.OrderedReceiver = (*storedSubscription)(nil)
	_ stream.BrowseReceiver  = (*storedSubscription)(nil)
)

// startDelivery lets messages flow once the RECEIPT of the SUBSCRIBE is in the outbox. The caller holds conn.mu.
func (s *storedSubscription) startDelivery() {
	s.awaitsReceipt = false
	if s.pull != nil {
		s.pull.Wake()
	}
}

// canFetch reports whether the subscription has started and is still open. The caller holds conn.mu.
func (s *storedSubscription) canFetch() bool {
	return !s.awaitsReceipt && !s.isClosedLocked() && !s.isStopped()
}

// freeOutboxBytes returns the room for stored messages in the outbox, which may be negative. The caller holds conn.mu.
func (s *storedSubscription) freeOutboxBytes() int {
	env, outbox := s.conn.env, &s.conn.outbox
	return min(int(env.Limits.PendingBytes)/2-outbox.pendingBytes(), env.MemoryGuard.ReadAheadBytes()-outbox.pulledBytes)
}

// Credit implements stream.OrderedReceiver. It returns how many more messages and bytes a replay may fetch.
// requestedCount is the number of messages that have been requested but have not arrived.
func (s *storedSubscription) Credit(requestedCount int) (maxMessages, maxBytes int) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if !s.canFetch() {
		return 0, 0
	}
	maxMessages = math.MaxInt32 // Without a prefetch limit, only the number of bytes limits the pull request.
	if s.prefetch > 0 {
		maxMessages = s.freePrefetch() - requestedCount
	}
	return s.shareCredit(maxMessages, s.freeOutboxBytes(), minPullBytes)
}

// shareCredit returns the result of Credit, given the freeBytes of the connection. The stored subscriptions of a
// connection share those equally, but each gets at least minBytes. The caller holds conn.mu.
func (s *storedSubscription) shareCredit(wantedMessages, freeBytes, minBytes int) (maxMessages, maxBytes int) {
	c := s.conn
	if freeBytes <= 0 {
		c.credit.markBlocked()
		return 0, 0
	}
	numSubs := c.credit.shareCount()
	if s.selector != nil && s.route.Pattern != router.Queues { // A queue's dispatcher sends only messages that match.
		freeBytes = min(freeBytes, numSubs*memlimit.MaxSelectorPullBytes)
	}
	return wantedMessages, max(freeBytes/numSubs, minBytes)
}

// DeliverStored implements stream.OrderedReceiver.
func (s *storedSubscription) DeliverStored(headersAndBody []byte, isReplay bool) bool {
	defer s.recoverPanic()
	c := s.conn
	c.mu.Lock()
	accepted := !s.isClosedLocked() && (!isReplay || c.chargeReplay(len(headersAndBody)))
	if accepted {
		if s.mode != ackAuto {
			s.addToAckWindow(headersAndBody)
		}
		c.outbox.commitPulled(s.appendToOutbox(c.restoreOwnReplyTo(headersAndBody), ""))
	}
	c.mu.Unlock()
	if accepted {
		c.wakeWriter()
		c.traceDelivery(headersAndBody)
	}
	return accepted
}

// chargeReplay counts a message of size bytes against limits.replay_bytes. If the message does not fit, chargeReplay
// closes the connection and returns false. The caller holds c.mu.
func (c *Conn) chargeReplay(size int) bool {
	if c.transport == InProcess || c.credit.addReplayed(size) {
		return true
	}
	c.failLocked(clienterr.ErrReplayLimit, "")
	c.wakeWriter()
	return false
}

// FreeBytes implements stream.BrowseReceiver. It returns how many more bytes the browser may deliver now.
func (s *storedSubscription) FreeBytes() int {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.canFetch() {
		return 0
	}
	freeBytes := max(s.freeOutboxBytes(), 0)
	if s.selector != nil {
		return min(freeBytes, memlimit.MaxSelectorPullBytes)
	}
	return freeBytes
}

// DeliverBrowsed implements stream.BrowseReceiver.
func (s *storedSubscription) DeliverBrowsed(headersAndBody []byte, isEnd bool) bool {
	return s.DeliverStored(headersAndBody, !isEnd)
}

// NotifyFailure implements stream.Receiver. It closes the connection with an ERROR when the subscription has failed
// permanently. If the subscription is already closed, err is ignored: the client may just have deleted its own durable
// subscription.
func (s *storedSubscription) NotifyFailure(err error) {
	s.conn.mu.Lock()
	closed := s.closed
	s.conn.mu.Unlock()
	if !closed {
		s.conn.Fail(err)
	}
}

// stopPull stops fetching and requeues the unacked messages of a consumer. It waits for NATS.
func (s *storedSubscription) stopPull() {
	c := s.conn
	s.pull.Stop(func() (toRequeue []stream.Delivery) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.consumer != nil {
			toRequeue = s.consumer.takeUnacked()
		}
		c.credit.wakePulls(s)
		return toRequeue
	})
	c.credit.pullCount.Add(-1)
}
