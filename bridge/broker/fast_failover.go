package broker

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// The ack waits of natstomp's consumers. See [Broker.AckWait].
const (
	DefaultAckWait = 30 * time.Second
	// FastAckWait must outlast an election and two intervals between progress reports. Otherwise, a new leader
	// redelivers the messages that healthy clients hold. It is therefore too short for nats-server's own timers.
	FastAckWait = 12 * time.Second
)

// hasFastElections makes cluster nodes use FastAckWait. It is set by ShortenElections.
var hasFastElections bool

// ShortenElections makes a cluster replace a failed node sooner. Call it before any NATS server starts. Only the
// natstomp program calls it: the timers belong to the process, so a library must not change them.
//
// A killed node closes its routes, and the other nodes then call an election at once. The timers matter after a tied
// vote, and if a node goes silent. An idle leader can skip every other heartbeat, so these values let it stall for
// 1.5 s without being replaced. The defaults allow 2 s.
//
// The other timers keep their defaults. Heartbeats, one a second, are the main cost of an idle queue, and a narrower
// range of campaign delays would cause more ties.
func ShortenElections() {
	natsfields.SetElectionTimeout(3500*time.Millisecond, 5*time.Second)
	hasFastElections = true
}

// AckWait returns how long JetStream waits for an ack or a progress report before it redelivers a message. It
// determines how soon the messages of a crashed node are redelivered.
func (b *Broker) AckWait() time.Duration {
	if b.IsCluster() && hasFastElections {
		return FastAckWait
	}
	return DefaultAckWait
}

// replaceLeaders reacts to the loss of nodes. It starts an election in each Raft group that one of them has led, and
// gives up each group whose majority is not among this node and reachableNames.
//
// With more nodes than replicas, a group can have its majority beyond a partition, although this node has that of the
// cluster. The old leader would keep answering reads from outdated data, for longer than FastAckWait.
func (b *Broker) replaceLeaders(lostNames, reachableNames []string) {
	if b.checkMajority() != nil {
		return
	}
	b.forEachRaftGroup(func(node server.RaftNode, group server.RaftzGroup) {
		reachableCount := 1
		for _, peer := range group.Peers {
			if slices.Contains(reachableNames, peer.Name) {
				reachableCount++
			}
		}
		if reachableCount < group.QuorumNeeded {
			_ = node.StepDown() // It fails only if this node is not the leader.
		} else if slices.Contains(lostNames, group.Peers[group.Leader].Name) {
			_ = node.Campaign() // It fails only if this node has become the leader.
		}
	})
}

// stepDown gives up the leadership of all Raft groups, after this node has lost the majority. nats-server would keep
// appending entries for 10 to 20 s, and remove them slowly (TestUncommittedEntriesAreRemovedSlowly in test/natsserver).
func (b *Broker) stepDown() {
	b.forEachRaftGroup(func(node server.RaftNode, _ server.RaftzGroup) {
		_ = node.StepDown() // It fails only if this node is not the leader.
	})
}

// forEachRaftGroup calls visit with this node's member of each Raft group.
func (b *Broker) forEachRaftGroup(visit func(server.RaftNode, server.RaftzGroup)) {
	nodes := natsfields.RaftNodes(b.srv)
	for _, account := range []string{server.DEFAULT_SYSTEM_ACCOUNT, server.DEFAULT_GLOBAL_ACCOUNT} {
		// Raftz returns nil only if it gets no account.
		for name, group := range (*b.srv.Raftz(&server.RaftzOptions{AccountFilter: account}))[account] {
			if node := nodes[name]; node != nil {
				visit(node, group)
			}
		}
	}
}
