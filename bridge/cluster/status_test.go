package cluster

import (
	"fmt"
	"strings"
	"testing"
)

// reportOf returns the report of a healthy node that knows the given members. Peer IDs are the names in upper case.
func reportOf(name string, members ...string) *report {
	r := &report{Name: name, Store: Store{StreamCount: 1, IsCurrent: true}}
	r.Meta = metaGroup{PeerID: strings.ToUpper(name), CommitIndex: 1, NameByPeerID: map[string]string{}}
	for _, member := range members {
		r.Meta.NameByPeerID[strings.ToUpper(member)] = member
	}
	return r
}

func linksTo(names ...string) map[string]link {
	linkByName := map[string]link{}
	for _, name := range names {
		linkByName[name] = link{}
	}
	return linkByName
}

// loseLeader makes nodes report that a stream has no leader. Each letter of peerIDs is one of its replicas.
func loseLeader(stream, peerIDs string, reports ...*report) {
	for _, r := range reports {
		r.Store.Leaderless = map[string]leaderlessStream{stream: {Description: "queue " + stream, PeerIDs: strings.Split(peerIDs, "")}}
		r.Store.NotCurrentLeaderless = []string{stream}
		r.Store.NotCurrentCount = 1
		r.Store.IsCurrent = false
	}
}

func TestStatus(t *testing.T) {
	const down = maxMissedReports + 1
	for _, tt := range []struct {
		name   string
		change func(a, b, c *report)
		want   string
	}{
		{"healthy", func(_, _, _ *report) {}, "ok 3/3 a:up* b:up c:up []"},
		{"late report", func(_, _, c *report) { c.missedCount = maxMissedReports }, "ok 3/3 a:up* b:up c:up []"},
		{"killed", func(_, _, c *report) { c.missedCount = down }, "ok 2/3 a:up* b:up c:down [{missing_node c}]"},
		{"leader stopped", func(a, _, _ *report) { a.IsStopped = true }, "electing 2/3 a:down b:up c:up [{no_quorum cluster} {missing_node a}]"},
		{
			"leader cut off", func(a, b, c *report) { a.Store.IsCurrent, b.missedCount, c.missedCount = false, down, down },
			"lost 1/3 a:up b:down c:down [{no_quorum cluster} {missing_node b} {missing_node c}]",
		},
		{"behind", func(_, b, _ *report) { b.Store.IsCurrent = false }, "ok 3/3 a:up* b:catching_up c:up [{lagging_replicas b}]"},
		{"replica missing", func(_, b, _ *report) { b.Store.IncompleteCount = 1 }, "ok 3/3 a:up* b:up c:up [{lagging_replicas streams}]"},
		{"replica on a removed node", func(_, b, _ *report) { b.Store.ReplicaPeerIDs = []string{"A", "D"} }, "ok 3/3 a:up* b:up c:up [{lagging_replicas streams}]"},
		{
			"report from before the replicas arrived", func(a, _, c *report) { a.Store.ReplicaPeerIDs, c.Store.StreamCount = []string{"B", "C"}, 0 },
			"ok 3/3 a:up* b:up c:catching_up [{lagging_replicas c}]",
		},
		{"node without replicas", func(a, _, c *report) { a.Store.ReplicaPeerIDs, c.Store.StreamCount = []string{"B"}, 0 }, "ok 3/3 a:up* b:up c:up []"},
		{
			"different replicas", func(a, b, _ *report) {
				a.Store.DifferentReplicas = map[string]string{"queue q": "2 on a, 2 on b, 1 on c"}
				b.Store.DifferentReplicas = a.Store.DifferentReplicas
			},
			"ok 3/3 a:up* b:up c:up [{different_replicas queue q}]",
		},
		{"slow disk", func(_, b, _ *report) { b.Disk = &diskReport{IsSlow: true} }, "ok 3/3 a:up* b:up c:up [{slow_disk b}]"},
		{
			"missing link", func(a, b, c *report) {
				a.LinkByName, b.LinkByName, c.LinkByName = linksTo("b", "c"), linksTo("a"), linksTo("a")
			},
			"ok 3/3 a:up* b:up c:up [{missing_link b c}]",
		},
		{"just killed", func(_, b, c *report) { b.LinkByName, c.LinkByName = linksTo("a"), linksTo("a", "b") }, "ok 3/3 a:up* b:up c:up []"},
		{"older version", func(a, b, _ *report) { a.LinkByName, b.LinkByName = linksTo("b", "c"), linksTo("a") }, "ok 3/3 a:up* b:up c:up []"},
		{
			"stream without a leader", func(a, b, c *report) { loseLeader("q", "ABC", a, b, c) },
			"ok 3/3 a:up* b:up c:up [{stopped_streams streams}]",
		},
		{"only one replica hears no leader", func(_, b, _ *report) { loseLeader("q", "ABC", b) }, "ok 3/3 a:up* b:catching_up c:up [{lagging_replicas b}]"},
		{
			"stream without a leader, and another one behind", func(a, b, c *report) {
				loseLeader("q", "ABC", a, b, c)
				c.Store.NotCurrentCount++
			},
			"ok 3/3 a:up* b:up c:catching_up [{stopped_streams streams} {lagging_replicas c}]",
		},
		{
			"discarded node", func(a, b, c *report) {
				a.Meta.NameByPeerID["D"] = "d"
				c.missedCount = down
			},
			"lost 2/4 a:up b:up c:down d:down [{no_quorum cluster} {no_quorum discarded nodes} {missing_node c} {missing_node d}]",
		},
		{
			"two of four nodes with replicas are down", func(a, _, c *report) {
				a.Meta.NameByPeerID["D"] = "d"
				c.missedCount = down
				loseLeader("q", "ACD", a)
			},
			"lost 2/4 a:up b:up c:down d:down [{no_quorum cluster} {missing_node c} {missing_node d}]",
		},
		{"drained", func(_, b, _ *report) { b.Process.IsDraining = true }, "ok 3/3 a:up* b:draining c:up []"},
		{
			"removed and running", func(a, _, _ *report) { delete(a.Meta.NameByPeerID, "C") },
			"ok 2/2 a:up* b:up c:not_member [{missing_node c}]",
		},
		{
			"name forgotten", func(a, _, _ *report) { a.Meta.NameByPeerID["D"] = "" },
			"ok 3/4 a:up* b:up c:up unknown-D:down [{missing_node unknown-D}]",
		},
		{
			"first node of a new cluster", func(a, b, c *report) {
				*a = *reportOf("a", "a")
				a.Meta.CommitIndex, b.missedCount, c.missedCount = 0, down, down
			},
			"lost 1/3 a:up [{no_quorum cluster}]",
		},
	} {
		reports := []*report{reportOf("a", "a", "b", "c"), reportOf("b", "a", "b", "c"), reportOf("c", "a", "b", "c")}
		reports[0].Meta.IsLeader = true
		tt.change(reports[0], reports[1], reports[2])
		s := newStatus(reports, 3)
		got := fmt.Sprintf("%s %d/%d", s.Quorum, s.UpCount, s.Size)
		for _, n := range s.Nodes {
			got += " " + n.Name + ":" + string(n.State)
			if n.IsLeader {
				got += "*"
			}
		}
		var ids []problemID
		for _, p := range s.Problems {
			ids = append(ids, p.id)
		}
		if got += fmt.Sprint(" ", ids); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestAssessLoad(t *testing.T) {
	names := strings.Split("abcde", "")
	for name, tt := range map[string]struct {
		leaderCounts []int
		change       func(reports []*report)
		wantSpare    int
		wantUneven   bool
	}{
		"five replicas":   {[]int{5, 4, 3, 4, 4}, func([]*report) {}, 2, false},
		"three replicas":  {[]int{5, 4, 3, 4, 4}, func(r []*report) { r[3].Store.SpareCount = 1 }, 1, false},
		"node down":       {[]int{9, 4, 3, 4, 0}, func(r []*report) { r[4].IsStopped = true }, 1, false},
		"rolling restart": {[]int{11, 12, 7, 6, 0}, func(r []*report) { r[4].Store.SpareCount = 0 }, 2, true},
		"new node":        {[]int{1, 1, 1, 1, 0}, func(r []*report) { r[0].Store.StreamCount = 4 }, 2, true},
		"chance":          {[]int{410, 380, 400, 420, 390}, func([]*report) {}, 2, false},
	} {
		var reports []*report
		for i, node := range names {
			reports = append(reports, reportOf(node, names...))
			reports[i].Meta.IsLeader, reports[i].Store.LeadingCount, reports[i].Store.SpareCount = i == 0, tt.leaderCounts[i], 2
		}
		tt.change(reports)
		if s := newStatus(reports, len(names)); s.SpareCount != tt.wantSpare || s.IsUneven != tt.wantUneven {
			t.Errorf("%s: got %d and %t, want %d and %t", name, s.SpareCount, s.IsUneven, tt.wantSpare, tt.wantUneven)
		}
	}
}
