package cluster

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/safetext"
)

// Quorum says whether the cluster can store messages.
type Quorum string

// The states of the quorum.
const (
	// QuorumOK means that a majority of the nodes is up and has a leader.
	QuorumOK Quorum = "ok"
	// QuorumElecting means that a majority of the nodes is up, but has no leader.
	QuorumElecting Quorum = "electing"
	// QuorumLost means that this node reaches fewer than a majority of the nodes.
	QuorumLost Quorum = "lost"
)

// Status is the state of the cluster as one node sees it.
type Status struct {
	Quorum Quorum
	// Size is the number of members, UpCount is the number that are up, and NeededCount is a majority of them. Size
	// includes the nodes that a new cluster is still waiting for.
	Size, UpCount, NeededCount int
	// SpareCount is the number of further nodes that can fail, whichever they are, while every stream keeps working.
	SpareCount int
	// IsUneven is true if the cluster is healthy, and Monitor.Rebalance would spread its load much better.
	IsUneven bool
	// Nodes is sorted by name. It holds the members and the other nodes that are running.
	Nodes []Node
	// Problems is empty if the cluster is healthy. It does not repeat Process.Problem.
	Problems []Problem
	// Warnings lists the nodes whose settings or clocks differ. Neither is a reason to interrupt a rolling restart.
	Warnings []Problem
	// Stopped names the features and then the queues that have no leader. It is empty if Quorum is QuorumLost.
	Stopped []string

	// lacksReplicas is true if a stream has stopped because most of its replicas are down.
	lacksReplicas bool
}

// Problem is something that is wrong with the cluster.
type Problem struct {
	// Text says what is wrong and what to do.
	Text string

	id          problemID
	isTransient bool // the problem normally ends by itself
}

// unknownNamePrefix plus the peer ID is used as a member's name if no running node knows the real name. JetStream
// stores only the IDs.
const unknownNamePrefix = "unknown-"

// newStatus combines the latest reports of the nodes. expectedSize is the Size of this node's broker.Members.
func newStatus(reports []*report, expectedSize int) Status {
	meta := bestMetaView(reports)
	s := Status{Quorum: QuorumElecting, Size: len(meta.NameByPeerID)}
	if meta.CommitIndex == 0 { // The cluster has not formed yet, or this node has not heard from it.
		s.Size = max(s.Size, expectedSize)
	}
	s.NeededCount = s.Size/2 + 1
	for id := range meta.NameByPeerID {
		n := Node{Name: cmp.Or(nameOfPeer(reports, id), unknownNamePrefix+id), State: Down, peerID: id}
		if i := slices.IndexFunc(reports, func(r *report) bool { return r.Name == n.Name }); i >= 0 {
			n = newNode(reports[i])
			n.peerID, n.IsLeader = id, meta.IsLeader && id == meta.PeerID
		}
		if n.State != Down {
			s.UpCount++
		}
		s.Nodes = append(s.Nodes, n)
	}
	for _, r := range reports {
		if _, isMember := s.find(r.Name); !isMember && r.isUp() {
			n := newNode(r)
			n.State = NotMember
			s.Nodes = append(s.Nodes, n)
		}
	}
	slices.SortFunc(s.Nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	if s.UpCount < s.NeededCount {
		s.Quorum = QuorumLost
	} else if meta.IsLeader {
		s.Quorum = QuorumOK
	}
	stopped := s.findStoppedStreams()
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Store != nil {
			n.Store.excuseStoppedStreams(stopped)
		}
		// A leader that has lost its majority takes a while to notice.
		n.IsLeader = n.IsLeader && s.Quorum == QuorumOK
		if n.Store != nil && n.Store.StreamCount == 0 && s.isReplica(n.peerID) {
			n.Store.IsCurrent = false // The node's report is from before it got its replicas.
		}
		if n.State == Up && s.Quorum == QuorumOK && !n.Store.IsCurrent {
			n.State = CatchingUp
		}
	}
	running := slices.DeleteFunc(slices.Clone(reports), func(r *report) bool { return !r.isUp() })
	slices.SortFunc(running, func(a, b *report) int { return cmp.Compare(a.Name, b.Name) })
	s.findQuorumProblems(running)
	s.findMissingLinks(running)
	if s.Quorum != QuorumLost {
		s.reportStoppedStreams(stopped)
	}
	s.findNodeProblems(meta.KnowsTooFewNodes)
	s.findSlowDisks()
	s.findDifferentReplicas()
	s.findDifferentSettings(running)
	s.findWrongClocks(running)
	s.assessLoad()
	return s
}

// bestMetaView returns the leader's view of the metadata group, or else the newest view of a node that is up.
func bestMetaView(reports []*report) (best metaGroup) {
	for _, r := range reports {
		isBetter := r.Meta.IsLeader
		if r.Meta.IsLeader == best.IsLeader {
			isBetter = cmp.Or(cmp.Compare(r.Meta.CommitIndex, best.CommitIndex), cmp.Compare(r.Meta.Term, best.Term),
				cmp.Compare(len(r.Meta.NameByPeerID), len(best.NameByPeerID))) > 0
		}
		if r.isUp() && isBetter {
			best = r.Meta
		}
	}
	return best
}

// nameOfPeer returns the name of a member, or "" if no report has it.
func nameOfPeer(reports []*report, id string) string {
	for _, r := range reports {
		if name := r.Meta.NameByPeerID[id]; name != "" {
			return name
		}
	}
	return ""
}

func newNode(r *report) Node {
	if !r.isUp() {
		return Node{Name: r.Name, State: Down, DownSince: r.receivedAt, isLeaving: r.IsLeaving}
	}
	n := Node{Name: r.Name, State: Up, Process: r.Process, Store: new(r.Store), address: r.Address, isLeaving: r.IsLeaving}
	n.hasSlowDisk = r.hasSlowDisk()
	if r.Process.IsDraining {
		n.State = Draining
	}
	return n
}

func (s *Status) find(name string) (Node, bool) {
	i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Name == name })
	if i < 0 {
		return Node{}, false
	}
	return s.Nodes[i], true
}

// isReplica reports whether the leader of any stream lists a member among its replicas.
func (s *Status) isReplica(peerID string) bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Store != nil && slices.Contains(n.Store.ReplicaPeerIDs, peerID) })
}

func (s *Status) addProblem(kind warning.Kind, key string, isTransient bool, format string, args ...any) {
	s.Problems = append(s.Problems, Problem{Text: fmt.Sprintf(format, args...), id: problemID{kind, key}, isTransient: isTransient})
}

// addWarning adds to s.Warnings. The warning reaches the warning.Set after transientProblemTimeout.
func (s *Status) addWarning(kind warning.Kind, key, format string, args ...any) {
	s.Warnings = append(s.Warnings, Problem{Text: fmt.Sprintf(format, args...), id: problemID{kind, key}, isTransient: true})
}

// mayHaveDiscardedNodes reports whether the cluster may lack its leader only because nodes have joined it and were then
// discarded. Members are down then, although most replicas of every stream are up.
func (s *Status) mayHaveDiscardedNodes(running []*report) bool {
	withDataCount := 0
	for _, r := range running {
		if n, _ := s.find(r.Name); n.State != NotMember && r.Meta.CommitIndex > 0 {
			withDataCount++
		}
	}
	// JetStream counts the vote of an empty member only if all members vote.
	return withDataCount >= 2 && withDataCount < s.NeededCount && s.UpCount < s.Size && !s.lacksReplicas
}

func (s *Status) findQuorumProblems(running []*report) {
	switch s.Quorum {
	case QuorumLost:
		s.addProblem(warning.NoQuorum, "cluster", false, "the cluster has no quorum, so messages can be neither stored nor delivered: "+
			"this node reaches %d of %d nodes and needs %d; start the other nodes, or repair the network", s.UpCount, s.Size, s.NeededCount)
	case QuorumElecting:
		s.addProblem(warning.NoQuorum, "cluster", true, "the cluster is electing a leader; if that takes more than a few seconds, read the logs of the nodes")
	}
	if s.Quorum != QuorumOK && s.mayHaveDiscardedNodes(running) {
		s.addProblem(warning.NoQuorum, "discarded nodes", false, "a new node that was discarded is still a member; if the nodes that are down "+
			"cannot start again, and at most one of them has ever held queues, start an empty node under the name of each of them, "+
			"and then remove the nodes that you do not need")
	}
	if s.Size > config.MaxClusterSize {
		s.addProblem(warning.MissingNode, "size", false, "the cluster has %d nodes, but at most %d are supported; "+
			"run \"natstomp cluster remove\"", s.Size, config.MaxClusterSize)
	}
}

// assessLoad sets SpareCount and IsUneven.
func (s *Status) assessLoad() {
	var replicaCounts, leaderCounts []int
	s.SpareCount = s.UpCount - s.NeededCount
	for _, n := range s.Nodes {
		if n.State == Down || n.State == NotMember {
			continue
		}
		replicaCounts, leaderCounts = append(replicaCounts, n.Store.StreamCount), append(leaderCounts, n.Store.LeadingCount)
		if n.Store.LeadingCount > 0 {
			s.SpareCount = min(s.SpareCount, n.Store.SpareCount)
		}
	}
	// Chance causes smaller differences.
	isUneven := func(counts []int) bool { return slices.Max(counts)-slices.Min(counts) > max(2, slices.Max(counts)/3) }
	if s.SpareCount < 0 || len(s.Stopped) > 0 {
		s.SpareCount = 0
	}
	s.IsUneven = len(s.Problems) == 0 && (isUneven(replicaCounts) || isUneven(leaderCounts))
}

func (s *Status) findNodeProblems(leaderKnowsTooFewNodes bool) {
	for _, n := range s.Nodes {
		switch {
		case n.State == Down && (s.Quorum != QuorumOK || s.lacksReplicas): // Monitor.Remove would refuse.
			s.addProblem(warning.MissingNode, n.Name, false, "node %s is down or unreachable; start it again", n.Name)
		case n.State == Down && leaderKnowsTooFewNodes:
			s.addProblem(warning.MissingNode, n.Name, false, "node %s is down or unreachable, and no queues can be created without it; "+
				"start it again, or start a new node and run \"natstomp cluster remove %s\"", n.Name, safetext.QuoteArguments(n.Name))
		case n.State == Down:
			s.addProblem(warning.MissingNode, n.Name, false, "node %s is down or unreachable; start it again, "+
				"or replace it with a new node and run \"natstomp cluster remove %s\"", n.Name, safetext.QuoteArguments(n.Name))
		case n.State == NotMember && s.Quorum != QuorumOK:
			s.addProblem(warning.MissingNode, n.Name, true, "node %s is running, but cannot join until the cluster has a leader", n.Name)
		case n.State == NotMember:
			s.addProblem(warning.MissingNode, n.Name, true, "node %s is running, but is not a member of the cluster; "+
				"a node with the name of a removed one can join 5 minutes after that removal", n.Name)
		case s.Quorum == QuorumOK && !n.Store.IsCurrent:
			s.addProblem(warning.LaggingReplicas, n.Name, true, "node %s is catching up, or some of its streams are electing a leader; "+
				"do not stop another node until it has finished, and check its disk and network if it does not", n.Name)
		}
	}
	// Any other problem would be the cause of missing replicas.
	if len(s.Problems) == 0 && slices.ContainsFunc(s.Nodes, s.leadsIncompleteStream) {
		s.addProblem(warning.LaggingReplicas, "streams", true, "new replicas are still being added to some streams; "+
			"do not stop a node until that has finished, and check that all nodes have room if it does not")
	}
}

// leadsIncompleteStream reports whether n, which must be up, leads a stream that lacks a replica.
func (s *Status) leadsIncompleteStream(n Node) bool {
	return n.Store.IncompleteCount > 0 || slices.ContainsFunc(n.Store.ReplicaPeerIDs, func(id string) bool {
		return !slices.ContainsFunc(s.Nodes, func(member Node) bool { return member.peerID == id })
	})
}
