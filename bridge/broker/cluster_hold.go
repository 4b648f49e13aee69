package broker

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// After a crash, a replica may lack a file, whose messages NATS takes for consumed. As the stream's leader, it would
// pass that gap on to a replica that catches up. As the leader of a consumer, it would skip the messages. The node
// therefore holds each unchecked replica and its consumers: they store entries and vote, but are Raft observers, which
// neither campaign nor accept a leader transfer. cluster_gaps.go decides when a replica is released.

const (
	// holdInterval is how often new Raft groups are held. nats-server does not announce them.
	holdInterval = 10 * time.Millisecond
	// To share its log, a held replica waits up to maxCampaignDuration for the votes, and then leads for shareDuration.
	maxCampaignDuration, shareDuration = 1500 * time.Millisecond, 500 * time.Millisecond
)

// replicaHold keeps the unchecked replicas of a server from leading. Its methods are safe for concurrent use.
type replicaHold struct {
	srv *server.Server
	// ctx is done when the server has stopped, and wg tracks the goroutines that end with it.
	ctx context.Context
	wg  sync.WaitGroup
	// wasHolding is true if the latest update held a replica. If it is false, a new group may still need a hold.
	wasHolding atomic.Bool

	mu          sync.Mutex
	isUnchecked map[string]bool                 // by the name of the Raft group
	members     map[server.RaftNode]*raftMember // a group that NATS resets gets a new RaftNode
}

// raftMember is the server's member of a Raft group.
type raftMember struct {
	stream, consumer  string // both are empty for the metadata, and for a group in memory
	isHeld, isSharing bool
}

// holdUncheckedReplicas starts to hold the replicas of UncheckedGroups. Call it before the server starts.
func (b *Broker) holdUncheckedReplicas() {
	if len(b.UncheckedGroups) == 0 {
		return
	}
	h := &b.cluster.hold
	ctx, cancel := context.WithCancel(context.Background())
	h.srv = b.srv
	h.ctx = ctx
	h.isUnchecked = make(map[string]bool)
	h.members = make(map[server.RaftNode]*raftMember)
	for _, group := range b.UncheckedGroups {
		h.isUnchecked[group] = true
	}
	h.wg.Go(func() {
		b.srv.WaitForShutdown()
		cancel()
	})
	b.repeatUntilCompared(holdInterval, func() { h.update() })
}

// repeatUntilCompared calls f in the background until the crash check has passed or the server has stopped.
func (b *Broker) repeatUntilCompared(interval time.Duration, f func()) {
	c := b.cluster
	c.hold.wg.Go(func() {
		for !c.wasCompared.Load() || c.loss.Load() != nil {
			f()
			select {
			case <-time.After(interval):
			case <-c.hold.ctx.Done():
				return
			}
		}
	})
}

// HasHeldReplicas reports whether this node has started after a crash, and has replicas that may not lead yet.
func (b *Broker) HasHeldReplicas() bool {
	c := b.cluster
	return len(b.UncheckedGroups) > 0 && !c.wasCompared.Load() && (c.hold.wasHolding.Load() || len(c.hold.update()) > 0)
}

// NoteHeldReplicas records that another node has reported held replicas. The report counts for ttl.
func (b *Broker) NoteHeldReplicas(ttl time.Duration) {
	b.cluster.peerHeldUntilNanos.Store(time.Now().Add(ttl).UnixNano())
}

// MayHaveDamagedReplica reports whether a replica that lacks messages may respond to a Direct Get. A caller that must
// miss no message has to ask the leader then.
func (b *Broker) MayHaveDamagedReplica() bool {
	return b.IsCluster() && (time.Now().UnixNano() < b.cluster.peerHeldUntilNanos.Load() || b.HasHeldReplicas())
}

// update holds and releases the server's Raft groups, and returns the groups of the held streams by stream name.
func (h *replicaHold) update() (nodeByStream map[string]server.RaftNode) {
	h.mu.Lock()
	defer h.mu.Unlock()
	nodeByStream = make(map[string]server.RaftNode)
	maps.DeleteFunc(h.members, func(node server.RaftNode, _ *raftMember) bool { return node.State() == server.Closed })
	for group, node := range natsfields.RaftNodes(h.srv) {
		if h.members[node] == nil {
			h.members[node] = newRaftMember(node)
		}
		if m := h.members[node]; h.isUnchecked[group] && m.stream != "" && m.consumer == "" {
			nodeByStream[m.stream] = node
		}
	}
	h.wasHolding.Store(len(nodeByStream) > 0)
	for node, m := range h.members {
		mustHold := nodeByStream[m.stream] != nil && !m.isSharing
		if mustHold != m.isHeld {
			m.isHeld = mustHold
			node.SetObserver(mustHold)
			if !mustHold && !hasOtherLeader(node) {
				_ = node.Campaign() // It fails only if this node has become the leader.
			}
		}
		if mustHold && node.State() == server.Leader {
			_ = node.StepDown() // It fails only if this node is not the leader.
		}
	}
	return nodeByStream
}

func newRaftMember(node server.RaftNode) *raftMember {
	var labels map[string]string
	if log, isFile := natsfields.RaftLog(node); isFile {
		labels = log.Labels()
	}
	return &raftMember{stream: labels["stream"], consumer: labels["consumer"]}
}

// hasOtherLeader reports whether another node has recently acted as the leader. An observer never forgets a leader.
func hasOtherLeader(node server.RaftNode) bool {
	for _, peer := range node.Peers() {
		if peer.Current && peer.ID != node.ID() && peer.ID == node.GroupLeader() {
			return true
		}
	}
	return false
}

// release lets a stream's replica and its consumers lead from the next update on.
func (h *replicaHold) release(group string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.isUnchecked, group)
}

func (h *replicaHold) isChecked(group string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.isUnchecked[group]
}

// shareLog copies the Raft log of a held stream or consumer to the other replicas. Raft elects no replica whose log is
// behind, so they may be unable to lead without it. The replica wins an election for that, and steps down again. It
// serves no request meanwhile, because ownerMu, the lock of the stream or consumer, is held.
func (h *replicaHold) shareLog(node server.RaftNode, ownerMu *sync.RWMutex) {
	ownerMu.Lock()
	unlock := sync.OnceFunc(ownerMu.Unlock)
	defer unlock()
	defer time.AfterFunc(2*maxCampaignDuration+shareDuration, unlock).Stop() // The server must never stay blocked.
	h.setSharing(node, true)
	defer h.update()
	defer h.setSharing(node, false)
	for end := time.Now().Add(maxCampaignDuration); time.Now().Before(end); time.Sleep(holdInterval) {
		if node.State() == server.Leader {
			time.Sleep(shareDuration)
			return
		}
	}
}

func (h *replicaHold) setSharing(node server.RaftNode, isSharing bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if m := h.members[node]; m != nil {
		m.isSharing = isSharing
	}
}
