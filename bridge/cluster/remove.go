package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
)

// ErrNoNode means that the cluster has no member with the given name.
var ErrNoNode = errors.New("not found")

const (
	// removalSubject carries the name of a node that must prepare for its removal. It is in the system account.
	removalSubject = "_natstomp.cluster.removal"
	// removalPollInterval is how often Remove checks whether the Status reflects the removal.
	removalPollInterval = 50 * time.Millisecond
)

// Remove takes one step toward the removal of a node from the cluster. Like Rebalance, it returns what is left to do,
// and the caller repeats it until that is "". It fails with ErrNoNode, with ErrUnsafe, or with an error from NATS.
//
// A running node first closes its clients, and its replicas are moved. It fails once it has been removed. A node that
// is down is removed at once, and JetStream then replaces its replicas.
func (m *Monitor) Remove(ctx context.Context, name string) (progress string, err error) {
	node, err := m.checkRemovable(name)
	if err == nil && node.State == Down {
		err = m.checkAllStreamsHaveLeaders(ctx)
	} else if err == nil {
		progress, err = m.rebalance(ctx, name)
	}
	if err != nil || progress != "" {
		return progress, err
	}
	if node, err = m.checkRemovable(name); err != nil { // The listing may have taken several seconds.
		return "", err
	}
	if node.IsLeader { // A leader that removes itself may not confirm it.
		return "moving the leader of the cluster", m.callSystemAPI(ctx, server.JSApiLeaderStepDown, server.JSApiLeaderStepdownRequest{})
	}
	if err := m.callSystemAPI(ctx, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: node.peerID}); err != nil {
		return "", fmt.Errorf("removing node %s: %w", name, err)
	}
	m.awaitRemoval(ctx, name)
	return "", nil
}

// checkAllStreamsHaveLeaders guards the removal of a node that is down. A stream without a leader may have confirmed
// messages that only this node holds, and JetStream would continue without them.
func (m *Monitor) checkAllStreamsHaveLeaders(ctx context.Context) error {
	list, err := m.cfg.Broker.ListStreams(ctx, "")
	if err != nil {
		return err
	}
	for _, info := range list.Streams {
		if info.Cluster == nil || info.Cluster.Leader == "" {
			list.Offline = append(list.Offline, info.Config.Name)
		}
	}
	if len(list.Offline) > 0 {
		return fmt.Errorf("%w: stream %s has no leader, so its messages could be lost (streams without a leader: %d); "+
			"try again in 10 seconds, and if the error remains, start the nodes that are down", ErrUnsafe, slices.Min(list.Offline), len(list.Offline))
	}
	return nil
}

func (m *Monitor) checkRemovable(name string) (Node, error) {
	s, minSize := m.Status(), max(config.MinClusterSize, m.cfg.Broker.Replicas())
	n, exists := s.find(name)
	others := slices.DeleteFunc(s.Nodes, func(n Node) bool { return n.Name == name || n.State == NotMember })
	switch {
	case !exists || n.State == NotMember:
		return n, fmt.Errorf("node %q %w among the members of the cluster", name, ErrNoNode)
	case s.Quorum == QuorumLost:
		return n, fmt.Errorf("%w: it has no quorum; start other nodes until %d of %d are up", ErrUnsafe, s.NeededCount, s.Size)
	case len(slices.DeleteFunc(slices.Clone(others), func(n Node) bool { return n.isLeaving })) < minSize:
		return n, fmt.Errorf("%w: fewer than %d nodes would be left; add a node first", ErrUnsafe, minSize)
	case n.State != Down:
		return n, nil // rebalance waits for the other conditions.
	case s.Quorum == QuorumElecting:
		return n, fmt.Errorf("%w: it is electing a leader; try again in a few seconds", ErrUnsafe)
	}
	if i := slices.IndexFunc(others, func(n Node) bool { return n.State != Down && !n.Store.IsCurrent }); i >= 0 {
		return n, fmt.Errorf("%w: %s is catching up, or some of its streams are electing a leader; try again shortly", ErrUnsafe, others[i].Name)
	}
	return n, nil
}

// callSystemAPI sends a request to JetStream as the system account. An error from JetStream is a *jetstream.APIError.
func (m *Monitor) callSystemAPI(ctx context.Context, subject string, request any) error {
	data, err := json.Marshal(request)
	if err != nil {
		return err
	}
	reply, err := m.cfg.Broker.SystemConn.RequestWithContext(ctx, subject, data)
	if err != nil {
		return err
	}
	var response broker.APIResponse
	if err := json.Unmarshal(reply.Data, &response); err != nil || response.Error == nil {
		return err
	}
	return response.Error
}

// awaitRemoval waits until the leader's report no longer lists the node, or ctx is done. This node may not hear of its
// own removal that way.
func (m *Monitor) awaitRemoval(ctx context.Context, name string) {
	for ctx.Err() == nil && name != m.cfg.Broker.NodeName() {
		s := m.Status()
		if n, exists := s.find(name); !exists || n.State == NotMember {
			return
		}
		time.Sleep(removalPollInterval)
	}
}

func (m *Monitor) handleLeaveRequest(msg *nats.Msg) {
	var name string
	if json.Unmarshal(msg.Data, &name) == nil && name == m.cfg.Broker.NodeName() {
		signal(m.leave)
	}
}

// leaveOnRequest prepares this node for its removal when it is asked to, or returns when ctx is done.
func (m *Monitor) leaveOnRequest(ctx context.Context) {
	select {
	case <-m.leave:
	case <-ctx.Done():
		return
	}
	m.cfg.Logger.Info("this node is being removed from the cluster; restart it to cancel that")
	// The removal works despite these errors. Remaining clients are closed when the node exits, and new replicas move.
	_, err := m.cfg.Drain(ctx)
	if err = errors.Join(err, m.cfg.Broker.RefuseNewReplicas()); err != nil {
		m.cfg.Logger.Warn("failed to prepare for the removal", "err", err)
	}
	m.isLeaving.Store(true)
	signal(m.reportSoon)
}
