package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRelayReports(t *testing.T) {
	b, c := reportOf("b"), reportOf("c")
	heardByA := map[string]*report{"a": reportOf("a"), "b": b, "c": c}
	if _, relayed := describeLinks("a", heardByA); len(relayed) > 0 {
		t.Errorf("a relays %v between older versions", relayed)
	}
	b.LinkByName = linksTo("a")
	c.LinkByName = linksTo("a")
	_, relayed := describeLinks("a", heardByA)
	heardByB := map[string]*report{"a": reportOf("a"), "b": b}
	saveRelayed("b", heardByB, relayed)
	if r := heardByB["c"]; r == nil || !r.isUp() || heardByB["b"] != b {
		t.Fatalf("b has the reports %v", heardByB)
	}
	if links, relayed := describeLinks("b", heardByB); len(links) != 1 || len(relayed) > 0 {
		t.Errorf("b has the links %v, and relays %v", links, relayed)
	}
	c.missedCount = 2
	if _, relayed := describeLinks("a", heardByA); len(relayed) != 1 || relayed[0].Name != "b" {
		t.Errorf("a relays %v after c has failed", relayed)
	}
}

func TestWrongClocks(t *testing.T) {
	for name, tt := range map[string]struct {
		offsetOfC, delayOfC time.Duration
		isOld               bool
		want                string
	}{
		"close":           {offsetOfC: 2 * time.Second},
		"ahead":           {offsetOfC: 40 * time.Second, want: "the clock of node c is 40s ahead of that of node a"},
		"behind":          {offsetOfC: -3 * time.Second, want: "the clock of node c is 3s behind that of node a"},
		"delayed reports": {delayOfC: 10 * time.Second},
		"older version":   {isOld: true},
	} {
		now := time.Now()
		clocks := map[string]time.Time{"a": now, "b": now, "c": now.Add(tt.offsetOfC)}
		var reports []*report
		for receiver, clock := range clocks {
			heard := map[string]*report{}
			for sender := range clocks {
				heard[sender] = &report{SentAt: clocks[sender], receivedAt: clock}
			}
			heard["c"].receivedAt = clock.Add(tt.delayOfC)
			if tt.isOld {
				heard["c"].SentAt = time.Time{}
			}
			r := reportOf(receiver, "a", "b", "c")
			if !tt.isOld || receiver != "c" {
				r.LinkByName, _ = describeLinks(receiver, heard)
			}
			reports = append(reports, r)
		}
		warnings := newStatus(reports, 3).Warnings
		if len(warnings) != min(len(tt.want), 1) || !strings.Contains(fmt.Sprint(warnings), tt.want) {
			t.Errorf("%s: got %v, want %q", name, warnings, tt.want)
		}
	}
}
