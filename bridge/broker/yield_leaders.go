package broker

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// A Raft leader syncs each entry before it sends it, so its slow disk delays every message. A slow follower delays
// nothing while the others form a majority. A node with a slow disk therefore hands its groups over, and makes its
// members observers, which store entries and vote, but neither campaign nor accept a leader transfer. Stepping down
// alone would not do: a follower whose write outlasts the election timeout deposes a healthy leader.
//
// A new group is left alone until it has a leader. JetStream tells one member to campaign at once, and without that
// member the others would wait for an election timeout.

const (
	// YieldInterval is how often YieldLeaders must be called.
	YieldInterval = 200 * time.Millisecond
	// maxLeaderlessCalls is the number of calls without a leader after which an observer campaigns after all. Calls are
	// counted instead of timed, because a stall also keeps the node from hearing the leader.
	maxLeaderlessCalls = 10
	// lastResortDuration is how long that member may then lead, before it tries to hand the group over again.
	lastResortDuration = 30 * time.Second
	// maxParallelHandovers limits the concurrent handovers, each of which waits for the slow disk.
	maxParallelHandovers = 64
)

// YieldLeaders hands this node's Raft groups to the nodes with the given IDs, and keeps it from leading them again. The
// node still leads a group in which those nodes lack a majority, or which finds no other leader. A call without IDs
// lets the node lead like any other. YieldLeaders waits for the disk, and is not safe for concurrent use.
func (b *Broker) YieldLeaders(successorIDs []string) {
	y := &b.cluster.yielding
	if len(successorIDs) == 0 && len(*y) == 0 {
		return
	}
	// The crash check and the lame duck mode make observers for their own reasons, and must keep them.
	if !b.HasHeldReplicas() && !b.cluster.isHandingOver.Load() {
		*y = y.update(natsfields.RaftNodes(b.srv), successorIDs)
	}
}

// yieldingMembers holds the state of the node's member of each Raft group while the node avoids leading.
type yieldingMembers map[server.RaftNode]*yieldingMember

type yieldingMember struct {
	isObserver      bool // the member is an observer because of YieldLeaders
	leaderlessCalls int
	mayLeadUntil    time.Time
}

// update implements YieldLeaders, and returns the next state.
func (y yieldingMembers) update(nodes map[string]server.RaftNode, successorIDs []string) yieldingMembers {
	next := yieldingMembers{}
	var updates errgroup.Group
	updates.SetLimit(maxParallelHandovers)
	for _, node := range nodes {
		m := cmp.Or(y[node], &yieldingMember{})
		if len(successorIDs) == 0 {
			m.setObserver(node, false)
			continue
		}
		next[node] = m
		updates.Go(func() error {
			m.update(node, successorIDs)
			return nil
		})
	}
	_ = updates.Wait() // No goroutine returns an error.
	return next
}

func (m *yieldingMember) update(node server.RaftNode, successorIDs []string) {
	switch {
	case node.Leader():
		successors := slices.DeleteFunc(node.VotingPeerNames(), func(id string) bool {
			return !slices.Contains(successorIDs, id) || !node.IsFollowerCaughtUp(id)
		})
		if len(successors) >= node.QuorumNeeded() && time.Now().After(m.mayLeadUntil) {
			m.setObserver(node, true)
			successor := successors[rand.IntN(len(successors))] //nolint:gosec // Spreading the leaders needs no secure randomness.
			_ = node.StepDown(successor)                        // It fails only if this node is not the leader.
		}
	case hasOtherLeader(node):
		m.setObserver(node, true)
	case m.isObserver && m.leaderlessCalls < maxLeaderlessCalls:
		m.leaderlessCalls++
	case m.isObserver: // This member may have the longest log, or the others may be unable to lead.
		m.setObserver(node, false)
		m.mayLeadUntil = time.Now().Add(lastResortDuration)
		_ = node.Campaign() // It fails only if this node has become the leader.
	}
}

// setObserver changes the member's mode, unless nats-server has made it an observer.
func (m *yieldingMember) setObserver(node server.RaftNode, isObserver bool) {
	m.leaderlessCalls = 0
	if isObserver && !node.IsObserver() || !isObserver && m.isObserver {
		node.SetObserver(isObserver)
		m.isObserver = isObserver
	}
}
