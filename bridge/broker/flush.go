package broker

import (
	"slices"
	"sync"
	"time"
)

const (
	// flushAttemptTimeout limits one round trip to the server. After a timeout the flush is retried.
	flushAttemptTimeout = 2 * time.Second
	// flushRetryDelay is the delay after a failed round trip.
	flushRetryDelay = 50 * time.Millisecond
)

// flusher queues the callers that wait until the server has received all data sent so far. Only one round trip to the
// server runs at a time. A caller that arrives during a round trip waits for the next round trip.
//
// If the connection breaks, callers wait for the reconnect. A completed flush therefore does not prove that earlier
// data arrived. Callers that need that proof use ConfirmPublishAsync.
type flusher struct {
	wake chan struct{}

	mu      sync.Mutex
	waiters []flushWaiter // guarded by mu
	stopped bool          // guarded by mu; no new waiters are accepted
}

type flushWaiter struct {
	deadline time.Time
	done     func(error)
}

// FlushAsync calls done when the server has processed all data sent on the connection before this call. By then,
// CheckDenied reports any permission errors for that data. If the connection is down for too long, done gets
// ErrTimeout. done must not block. In the embedded cluster, FlushAsync also waits briefly for the other nodes.
func (c *Conn) FlushAsync(done func(error)) {
	f := &c.flusher
	f.mu.Lock()
	stopped := f.stopped
	if !stopped {
		f.waiters = append(f.waiters, flushWaiter{time.Now().Add(c.responseTimeout), done})
	}
	f.mu.Unlock()
	if stopped {
		done(ErrStopped)
		return
	}
	c.wakeFlusher()
}

// ConfirmPublishAsync is like FlushAsync, but is meant for data that must not be lost. generation is the value of
// Conn.ReconnectGeneration when the data was sent. If the connection has broken since then, the data may have been
// lost, and done gets ErrUnavailable.
func (c *Conn) ConfirmPublishAsync(generation uint64, done func(error)) {
	c.FlushAsync(func(err error) {
		if err == nil && c.ReconnectGeneration() != generation {
			err = ErrUnavailable
		}
		done(err)
	})
}

// FlushTimeout is the blocking form of FlushAsync. It returns ErrTimeout after timeout.
func (c *Conn) FlushTimeout(timeout time.Duration) error {
	result := make(chan error, 1)
	c.FlushAsync(func(err error) { result <- err })
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case err := <-result:
		return err
	case <-timer.C:
		return ErrTimeout
	}
}

func (c *Conn) wakeFlusher() {
	select {
	case c.flusher.wake <- struct{}{}:
	default:
	}
}

func (c *Conn) runFlushes() {
	for {
		select {
		case <-c.flusher.wake:
			c.flushOnce()
		case <-c.closed:
			c.flusher.mu.Lock()
			c.flusher.stopped = true
			c.flusher.mu.Unlock()
			c.flushOnce()
			return
		}
	}
}

// flushOnce makes one round trip to the server. If the round trip succeeds, flushOnce completes the flushes that were
// requested before it began. If it fails, flushOnce schedules a retry and fails the overdue flushes with ErrTimeout. No
// flush times out if the process was paused during the round trip, for example by SIGSTOP.
func (c *Conn) flushOnce() {
	f := &c.flusher
	f.mu.Lock()
	n := len(f.waiters)
	f.mu.Unlock()
	if n == 0 {
		return
	}
	pauseDetector, err := PauseDetector{time.Now()}, ErrTimeout
	if c.barrier != nil {
		c.barrier.wait()
	}
	if !c.IsReconnecting() {
		err = c.Conn.FlushTimeout(flushAttemptTimeout)
	}
	shouldRetry := err != nil && !c.IsClosed()
	if shouldRetry && c.isAborted() {
		shouldRetry, err = false, ErrStopped
	}
	now := time.Now()
	wasProcessPaused := pauseDetector.DetectPause(now, flushAttemptTimeout)
	f.mu.Lock()
	if shouldRetry {
		n, err = 0, ErrTimeout
		// The waiters are ordered by deadline, so the expired waiters are at the front.
		for !wasProcessPaused && n < len(f.waiters) && now.After(f.waiters[n].deadline) {
			n++
		}
	}
	completedWaiters := slices.Clone(f.waiters[:n])
	f.waiters = slices.Delete(f.waiters, 0, n)
	f.mu.Unlock()
	c.waitUntilDenialsRecorded()
	for _, waiter := range completedWaiters {
		waiter.done(err)
	}
	if shouldRetry {
		select {
		case <-time.After(flushRetryDelay):
		case <-c.aborted:
		}
		c.wakeFlusher()
	}
}
