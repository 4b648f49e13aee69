package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// maxReplicaMoves and maxLeaderMoves limit the moves of one step.
	maxReplicaMoves = 8
	maxLeaderMoves  = 32
	// maxParallelRequests limits the concurrent requests to JetStream.
	maxParallelRequests = 8
	// minFreeBytes is the disk space that a node keeps when it takes a replica. A small disk keeps a third of its size.
	minFreeBytes = 1 << 30
)

// ErrUnsafe means that replicas were not moved or a node was not removed, because the cluster could have lost its
// quorum or messages, or could have filled a disk.
var ErrUnsafe = errors.New("cannot change the cluster")

var errStoppedStreams = fmt.Errorf("%w: some streams have stopped, and the nodes that are down may have their only complete copies; "+
	"start those nodes again with their data", ErrUnsafe)

// Rebalance takes one step toward an even spread of replicas and leaders, in which the nodes that are being removed
// have none. It returns what is left to do, and the caller repeats it until that is "". Any node can take the next
// step. Moves that have started finish by themselves.
//
// It fails with ErrUnsafe if a node is down, if two nodes do not reach each other, if the spread stays uneven because
// a node lacks disk space, or if the steps on this node have made no progress for two minutes.
func (m *Monitor) Rebalance(ctx context.Context) (progress string, err error) {
	return m.rebalance(ctx, Removal{})
}

// rebalance implements Rebalance. If r names a node, it also empties that node, and accepts an uneven spread.
func (m *Monitor) rebalance(ctx context.Context, r Removal) (progress string, err error) {
	startedAt := time.Now()
	status := m.Status()
	s, err := m.takeStep(ctx, status, r)
	if err := m.progress.recordStep(startedAt, s, status.Nodes); err != nil {
		return "", err
	}
	return s.String(), err
}

func (m *Monitor) takeStep(ctx context.Context, status Status, r Removal) (step, error) {
	if i := slices.IndexFunc(status.Problems, func(p Problem) bool { return p.id.kind == warning.MissingLink }); i >= 0 {
		return step{}, fmt.Errorf("%w: %s", ErrUnsafe, status.Problems[i].Text)
	}
	if status.Quorum == QuorumElecting || status.Quorum == QuorumOK && status.Size != m.cfg.Broker.Members().Size {
		return step{state: "waiting for the leader of the cluster"}, nil // Its latest report may predate a join or a removal.
	}
	if status.Quorum == QuorumLost {
		return step{}, fmt.Errorf("%w: it has no quorum", ErrUnsafe)
	}
	if status.lacksReplicas {
		return step{}, errStoppedStreams
	}
	if i := slices.IndexFunc(status.Nodes, func(n Node) bool { return n.State == Down }); i >= 0 {
		return step{}, fmt.Errorf("%w: node %s is down; start it again, or remove it first", ErrUnsafe, status.Nodes[i].Name)
	}
	list, err := m.cfg.Broker.ListStreams(ctx, "")
	if err != nil {
		return step{state: "waiting for the cluster to respond", err: err}, nil
	}
	l := newLayout(status, list, r.Name)
	if l.busyReason != "" {
		return step{state: l.busyReason}, nil
	}
	moves, err := l.planReplicaMoves(r.Name == "")
	switch leaving, _ := status.find(r.Name); {
	case err != nil:
		return step{}, err
	case r.Name != "" && !leaving.isLeaving:
		m.publish(removalSubject, r)
		return step{state: "closing the clients of " + r.Name}, nil
	case len(moves) > 0:
		err = m.moveReplicas(ctx, moves[:min(len(moves), maxReplicaMoves)])
		return step{state: fmt.Sprintf("moving replicas: %d left", len(moves)), hasMoved: true, err: err}, nil
	}
	moves = l.planLeaderMoves()
	if len(moves) == 0 {
		moves = m.findStrayConsumers(ctx, status, l.streams)
	}
	if len(moves) == 0 {
		return step{}, ctx.Err()
	}
	err = m.moveLeaders(ctx, moves[:min(len(moves), maxLeaderMoves)])
	return step{state: fmt.Sprintf("moving leaders: %d left", len(moves)), hasMoved: true, err: err}, nil
}

// moveReplicas starts the moves. JetStream copies a stream and its consumers before it drops the old replica.
func (m *Monitor) moveReplicas(ctx context.Context, moves []move) (firstErr error) {
	for i, mv := range moves {
		if !slices.ContainsFunc(moves[:i], func(earlier move) bool { return earlier.stream == mv.stream }) { // One move at a time.
			request := server.JSApiMetaServerStreamMoveRequest{Server: mv.from, Cluster: broker.ClusterName, Tags: []string{broker.NodeTag(mv.to)}}
			firstErr = cmp.Or(firstErr, m.callSystemAPI(ctx, fmt.Sprintf(server.JSApiServerStreamMoveT, server.DEFAULT_GLOBAL_ACCOUNT, mv.stream), request))
		}
	}
	return firstErr
}

// moveLeaders asks the leaders to step down.
func (m *Monitor) moveLeaders(ctx context.Context, moves []move) error {
	var requests errgroup.Group
	requests.SetLimit(maxParallelRequests)
	for _, mv := range moves {
		subject := "STREAM.LEADER.STEPDOWN." + mv.stream
		if mv.consumer != "" {
			subject = "CONSUMER.LEADER.STEPDOWN." + mv.stream + "." + mv.consumer
		}
		requests.Go(func() error {
			return m.cfg.Broker.CallAPI(ctx, subject, map[string]any{"placement": server.Placement{Preferred: mv.to}}, &broker.APIResponse{})
		})
	}
	return requests.Wait()
}

// findStrayConsumers returns the moves that give the consumer of each queue the leader of its stream.
func (m *Monitor) findStrayConsumers(ctx context.Context, status Status, streams []*placement) []move {
	moves := make([]move, len(streams))
	var requests errgroup.Group
	requests.SetLimit(maxParallelRequests)
	for i, s := range streams {
		if leader, _ := status.find(s.leader); leader.hasSlowDisk {
			continue
		}
		requests.Go(func() error {
			if c, err := m.cfg.Broker.JS.Consumer(ctx, s.name, nodestore.QueueConsumerName); err == nil {
				if group := c.CachedInfo().Cluster; group != nil && group.Leader != s.leader && slices.Contains(replicaNames(group), s.leader) {
					moves[i] = move{stream: s.name, consumer: nodestore.QueueConsumerName, to: s.leader}
				}
			}
			return nil // A stream may have no such consumer.
		})
	}
	_ = requests.Wait()
	return slices.DeleteFunc(moves, func(mv move) bool { return mv.stream == "" })
}

// move takes a replica or the leadership of a stream, or the leadership of a consumer, from one node to another.
type move struct{ stream, consumer, from, to string }

// layout says where the replicas and the leaders are. Planning changes it to the state after the moves.
type layout struct {
	streams []*placement
	loads   []*nodeLoad
	// busyReason is not empty if the layout is changing, so that no move can be planned.
	busyReason string
}

// placement is the part of a layout that describes one stream.
type placement struct {
	name, description string
	bytes             int64
	nodes             []string
	leader            string
}

// nodeLoad is the part of a layout that describes one member.
type nodeLoad struct {
	name                      string
	isLeaving, hasSlowDisk    bool
	replicaCount, leaderCount int
	spareBytes                int64
}

// newLayout combines the status of a cluster with its streams. It omits the nodes that are down, except the leaving
// one.
func newLayout(status Status, list broker.StreamList, leavingName string) *layout {
	l, movingCount, leaderless := &layout{}, 0, list.Offline
	for _, n := range status.Nodes {
		if n.State == NotMember || n.State == Down && n.Name != leavingName {
			continue
		}
		load, store := &nodeLoad{name: n.Name, isLeaving: n.isLeaving || n.Name == leavingName, spareBytes: 1 << 62}, cmp.Or(n.Store, &Store{})
		load.hasSlowDisk = n.hasSlowDisk
		if store.TotalBytes > 0 { // The report may predate the latest moves, which do not change the free plus the used bytes.
			load.spareBytes = store.FreeBytes + store.UsedBytes - min(minFreeBytes, store.TotalBytes/3)
		}
		if l.loads = append(l.loads, load); !store.IsCurrent {
			l.busyReason = "waiting for " + n.Name + " to catch up"
		}
	}
	for _, info := range list.Streams {
		switch c := info.Cluster; {
		case c == nil || c.Leader == "":
			leaderless = append(leaderless, info.Config.Name)
		case c.Desired != nil:
			movingCount++
		default:
			l.add(&placement{
				name: info.Config.Name, description: nodestore.DescribeStream(info.Config.Name, info.Config.Metadata[nodestore.QueueMetadataKey]),
				bytes: int64(info.State.Bytes), nodes: replicaNames(c), leader: c.Leader,
			})
		}
	}
	if movingCount > 0 {
		l.busyReason = fmt.Sprintf("copying streams: %d in progress", movingCount)
	} else if len(leaderless) > 0 {
		l.busyReason = "waiting for stream " + leaderless[0] + " to elect a leader"
	}
	return l
}

func replicaNames(c *jetstream.ClusterInfo) []string {
	names := []string{c.Leader}
	for _, r := range c.Replicas {
		names = append(names, r.Name)
	}
	return names
}

func (l *layout) add(s *placement) {
	l.streams = append(l.streams, s)
	for _, n := range l.loads {
		if slices.Contains(s.nodes, n.name) {
			n.replicaCount, n.spareBytes = n.replicaCount+1, n.spareBytes-s.bytes
		}
		if s.leader == n.name {
			n.leaderCount++
		}
	}
}

// findMove returns the first stream that canMove accepts for two nodes whose counts differ by more than one, or for a
// leaving node and any other. It tries the leaving nodes first, and then the largest differences.
func (l *layout) findMove(count func(*nodeLoad) int, canMove func(s *placement, from, to *nodeLoad) bool) (_ *placement, from, to *nodeLoad) {
	load := func(n *nodeLoad) int {
		if n.isLeaving {
			return len(l.streams) + 2
		}
		return count(n)
	}
	slices.SortStableFunc(l.loads, func(a, b *nodeLoad) int { return cmp.Compare(load(a), load(b)) })
	for _, from := range slices.Backward(l.loads) {
		for _, to := range l.loads {
			if load(from) <= load(to)+1 {
				break
			}
			if i := slices.IndexFunc(l.streams, func(s *placement) bool { return canMove(s, from, to) }); i >= 0 {
				return l.streams[i], from, to
			}
		}
	}
	return nil, nil, nil
}

// planReplicaMoves returns the moves that empty the leaving nodes and even out the others. It fails if a replica of a
// leaving node fits nowhere. If mustBeEven is true, it also fails once only moves that do not fit are left.
func (l *layout) planReplicaMoves(mustBeEven bool) (moves []move, err error) {
	replicaCount := func(n *nodeLoad) int { return n.replicaCount }
	isUseful := func(s *placement, from, to *nodeLoad) bool {
		return slices.Contains(s.nodes, from.name) && !slices.Contains(s.nodes, to.name)
	}
	fits := func(s *placement, from, to *nodeLoad) bool { return s.bytes <= to.spareBytes && isUseful(s, from, to) }
	// The space that a move frees does not count, because the moves of a step run at the same time.
	for s, from, to := l.findMove(replicaCount, fits); s != nil; s, from, to = l.findMove(replicaCount, fits) {
		moves, s.nodes[slices.Index(s.nodes, from.name)] = append(moves, move{stream: s.name, from: from.name, to: to.name}), to.name
		from.replicaCount, to.replicaCount, to.spareBytes = from.replicaCount-1, to.replicaCount+1, to.spareBytes-s.bytes
	}
	if s, from, to := l.findMove(replicaCount, isUseful); s != nil && (from.isLeaving || mustBeEven && len(moves) == 0) {
		return nil, fmt.Errorf("%w: node %s has no room for %s, which has %d MiB; free some disk space, or add a node",
			ErrUnsafe, to.name, s.description, s.bytes>>20)
	}
	for _, n := range l.loads {
		i := slices.IndexFunc(l.streams, func(s *placement) bool { return n.isLeaving && slices.Contains(s.nodes, n.name) })
		if i >= 0 {
			return nil, fmt.Errorf("%w: %s has %d replicas, and too few nodes would be left for them; add a node first",
				ErrUnsafe, l.streams[i].description, len(l.streams[i].nodes))
		}
	}
	return moves, nil
}

// planLeaderMoves returns the moves that even out the leaders of the streams. A node with a slow disk gets none.
func (l *layout) planLeaderMoves() (moves []move) {
	leaderCount := func(n *nodeLoad) int { return n.leaderCount }
	canLead := func(s *placement, from, to *nodeLoad) bool {
		return s.leader == from.name && slices.Contains(s.nodes, to.name) && !to.hasSlowDisk
	}
	for s, from, to := l.findMove(leaderCount, canLead); s != nil; s, from, to = l.findMove(leaderCount, canLead) {
		moves, s.leader = append(moves, move{stream: s.name, to: to.name}), to.name
		from.leaderCount, to.leaderCount = from.leaderCount-1, to.leaderCount+1
	}
	return moves
}
