package loglimit_test

import (
	"net/netip"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/internal/loglimit"
)

// told is what a Repeats has told.
type told struct {
	mu  sync.Mutex
	all []loglimit.Summary
}

func (l *told) tell(r loglimit.Summary) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, r)
}

func (l *told) take() []loglimit.Summary {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.all
	l.all = nil
	return all
}

func want(t *testing.T, l *told, when string, want ...loglimit.Summary) {
	t.Helper()
	if got := l.take(); !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", when, got, want)
	}
}

// TestFR107OneLineAMinute holds FR-107: a browser that comes every 6 s with an expired token is one line, and one more each
// minute with how often it came, until it stops.
func TestFR107OneLineAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l told
		r := loglimit.New(1, l.tell)
		from := netip.MustParseAddr("192.0.2.1")
		if !r.Allow(from, "expired") {
			t.Error("the first one is not told")
		}
		for range 3 * 10 { // 3 minutes.
			time.Sleep(6*time.Second - time.Millisecond)
			if r.Allow(from, "expired") {
				t.Error("one more is told at once")
			}
		}
		synctest.Wait()
		want(t, &l, "3 minutes of it", loglimit.Summary{From: from, Event: "expired", Count: 10},
			loglimit.Summary{From: from, Event: "expired", Count: 10})
		time.Sleep(time.Minute)
		synctest.Wait()
		want(t, &l, "its end", loglimit.Summary{From: from, Event: "expired", Count: 10})
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		want(t, &l, "silence")
		if !r.Allow(from, "expired") {
			t.Error("one of another day is not told")
		}
		r.Stop()
		want(t, &l, "stop")
	})
}

// TestRepeatsAreOfOneSourceAndEvent: another address, and another reason, are told by themselves.
func TestRepeatsAreOfOneSourceAndCode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l told
		r := loglimit.New(1, l.tell)
		for _, tt := range []struct {
			from, code string
			now        bool
		}{
			{"192.0.2.1", "expired", true},
			{"192.0.2.1", "passcode", true},
			{"192.0.2.2", "expired", true},
			{"::ffff:192.0.2.2", "expired", false},
			{"2001:db8::1", "expired", true},
			{"2001:db8::2", "expired", false}, // One host has a whole /64.
			{"2001:db8:0:1::1", "expired", true},
		} {
			if now := r.Allow(netip.MustParseAddr(tt.from), tt.code); now != tt.now {
				t.Errorf("%s, %s: got %v", tt.from, tt.code, now)
			}
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := l.take(); len(got) != 2 {
			t.Errorf("got %v, want what 2 sources left out", got)
		}
		r.Stop()
	})
}

// TestRepeatsAreBounded: an attack from everywhere costs no more memory than from 10,000 sources, and is counted all the same.
func TestRepeatsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const attackers = 50_000
		var l told
		r := loglimit.New(1, l.tell)
		lines := 0
		from := netip.MustParseAddr("10.0.0.0")
		for range attackers {
			from = from.Next()
			if r.Allow(from, "passcode") {
				lines++
			}
		}
		if lines != 10_001 {
			t.Errorf("got %d lines at once", lines)
		}
		r.Stop()
		want(t, &l, "the others", loglimit.Summary{Event: "passcode", Count: attackers - lines})
		if !r.Allow(from, "passcode") {
			t.Error("after Stop nobody is told")
		}
	})
}

// TestRepeatsAfter: what is ordinary is told one by one, and again when a flood is over.
func TestRepeatsAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const free = 3
		var l told
		r := loglimit.New(free, l.tell)
		from := netip.MustParseAddr("192.0.2.1")
		come := func(when string, count, lines int) {
			t.Helper()
			for n := range count {
				if busy := r.IsLimited(from, "x"); busy != (n >= lines) {
					t.Errorf("%s, event %d: busy is %v", when, n, busy)
				}
				if now := r.Allow(from, "x"); now != (n < lines) {
					t.Errorf("%s, event %d: told is %v", when, n, now)
				}
			}
			time.Sleep(time.Minute)
			synctest.Wait()
		}
		come("ordinary", free, free)
		want(t, &l, "ordinary")
		come("a flood", 100, free)
		want(t, &l, "a flood", loglimit.Summary{From: from, Event: "x", Count: 100 - free})
		come("the flood goes on", 100, 0)
		want(t, &l, "the flood goes on", loglimit.Summary{From: from, Event: "x", Count: 100})
		come("it ends", free-1, 0)
		want(t, &l, "it ends", loglimit.Summary{From: from, Event: "x", Count: free - 1})
		come("ordinary again", free, free)
		want(t, &l, "ordinary again")
		r.Stop()
	})
}
