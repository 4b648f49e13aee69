package logging_test

import (
	"net/netip"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/logging"
)

// summaryRecorder collects the summaries of a Limiter.
type summaryRecorder struct {
	mu        sync.Mutex
	summaries []logging.Summary
}

func (r *summaryRecorder) record(s logging.Summary) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.summaries = append(r.summaries, s)
}

func (r *summaryRecorder) drain() []logging.Summary {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.summaries
	r.summaries = nil
	return all
}

func expectSummaries(t *testing.T, recorder *summaryRecorder, stepName string, want ...logging.Summary) {
	t.Helper()
	if got := recorder.drain(); !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", stepName, got, want)
	}
}

// TestOneSummaryPerMinute simulates a client that fails every 6 s. It checks that only the first failure is logged,
// followed by one summary a minute until the failures stop.
func TestOneSummaryPerMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recorder summaryRecorder
		limiter := logging.NewLimiter(1, recorder.record)
		sourceAddr := netip.MustParseAddr("192.0.2.1")
		if !limiter.Allow(sourceAddr, "expired") {
			t.Error("the first event was suppressed")
		}
		for range 3 * 10 { // Ten events a minute, for three minutes.
			time.Sleep(6*time.Second - time.Millisecond)
			if limiter.Allow(sourceAddr, "expired") {
				t.Error("a repeated event was allowed")
			}
		}
		synctest.Wait()
		expectSummaries(t, &recorder, "after 3 minutes", logging.Summary{SourceAddr: sourceAddr, Event: "expired", SuppressedCount: 10},
			logging.Summary{SourceAddr: sourceAddr, Event: "expired", SuppressedCount: 10})
		time.Sleep(time.Minute)
		synctest.Wait()
		expectSummaries(t, &recorder, "after the last event", logging.Summary{SourceAddr: sourceAddr, Event: "expired", SuppressedCount: 10})
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		expectSummaries(t, &recorder, "silence")
		if !limiter.Allow(sourceAddr, "expired") {
			t.Error("an event after a quiet period was suppressed")
		}
		limiter.Stop()
		expectSummaries(t, &recorder, "stop")
	})
}

// TestLimitIsPerSourceAndEvent checks that each address and each event name has its own allowance.
func TestLimitIsPerSourceAndEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recorder summaryRecorder
		limiter := logging.NewLimiter(1, recorder.record)
		for _, tt := range []struct {
			from, event string
			wantAllowed bool
		}{
			{"192.0.2.1", "expired", true},
			{"192.0.2.1", "passcode", true},
			{"192.0.2.2", "expired", true},
			{"::ffff:192.0.2.2", "expired", false},
			{"2001:db8::1", "expired", true},
			{"2001:db8::2", "expired", false}, // Same /64 as the previous address.
			{"2001:db8:0:1::1", "expired", true},
		} {
			if allowed := limiter.Allow(netip.MustParseAddr(tt.from), tt.event); allowed != tt.wantAllowed {
				t.Errorf("%s, %s: got %v", tt.from, tt.event, allowed)
			}
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := recorder.drain(); len(got) != 2 {
			t.Errorf("got %v, want summaries for 2 sources", got)
		}
		limiter.Stop()
	})
}

// TestCountersAreBounded checks that a Limiter tracks at most 10,000 source addresses separately. The events of all
// further addresses must be counted in one shared counter.
func TestCountersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sourceCount = 50_000
		var recorder summaryRecorder
		limiter := logging.NewLimiter(1, recorder.record)
		allowedCount := 0
		from := netip.MustParseAddr("10.0.0.0")
		for range sourceCount {
			from = from.Next()
			if limiter.Allow(from, "passcode") {
				allowedCount++
			}
		}
		if allowedCount != 10_001 {
			t.Errorf("%d events were allowed", allowedCount)
		}
		limiter.Stop()
		expectSummaries(t, &recorder, "the others", logging.Summary{Event: "passcode", SuppressedCount: sourceCount - allowedCount})
		if !limiter.Allow(from, "passcode") {
			t.Error("an event after Stop was suppressed")
		}
	})
}

// TestBurstIsRestoredAfterFlood checks that a source may log its initial burst of events again after a flood has ended.
func TestBurstIsRestoredAfterFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const burst = 3
		var recorder summaryRecorder
		limiter := logging.NewLimiter(burst, recorder.record)
		from := netip.MustParseAddr("192.0.2.1")
		runMinute := func(stepName string, eventCount, wantAllowed int) {
			t.Helper()
			for n := range eventCount {
				if limited := limiter.IsLimited(from, "x"); limited != (n >= wantAllowed) {
					t.Errorf("%s, event %d: IsLimited returned %v", stepName, n, limited)
				}
				if allowed := limiter.Allow(from, "x"); allowed != (n < wantAllowed) {
					t.Errorf("%s, event %d: Allow returned %v", stepName, n, allowed)
				}
			}
			time.Sleep(time.Minute)
			synctest.Wait()
		}
		runMinute("ordinary", burst, burst)
		expectSummaries(t, &recorder, "ordinary")
		runMinute("a flood", 100, burst)
		expectSummaries(t, &recorder, "a flood", logging.Summary{SourceAddr: from, Event: "x", SuppressedCount: 100 - burst})
		runMinute("the flood goes on", 100, 0)
		expectSummaries(t, &recorder, "the flood goes on", logging.Summary{SourceAddr: from, Event: "x", SuppressedCount: 100})
		runMinute("it ends", burst-1, 0)
		expectSummaries(t, &recorder, "it ends", logging.Summary{SourceAddr: from, Event: "x", SuppressedCount: burst - 1})
		runMinute("ordinary again", burst, burst)
		expectSummaries(t, &recorder, "ordinary again")
		limiter.Stop()
	})
}
