package cluster

import (
	"testing"
	"time"
)

// TestCheckAfterCrash samples the replicas every two seconds, and checks when the node counts as compared or fails.
func TestCheckAfterCrash(t *testing.T) {
	const never = -1
	type node = func(second int) replica
	state := func(index, removedCount int) replica {
		return replica{AppliedIndex: uint64(index), commitIndex: uint64(index), FirstSeq: 1, LastSeq: 9000, MessageCount: uint64(9000 - removedCount)}
	}
	idle := func(index, removedCount int) node { return func(int) replica { return state(index, removedCount) } }
	// busy removes rate messages a second for 20 seconds.
	busy := func(lostCount, rate int) node {
		return func(second int) replica { return state(min(second, 20), lostCount+min(second, 20)*rate) }
	}
	switchAt := func(at int, before, after node) node {
		return func(second int) replica {
			if second < at {
				return before(second)
			}
			return after(second)
		}
	}
	full, short := idle(5, 0), idle(5, 100)
	for name, c := range map[string]struct {
		own, b, c              node // c is nil if that node is down
		clockLag, pausedUntil  int  // of the other nodes
		haveOthersCrashed      bool
		areOthersHeld          bool
		wantCompared, wantLoss int
	}{
		"equal":                             {own: full, b: full, c: full, wantLoss: never},
		"equal, one down":                   {own: full, b: full, wantLoss: never},
		"lost":                              {own: short, b: full, c: full, wantCompared: never, wantLoss: 12},
		"lost, one down":                    {own: short, b: full, wantCompared: never, wantLoss: never},
		"lost while busy":                   {own: busy(100, 5), b: busy(0, 5), c: busy(0, 5), wantCompared: never, wantLoss: 12},
		"lost while very busy":              {own: busy(100, 50), b: busy(0, 50), c: busy(0, 50), wantCompared: 2, wantLoss: 32},
		"one node agrees":                   {own: short, b: short, c: full, wantLoss: never},
		"the others have lost":              {own: full, b: short, c: short, wantLoss: never},
		"the others lag":                    {own: short, b: idle(4, 0), c: idle(4, 0), wantCompared: never, wantLoss: never},
		"differs after equality":            {own: switchAt(2, full, short), b: full, c: full, wantLoss: never},
		"the others have regained messages": {own: short, b: full, c: full, haveOthersCrashed: true, wantCompared: 12, wantLoss: never},
		"lost the first file in a crash of all": {
			own: func(int) replica { r := state(5, 100); r.FirstSeq = 101; return r }, b: full, c: full, haveOthersCrashed: true,
			wantCompared: never, wantLoss: 12,
		},
		"the others may lack messages too": {own: short, b: full, c: full, areOthersHeld: true, wantCompared: never, wantLoss: never},
		"purge during the inspection": {
			own: func(int) replica { r := state(5, 100); r.commitIndex++; return r }, b: full, c: full, wantCompared: never, wantLoss: never,
		},
		"expiry on slow clocks": {
			own: short, b: switchAt(30, full, short), c: switchAt(30, full, short), clockLag: 30, wantCompared: 30, wantLoss: never,
		},
		"expiry after a pause": {
			own: short, b: switchAt(32, full, short), c: switchAt(32, full, short), pausedUntil: 30, wantCompared: 32, wantLoss: never,
		},
	} {
		check, history := crashCheck{"g": {}}, sampleHistory{}
		comparedAt, lossAt := never, never
		for second := 0; second < 60 && lossAt == never; second += 2 {
			now := time.Unix(int64(second), 0)
			for name, other := range map[string]node{"b": c.b, "c": c.c} {
				if other != nil && (second == 0 || second >= c.pausedUntil) {
					history.add(sample{
						Node: name, ReplicaByGroup: map[string]replica{"g": other(second)}, TakenAt: time.Unix(int64(second-c.clockLag), 0), receivedAt: now,
						HasCrashed: c.haveOthersCrashed, HasHeldReplicas: c.areOthersHeld,
					})
				}
			}
			if waitingCount, err := check.update(map[string]replica{"g": c.own(second)}, history, now); err != nil {
				lossAt = second
			} else if waitingCount == 0 && comparedAt == never {
				comparedAt = second
			}
		}
		if comparedAt != c.wantCompared || lossAt != c.wantLoss {
			t.Errorf("%s: compared at second %d and failed at %d, want %d and %d", name, comparedAt, lossAt, c.wantCompared, c.wantLoss)
		}
	}
}
