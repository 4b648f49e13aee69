package logging

import (
	"net/netip"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/ipgroup"
)

const (
	// summaryInterval is how often the suppressed events of one source are summarized.
	summaryInterval = time.Minute
	// maxCounters bounds the memory of a Limiter. When it has this many counters, all further source addresses share
	// one counter per event name.
	maxCounters = 10_000
)

// Limiter decides which events are logged. For each pair of source address and event name it allows the first few
// events, and then reports once a minute how many more it suppressed. It is safe for concurrent use.
type Limiter struct {
	burst     int
	onSummary func(Summary)

	mu       sync.Mutex
	stopped  bool                         // guarded by mu
	counters map[counterKey]*eventCounter // guarded by mu
}

// Summary describes the events of one source that were suppressed since the previous summary.
type Summary struct {
	// SourceAddr is the source address, or its /64 network for IPv6. It is the zero Addr if the events had no address,
	// or if the Limiter had too many sources to count each one separately.
	SourceAddr netip.Addr
	// Event is the name that was passed to Allow, such as a log message or the code of a failed login.
	Event string
	// SuppressedCount is the number of suppressed events.
	SuppressedCount int
}

// RemoteLogValue returns the source in the form used for the "remote" log attribute.
func (s Summary) RemoteLogValue() string {
	if !s.SourceAddr.IsValid() {
		return "others"
	}
	return s.SourceAddr.String()
}

type counterKey struct {
	source netip.Addr
	event  string
}

// eventCounter holds the event counts of one counterKey for the current interval.
type eventCounter struct {
	totalEvents            int // events in this interval, allowed or suppressed
	remainingAllowedEvents int // how many more events may be logged in this interval
	suppressedCount        int // events that the next summary reports
	timer                  *time.Timer
}

// NewLimiter returns a Limiter that allows burst events for each source and event name, and suppresses further ones.
// The suppression ends after a quiet minute. A minute is quiet if it had no suppressed events, or fewer than burst
// events.
//
// The Limiter calls onSummary from a timer goroutine, never concurrently for the same source and event name.
func NewLimiter(burst int, onSummary func(Summary)) *Limiter {
	return &Limiter{burst: burst, onSummary: onSummary, counters: make(map[counterKey]*eventCounter)}
}

// Allow records an event and reports whether the caller should log it. If not, the event is included in a summary
// within a minute.
func (l *Limiter) Allow(source netip.Addr, event string) bool {
	key := counterKey{ipgroup.Of(source), event}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return true // A stopped Limiter reports no summaries, so it must not suppress events.
	}
	if _, ok := l.counters[key]; !ok && len(l.counters) >= maxCounters {
		key.source = netip.Addr{}
	}
	c := l.counters[key]
	if c == nil {
		c = &eventCounter{remainingAllowedEvents: l.burst, timer: time.AfterFunc(summaryInterval, func() { l.finishInterval(key) })}
		l.counters[key] = c
	}
	c.totalEvents++
	if c.remainingAllowedEvents > 0 {
		c.remainingAllowedEvents--
		return true
	}
	c.suppressedCount++
	return false
}

// IsLimited reports whether Allow would suppress this event from this source. It does not record an event.
func (l *Limiter) IsLimited(source netip.Addr, event string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.counters[counterKey{ipgroup.Of(source), event}]
	return c != nil && c.remainingAllowedEvents == 0
}

// finishInterval reports the suppressed events of key. It then starts another interval if the flood continues, and
// removes the counter otherwise.
func (l *Limiter) finishInterval(key counterKey) {
	l.mu.Lock()
	c, suppressedCount, isFloodOver := l.counters[key], 0, true
	if c != nil {
		suppressedCount, isFloodOver = c.suppressedCount, c.suppressedCount == 0 || c.totalEvents < l.burst
		c.totalEvents, c.remainingAllowedEvents, c.suppressedCount = 0, 0, 0
	}
	if isFloodOver {
		delete(l.counters, key)
	}
	l.mu.Unlock()
	if suppressedCount > 0 {
		l.onSummary(Summary{SourceAddr: key.source, Event: key.event, SuppressedCount: suppressedCount})
	}
	l.mu.Lock()
	if !isFloodOver && !l.stopped {
		c.timer.Reset(summaryInterval)
	}
	l.mu.Unlock()
}

// Stop reports all pending summaries and stops the timers. After Stop, Allow always returns true.
func (l *Limiter) Stop() {
	l.mu.Lock()
	l.stopped = true
	counters := l.counters
	l.counters = nil
	l.mu.Unlock()
	for key, c := range counters {
		c.timer.Stop()
		if c.suppressedCount > 0 {
			l.onSummary(Summary{SourceAddr: key.source, Event: key.event, SuppressedCount: c.suppressedCount})
		}
	}
}
