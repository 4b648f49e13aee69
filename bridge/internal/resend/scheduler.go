package resend

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
)

// retryCheckInterval is how often the Scheduler looks for due retries and expired deadlines.
const retryCheckInterval = 100 * time.Millisecond

// Scheduler performs the retries and enforces the deadlines of many Senders from a single goroutine. Its methods are
// safe for concurrent use.
type Scheduler struct {
	lifetimeCtx context.Context
	wake        chan struct{}
	senders     sync.Map // set of *Sender values that have queued items
	// reconnected is true if NotifyReconnect was called since the Scheduler last checked its Senders.
	reconnected atomic.Bool
}

// NewScheduler returns a Scheduler. Once lifetime is canceled, it fails all queued items with broker.ErrStopped.
func NewScheduler(lifetimeCtx context.Context) *Scheduler {
	return &Scheduler{lifetimeCtx: lifetimeCtx, wake: make(chan struct{}, 1)}
}

// Wake makes the Scheduler check all Senders now. It does not block.
func (s *Scheduler) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// NotifyReconnect records that NATS has reconnected. Run then checks all Senders and calls its afterReconnect argument.
func (s *Scheduler) NotifyReconnect() { s.reconnected.Store(true) }

// Run checks the Senders periodically until stop is closed, and then one last time. After the process was suspended,
// Run skips one check. Responses may still be unread in the socket, and the check would wrongly treat them as overdue.
//
// After NotifyReconnect, Run first transmits the waiting items and then calls afterReconnect. Acks that were buffered
// during the outage therefore reach the server before afterReconnect requests new messages.
func (s *Scheduler) Run(stop <-chan struct{}, afterReconnect func()) {
	ticker := time.NewTicker(retryCheckInterval)
	defer ticker.Stop()
	var pauseDetector broker.PauseDetector
	for {
		select {
		case now := <-ticker.C:
			if pauseDetector.DetectPause(now, retryCheckInterval) {
				continue
			}
		case <-s.wake:
		case <-stop:
			s.checkAllSenders()
			return
		}
		if s.checkAllSenders() {
			afterReconnect()
		}
	}
}

// checkAllSenders checks every Sender that has queued items. It reports whether NotifyReconnect was called before this
// round.
func (s *Scheduler) checkAllSenders() (reconnected bool) {
	reconnected = s.reconnected.Swap(false)
	now := time.Now()
	s.senders.Range(func(sender, _ any) bool {
		// Unregister the Sender before processing its queue. If it were unregistered afterwards, an item that Send
		// queues in between would never be retried.
		s.senders.Delete(sender)
		if sender.(*Sender).processQueue(now) {
			s.senders.Store(sender, nil)
		}
		return true
	})
	return reconnected
}
