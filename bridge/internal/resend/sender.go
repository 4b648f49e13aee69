package resend

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

// MinBackoff and MaxBackoff bound the delay between two tries of an item. The delay doubles with each try, except
// during the elections after the loss of a cluster node.
const (
	MinBackoff = 500 * time.Millisecond
	MaxBackoff = 2 * time.Second
)

// Resendable is something that can be transmitted to NATS more than once. An implementation embeds [RetryState], and
// each value is passed to [Sender.Send] only once.
type Resendable interface {
	retryState() *RetryState
	// Transmit sends the item to NATS. attempt counts from 1. connGeneration is the connection's current generation, a
	// number that changes with every reconnect. Transmit must arrange for [RetryState.ReportResult] to be called once
	// with the outcome of this attempt.
	Transmit(attempt int, connGeneration uint64)
	// Complete is called once, with nil if NATS has confirmed the item and with the final error otherwise. It must not
	// block.
	Complete(err error)
}

// RetryState holds the retry state of one publish or ack in a Sender's queue. The Sender's lock guards the state until
// the publish or ack is completed or removed.
type RetryState struct {
	// Deadline is when the item fails with broker.ErrTimeout. The zero value means never. Set it before Send.
	Deadline time.Time

	sender   *Sender
	item     Resendable
	inFlight bool // transmitted and waiting for a response; false if waiting to be transmitted
	// finished is true once the item is completed or removed. The entry stays in the queue until all earlier entries
	// are finished too.
	finished     bool
	attemptCount int
	sentAt       time.Time // time of the latest try
	lastErr      error     // the latest temporary error
}

func (e *RetryState) retryState() *RetryState { return e }

// Conn returns the connection on which Transmit must send the item.
func (e *RetryState) Conn() *broker.Conn { return e.sender.Conn }

// AttemptCount returns how often the item was transmitted. Call it only after the item was completed or removed.
func (e *RetryState) AttemptCount() int { return e.attemptCount }

// WasInFlight reports whether the item was waiting for a response when it was removed.
func (e *RetryState) WasInFlight() bool { return e.inFlight }

// ReportResult reports the outcome of one attempt to transmit the item. If shouldRetry is true, err is temporary and
// the item is sent again later. Otherwise the item completes with err. A result of broker.ErrTimeout is ignored,
// because only the item's Deadline decides when to give up.
func (e *RetryState) ReportResult(attempt int, err error, shouldRetry bool) {
	s := e.sender
	s.mu.Lock()
	isLatestAttempt := attempt == e.attemptCount
	switch {
	case e.finished, errors.Is(err, broker.ErrTimeout), shouldRetry && !isLatestAttempt:
		// Ignore a result that cannot decide the item's outcome. The item may already be finished. A timeout of one
		// attempt does not count, because only the item's deadline can make it time out. A temporary error does not
		// count if a newer attempt has already been made.
		s.mu.Unlock()
		return
	case shouldRetry:
		e.lastErr, s.nextUnsentIndex = err, 0
		s.setInFlight(e, false)
		s.startRetrying(time.Now())
		// The server rejected this item with a temporary error. Call OnStall only after the responses to all other
		// items have arrived. OnStall may recreate the stream, and items still in flight could then be stored ahead of
		// this one.
		if s.numInFlight == 0 && s.OnStall != nil {
			s.OnStall()
		}
		s.mu.Unlock()
		return
	}
	s.gotResponseSinceLastCheck = true
	if s.state == stateRetrying {
		if s.Idempotent && isLatestAttempt && attempt > 1 {
			// An earlier transmission of this item was lost. The items that were sent after it were probably lost too,
			// so send them again.
			s.markAllUnsent()
		}
		s.state = stateSendingBacklog
		s.Scheduler.Wake()
	}
	s.finishEntry(e)
	s.mu.Unlock()
	e.item.Complete(err)
}

// senderState determines when a Sender transmits new items.
type senderState int

const (
	stateSending        senderState = iota // New items are transmitted immediately.
	stateRetrying                          // New items wait, and only the oldest item is retried.
	stateSendingBacklog                    // New items wait while the Scheduler transmits the queue in order.
)

// Sender transmits items to NATS in order and keeps them until they are confirmed. Set the exported fields before the
// first call to Send. The methods are safe for concurrent use.
type Sender struct {
	// Scheduler drives the retries and deadlines. It is required.
	Scheduler *Scheduler
	// Conn is the connection that carries the items. It is required.
	Conn *broker.Conn
	// Idempotent is true if an item may safely arrive twice. The Sender then also resends items whose response is
	// overdue. If it is false, the Sender resends only after a temporary error or a reconnect.
	Idempotent bool
	// ResponseTimeout is the time after which a response is overdue. The default and minimum is MinBackoff.
	ResponseTimeout time.Duration
	// OnStall, if not nil, is called when all transmitted items have failed temporarily, or responses have stopped
	// arriving. It is called with the Sender's lock held and must not block.
	OnStall func()

	mu    sync.Mutex
	queue []*RetryState // guarded by mu; oldest first, and the first entry is never finished
	// nextUnsentIndex is where the search for the next entry to transmit starts. All earlier entries in queue are in
	// flight or finished. It is guarded by mu.
	nextUnsentIndex int
	numInFlight     int         // guarded by mu
	state           senderState // guarded by mu
	// connGeneration is the connection's reconnect counter at the time when the queued items were sent. If the counter
	// has changed since, the items are sent again. It is guarded by mu.
	connGeneration uint64
	// gotResponseSinceLastCheck is true if an item has received its final response since processQueue last ran. It is
	// guarded by mu.
	gotResponseSinceLastCheck bool
	// lastProgressAt is the approximate time of the last progress. Progress means that sending started, or that an item
	// received its final response. It is guarded by mu.
	lastProgressAt  time.Time
	backoff         time.Duration // guarded by mu
	retryAt         time.Time     // guarded by mu; when to retry the oldest item
	lossSuspectedAt time.Time     // guarded by mu; time of the latest call to MarkSendsPossiblyLost
	stallReportedAt time.Time     // guarded by mu; when processQueue last called OnStall
	// isScheduled is true while the Sender is registered with the Scheduler. If it is false, the queue is empty. It is
	// written only while mu is held.
	isScheduled atomic.Bool
}

// Send queues item, and transmits it immediately unless earlier items are being retried. It does not wait for the
// response, but can block briefly while the connection's write buffer is full.
func (s *Sender) Send(item Resendable) {
	e, now := item.retryState(), time.Now()
	e.sender, e.item = s, item
	s.mu.Lock()
	if len(s.queue) == 0 {
		s.state, s.connGeneration, s.lastProgressAt = stateSending, s.Conn.ReconnectGeneration(), now
	}
	s.queue = append(s.queue, e)
	wasScheduled := s.isScheduled.Swap(true)
	if s.state == stateSending {
		s.transmitAndUnlock(e, now)
	} else {
		s.mu.Unlock()
	}
	if !wasScheduled {
		s.Scheduler.senders.Store(s, nil)
	}
}

// tryPublish publishes m once, without confirmation. It returns broker.ErrUnavailable if m would overtake queued items
// that still have to be transmitted.
func (s *Sender) tryPublish(m *nats.Msg) error {
	if !s.isScheduled.Load() {
		return s.Conn.PublishMsg(m)
	}
	s.mu.Lock()
	isSending, hasQueuedItems, connGeneration := s.state == stateSending, len(s.queue) > 0, s.connGeneration
	s.mu.Unlock()
	if !hasQueuedItems {
		return s.Conn.PublishMsg(m)
	}
	if !isSending || !s.Conn.TryBeginPublish(connGeneration) {
		return broker.ErrUnavailable
	}
	defer s.Conn.EndPublish(connGeneration)
	return s.Conn.PublishMsg(m)
}

// Resume tells the Sender that the problem reported through OnStall is fixed, so that it can retry without waiting for
// the initial backoff.
//
// streamRecreatedAt is when the destination stream was last recreated. An item that was sent before that time and still
// has no response is treated as lost, and is sent again.
func (s *Sender) Resume(streamRecreatedAt time.Time) {
	now := time.Now()
	s.mu.Lock()
	for _, e := range s.queue {
		if e.inFlight && e.sentAt.Before(streamRecreatedAt) && now.Sub(e.sentAt) > retryCheckInterval {
			s.setInFlight(e, false)
			s.nextUnsentIndex = 0
			s.startRetrying(now)
		}
	}
	if s.backoff == MinBackoff {
		s.retryAt = time.Time{}
	}
	s.mu.Unlock()
	s.Scheduler.Wake()
}

// MarkSendsPossiblyLost records that the server may have missed the items sent so far. The Sender then waits only
// MinBackoff for their responses, instead of ResponseTimeout, before it treats the items as lost.
func (s *Sender) MarkSendsPossiblyLost() {
	s.mu.Lock()
	s.lossSuspectedAt = time.Now()
	s.mu.Unlock()
}

// FailAll completes all queued items with err.
func (s *Sender) FailAll(err error) {
	for _, item := range s.Remove(func(Resendable) bool { return true }) {
		item.Complete(err)
	}
}

// Remove removes the items for which match returns true, and returns them in order without calling Complete. A removed
// item may already have reached the server. match is called with the Sender's lock held.
func (s *Sender) Remove(match func(Resendable) bool) []Resendable {
	return s.removeEntries(func(e *RetryState) bool { return match(e.item) })
}

func (s *Sender) removeEntries(match func(*RetryState) bool) (removed []Resendable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.queue {
		// e can be nil, because finishEntry clears queue slots that this loop has not reached yet.
		if e != nil && !e.finished && match(e) {
			removed = append(removed, e.item)
			s.finishEntry(e)
		}
	}
	return removed
}

// Len returns the length of the queue.
func (s *Sender) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queue)
}

// transmitAndUnlock marks e as in flight, releases s.mu and transmits e. If NATS has reconnected since the earlier
// items were sent, those items may be lost and e must not overtake them. In that case e is not transmitted here, and
// the Scheduler sends the whole queue again in order.
func (s *Sender) transmitAndUnlock(e *RetryState, now time.Time) {
	e.attemptCount++
	e.sentAt = now
	s.setInFlight(e, true)
	attempt, connGeneration := e.attemptCount, s.connGeneration
	s.mu.Unlock()
	if !s.Conn.TryBeginPublish(connGeneration) {
		s.Scheduler.Wake()
		return
	}
	defer s.Conn.EndPublish(connGeneration)
	e.item.Transmit(attempt, connGeneration)
}

// setInFlight updates e.inFlight and the count of items in flight. The caller must hold s.mu.
func (s *Sender) setInFlight(e *RetryState, inFlight bool) {
	switch {
	case e.finished || e.inFlight == inFlight:
		return
	case inFlight:
		s.numInFlight++
	default:
		s.numInFlight--
	}
	e.inFlight = inFlight
}

// startRetrying holds back new items until the oldest item is confirmed. The caller must hold s.mu.
func (s *Sender) startRetrying(now time.Time) {
	if s.state != stateRetrying {
		s.state, s.backoff, s.retryAt = stateRetrying, MinBackoff, now.Add(MinBackoff)
	}
}

// markAllUnsent marks all queued items to be transmitted again. The caller must hold s.mu.
func (s *Sender) markAllUnsent() {
	for _, e := range s.queue {
		s.setInFlight(e, false)
	}
	s.nextUnsentIndex = 0
}

// finishEntry marks e as finished and drops the finished entries at the front of the queue. The caller must hold s.mu.
func (s *Sender) finishEntry(e *RetryState) {
	if e.inFlight {
		s.numInFlight--
	}
	e.finished = true
	n := 0
	for n < len(s.queue) && s.queue[n].finished {
		s.queue[n] = nil
		n++
	}
	s.queue, s.nextUnsentIndex = s.queue[n:], max(s.nextUnsentIndex-n, 0)
	if len(s.queue) == 0 {
		s.queue, s.state = nil, stateSending
	}
}

// nextUnsent returns the oldest entry that waits to be transmitted, or nil. The caller must hold s.mu.
func (s *Sender) nextUnsent() *RetryState {
	for ; s.nextUnsentIndex < len(s.queue); s.nextUnsentIndex++ {
		if e := s.queue[s.nextUnsentIndex]; !e.inFlight && !e.finished {
			return e
		}
	}
	return nil
}

// isOverdue reports whether the oldest item appears to be lost. There are two signs of loss: a later item has already
// finished, or no item has been confirmed within timeout. An item that was sent less than MinBackoff ago is never
// overdue. The caller must hold s.mu.
func (s *Sender) isOverdue(now time.Time, timeout time.Duration) bool {
	age := now.Sub(s.queue[0].sentAt)
	return age > MinBackoff &&
		(min(age, now.Sub(s.lastProgressAt)) > timeout || slices.ContainsFunc(s.queue, func(e *RetryState) bool { return e.finished }))
}

// shouldResendOldest reports whether the oldest item must be sent again although it is in flight. The caller must hold
// s.mu.
func (s *Sender) shouldResendOldest(now time.Time) bool {
	timeout := s.ResponseTimeout
	if s.queue[0].sentAt.Before(s.lossSuspectedAt) {
		timeout = 0
	}
	return s.Idempotent && s.isOverdue(now, max(timeout, MinBackoff))
}

// processQueue fails the items whose deadline has passed and performs the transmissions that are due. It reports
// whether any items are still queued. Only the Scheduler calls it.
func (s *Sender) processQueue(now time.Time) (hasQueuedItems bool) {
	if s.Scheduler.lifetimeCtx.Err() != nil {
		s.FailAll(broker.ErrStopped)
	}
	s.failExpired(now)
	connGeneration, connected := s.Conn.ReconnectGeneration(), s.Conn.IsConnected()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gotResponseSinceLastCheck {
		s.lastProgressAt, s.gotResponseSinceLastCheck = now, false
	}
	isResponseOverdue := connected && len(s.queue) > 0 && s.isOverdue(now, MinBackoff)
	switch {
	case len(s.queue) == 0 || !connected:
	case s.connGeneration != connGeneration:
		s.connGeneration = connGeneration
		s.markAllUnsent()
		s.state = stateSendingBacklog
	case s.state == stateRetrying && !now.Before(s.retryAt), s.state == stateSending && isResponseOverdue && s.shouldResendOldest(now):
		s.startRetrying(now)
		if s.Conn.ElectionTimeLeft() > 0 {
			s.backoff = MinBackoff
		}
		s.retryAt, s.backoff = now.Add(s.backoff), min(2*s.backoff, MaxBackoff)
		s.retryOldest(now)
	}
	for s.state == stateSendingBacklog && connected && s.connGeneration == s.Conn.ReconnectGeneration() {
		e := s.nextUnsent()
		if e == nil {
			s.state, s.lastProgressAt = stateSending, time.Now()
			break
		}
		s.transmitAndUnlock(e, time.Now())
		s.mu.Lock()
	}
	// OnStall leads to Resume, which wakes the Scheduler. Without a pause, that would be a busy loop.
	if isResponseOverdue && s.OnStall != nil && now.Sub(s.stallReportedAt) >= retryCheckInterval {
		s.stallReportedAt = now
		s.OnStall()
	}
	s.isScheduled.Store(len(s.queue) > 0)
	return len(s.queue) > 0
}

// retryOldest transmits the oldest item again, unless its response may still arrive. The caller must hold s.mu, which
// is released during the transmission.
func (s *Sender) retryOldest(now time.Time) {
	oldestEntry := s.queue[0]
	if s.shouldResendOldest(now) {
		s.setInFlight(oldestEntry, false)
	}
	if !oldestEntry.inFlight {
		s.transmitAndUnlock(oldestEntry, now)
		s.mu.Lock()
	}
}

// failExpired fails the items whose deadline has passed. The error wraps broker.ErrTimeout and the item's last
// temporary error, if it had one.
func (s *Sender) failExpired(now time.Time) {
	for _, item := range s.removeEntries(func(e *RetryState) bool { return !e.Deadline.IsZero() && now.After(e.Deadline) }) {
		err := broker.ErrTimeout
		if e := item.retryState(); e.lastErr != nil {
			err = fmt.Errorf("%w after %d attempts: %w", err, e.attemptCount, e.lastErr)
		}
		item.Complete(err)
	}
}
