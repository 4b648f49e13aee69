package cluster

import (
	"strings"
	"testing"
	"time"
)

// TestFindDifferences samples two replicas every two seconds, one second apart, and checks when they are reported.
func TestFindDifferences(t *testing.T) {
	const never = 0
	// busy stores 100 messages a second, and removes them after a varying time.
	busy := func(second uint64) replica {
		count := 500 + second%7*20
		return replica{AppliedIndex: second * 10, LastSeq: 1000 + second*100, MessageCount: count, Bytes: count}
	}
	idle := func(uint64) replica { return replica{AppliedIndex: 5, LastSeq: 959, MessageCount: 959, Bytes: 959} }
	expiring := func(second uint64) replica { return replica{AppliedIndex: 5, LastSeq: 959, MessageCount: 959 - second} }
	change := func(base func(uint64) replica, edit func(r *replica, second uint64)) func(uint64) replica {
		return func(second uint64) replica { r := base(second); edit(&r, second); return r }
	}
	for name, c := range map[string]struct {
		own, other func(second uint64) replica
		wantSecond uint64
	}{
		"idle":        {idle, idle, never},
		"busy":        {busy, busy, never},
		"expiring":    {expiring, expiring, never},
		"far behind":  {busy, func(second uint64) replica { return busy(second + 30) }, never},
		"lost":        {idle, change(idle, func(r *replica, _ uint64) { r.MessageCount-- }), 11},
		"lost end":    {change(idle, func(r *replica, _ uint64) { r.LastSeq--; r.MessageCount-- }), idle, 11},
		"other bytes": {idle, change(idle, func(r *replica, _ uint64) { r.Bytes++ }), 11},
		"lost while busy": {
			change(busy, func(r *replica, _ uint64) { r.LastSeq, r.MessageCount = r.LastSeq+2000, r.MessageCount+2000 }),
			change(busy, func(r *replica, _ uint64) { r.LastSeq += 2000 }), 11,
		},
	} {
		history, got := sampleHistory{}, uint64(never)
		for second := uint64(0); second < 60 && got == never; second++ {
			s := sample{Node: "b", ReplicaByGroup: map[string]replica{"g": c.other(second)}, receivedAt: time.Unix(int64(second), 0)}
			if second%2 == 0 {
				history.add(s)
			} else if s.Node, s.ReplicaByGroup["g"] = "a", c.own(second); len(history.findDifferences(s)) > 0 {
				got = second
			}
		}
		if got != c.wantSecond || len(history["b"]) > 6 {
			t.Errorf("%s: reported at second %d with %d samples, want %d", name, got, len(history["b"]), c.wantSecond)
		}
	}
}

func TestDifferentSettings(t *testing.T) {
	reports := []*report{reportOf("a", "a", "b", "c"), reportOf("b", "a", "b", "c"), reportOf("c", "a", "b", "c")}
	reports[0].Meta.IsLeader = true
	reports[0].DigestBySetting = map[string]string{"x": "2", "y": "2", "same": "1", "new": "1"}
	reports[1].DigestBySetting = map[string]string{"x": "1", "y": "1", "same": "1"}
	reports[2].DigestBySetting = reports[1].DigestBySetting
	s := newStatus(reports, 3)
	if len(s.Problems) > 0 || len(s.Warnings) != 1 || !strings.HasPrefix(s.Warnings[0].Text, "node a differs from node b in x, y;") {
		t.Errorf("got the problems %v and the warnings %v", s.Problems, s.Warnings)
	}
}
