package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// nodesWithRoom returns the status of nodes whose names are single letters. Each can store that many GiB of streams.
func nodesWithRoom(names string, gibibytes int64) (s Status) {
	for name := range strings.SplitSeq(names, "") {
		store := &Store{IsCurrent: true, FreeBytes: gibibytes<<30 + minFreeBytes, TotalBytes: 1 << 40}
		s.Nodes = append(s.Nodes, Node{Name: name, State: Up, Store: store})
	}
	return s
}

// streamsOn returns a stream of 1 GiB for each list of nodes. The first node is the leader.
func streamsOn(nodeLists ...string) (list broker.StreamList) {
	for i, nodes := range nodeLists {
		info := &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: nodes[:1]}}
		info.Config.Name, info.State.Bytes = fmt.Sprint("S", i), 1<<30
		for name := range strings.SplitSeq(nodes[1:], "") {
			info.Cluster.Replicas = append(info.Cluster.Replicas, &jetstream.PeerInfo{Name: name})
		}
		list.Streams = append(list.Streams, info)
	}
	return list
}

// TestPlanEvensOut takes steps on random layouts until no move is left. Each step starts from the result of the last.
func TestPlanEvensOut(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		names, leaving := "abcdefg"[:4+random.IntN(4)], []string{"", "a"}[seed%2]
		nodeLists, oldSize := make([]string, random.IntN(60)), 3+random.IntN(len(names)-2)
		for i := range nodeLists {
			for _, node := range random.Perm(oldSize)[:3] {
				nodeLists[i] += names[node : node+1]
			}
		}
		for step := 0; takeStep(t, newLayout(nodesWithRoom(names, 1000), streamsOn(nodeLists...), leaving), nodeLists); step++ {
			if step > 100 {
				t.Fatalf("seed %d: the moves do not end: %v", seed, nodeLists)
			}
		}
		var replicas, leaders []int
		for _, n := range newLayout(nodesWithRoom(names, 1000), streamsOn(nodeLists...), leaving).loads {
			if !n.isLeaving {
				replicas, leaders = append(replicas, n.replicaCount), append(leaders, n.leaderCount)
			} else if n.replicaCount > 0 {
				t.Errorf("seed %d: the leaving node has replicas: %v", seed, nodeLists)
			}
		}
		if slices.Max(replicas)-slices.Min(replicas) > 1 || slices.Max(leaders)-slices.Min(leaders) > 2 {
			t.Errorf("seed %d: got %v replicas and %v leaders", seed, replicas, leaders)
		}
	}
}

// takeStep applies the first moves that l plans to nodeLists, and reports whether there were any.
func takeStep(t *testing.T, l *layout, nodeLists []string) bool {
	moves, err := l.planReplicaMoves(true)
	if err != nil {
		t.Fatal(err)
	}
	if len(moves) == 0 {
		moves = l.planLeaderMoves()
	}
	for _, mv := range moves[:min(len(moves), maxReplicaMoves)] {
		nodes := &nodeLists[slices.IndexFunc(l.streams, func(s *placement) bool { return s.name == mv.stream })]
		if isLeaderMove := mv.from == ""; strings.Contains(*nodes, mv.to) != isLeaderMove || !strings.Contains(*nodes, mv.from) {
			t.Fatalf("got the move %v for a stream on %s", mv, *nodes)
		} else if isLeaderMove {
			*nodes = mv.to + strings.Replace(*nodes, mv.to, "", 1)
		} else {
			*nodes = strings.Replace(*nodes, mv.from, mv.to, 1)
		}
	}
	return len(moves) > 0
}

func TestPlanRefusals(t *testing.T) {
	eight := slices.Repeat([]string{"abc"}, 8)
	for name, tt := range map[string]struct {
		roomOfD      int64
		leaving      string
		nodeLists    []string
		wantMoves    int
		wantInReason string
	}{
		"room for some":          {2, "", eight, 2, ""},
		"no room":                {0, "", eight, 0, "node d has no room for stream S0, which has 1024 MiB"},
		"room is used up":        {1, "", append([]string{"abd"}, eight...), 0, "node d has no room"},
		"too little for removal": {7, "a", eight, 0, "node d has no room"},
		"enough for removal":     {8, "a", eight, 8, ""},
		"too many replicas":      {8, "a", []string{"abcd"}, 0, "stream S0 has 4 replicas"},
	} {
		status := nodesWithRoom("abc", 1000)
		status.Nodes = append(status.Nodes, nodesWithRoom("d", tt.roomOfD).Nodes...)
		moves, err := newLayout(status, streamsOn(tt.nodeLists...), tt.leaving).planReplicaMoves(tt.leaving == "")
		if len(moves) != tt.wantMoves || errors.Is(err, ErrUnsafe) != (tt.wantInReason != "") || !strings.Contains(fmt.Sprint(err), tt.wantInReason) {
			t.Errorf("%s: got %d moves and the error %v, want %d and %q", name, len(moves), err, tt.wantMoves, tt.wantInReason)
		}
	}
}

func TestSlowDiskGetsNoLeaders(t *testing.T) {
	status := nodesWithRoom("abc", 1000)
	status.Nodes[2].hasSlowDisk = true
	moves := newLayout(status, streamsOn(slices.Repeat([]string{"abc"}, 8)...), "").planLeaderMoves()
	if len(moves) != 4 || slices.ContainsFunc(moves, func(mv move) bool { return mv.to != "b" }) {
		t.Errorf("got the moves %v", moves)
	}
}
