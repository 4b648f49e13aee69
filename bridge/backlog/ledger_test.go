package backlog

import (
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestLedgerIsBounded(t *testing.T) {
	f := &filterSizes{}
	for seq := range uint64(200_000) {
		if f.add(seq+1, 100+int64(seq%7)*1000, 1<<20); len(f.segments) > maxSegmentsPerFilter+segmentsPerFilter/8 {
			t.Fatalf("got %d segments after %d messages", len(f.segments), seq+1)
		}
	}
	var all segment
	for _, s := range f.segments {
		all.extend(s)
	}
	if all.count != 200_000 || all.bytes != f.bytes {
		t.Errorf("got %+v, want 200000 messages with %d bytes", all, f.bytes)
	}
}

// TestPlanSelectsLargestBacklog stores 400 messages on the subject a, and then 700 on the subject e.
func TestPlanSelectsLargestBacklog(t *testing.T) {
	alice := subscription{name: "a", owner: "alice", filters: []string{"a"}, undeliveredCount: 400}
	eve := subscription{name: "e", owner: "eve", filters: []string{"e"}, undeliveredCount: 700}
	var eveWithSlices []subscription // Each subscription has acked all but its own ten messages.
	for i := range uint64(70) {
		eveWithSlices = append(eveWithSlices, subscription{
			name: strconv.FormatUint(i, 10), owner: "eve", filters: []string{"e"}, floor: 400 + 10*i, deliveredSeq: 1100, unackedCount: 10,
		})
	}
	for name, tt := range map[string]struct {
		subs               []subscription
		target             int64
		wantLosers         []string
		wantNeedsNewLedger bool
	}{
		"one loser":                       {[]subscription{alice, eve}, 900, []string{"eve"}, false},
		"both lose once they are level":   {[]subscription{alice, eve}, 600, []string{"alice", "eve"}, false},
		"a message counts once per owner": {[]subscription{alice, alice, alice, eve}, 900, []string{"eve"}, false},
		"unacked messages add up":         {append(eveWithSlices, alice), 900, []string{"eve"}, false},
		"messages without a subscription": {[]subscription{alice}, 900, nil, true},
	} {
		m := measurement{sizeLimits: sizeLimits{target: tt.target * 100, limit: 1000 * 100}, bytes: 1100 * 100}
		l := &ledger{updatedFor: m}
		l.track(tt.subs, 1)
		for seq := uint64(1); seq <= 1100; seq++ {
			l.add(map[bool]string{true: "a", false: "e"}[seq <= 400], seq, 100)
		}
		p := newPlan(l, tt.subs, m)
		if got := slices.Sorted(maps.Keys(p.backlogBytesByOwner)); !slices.Equal(got, tt.wantLosers) || p.needsNewLedger != tt.wantNeedsNewLedger {
			t.Errorf("%s: got %q, %t, want %q, %t", name, got, p.needsNewLedger, tt.wantLosers, tt.wantNeedsNewLedger)
		}
	}
}

func TestThrottleDelaysOnlyFastSenders(t *testing.T) {
	th, now := &throttle{seed: maphash.MakeSeed()}, time.Now()
	limits := sizeLimits{throttle: 100, capacity: 300}
	th.adjust(measurement{sizeLimits: limits, bytes: 200}) // Half of the room is left, so the rate is halved.
	if !th.tryAcquire("eve", 2*maxThrottledBytesPerSecond, now) || th.tryAcquire("eve", 1, now.Add(2*time.Second)) {
		t.Error("want the first message to pass, and the next to wait until the first is paid for")
	}
	// Two names can share a slot, but hardly three.
	if !th.tryAcquire("alice", 100, now) && !th.tryAcquire("bob", 100, now) {
		t.Error("other senders must not wait")
	}
	if !th.tryAcquire("eve", 2*maxThrottledBytesPerSecond, now.Add(3*time.Second)) {
		t.Error("the sender must continue after the delay")
	}
	if th.adjust(measurement{sizeLimits: limits, bytes: 100}); !th.tryAcquire("eve", 1, now) {
		t.Error("an inactive throttle must not delay a sender")
	}
}
