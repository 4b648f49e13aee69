package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/broker"
)

var (
	// ErrNoNode means that the cluster has no member with the given name.
	ErrNoNode = errors.New("not found")
	// ErrUnsafe means that a node was not removed, because the cluster could have lost its quorum or messages.
	ErrUnsafe = errors.New("cannot remove the node")
)

// removalPollInterval is how often Remove checks whether the Status reflects the removal.
const removalPollInterval = 50 * time.Millisecond

// Remove removes a node that is down from the cluster. JetStream then moves the node's replicas to other nodes, at once
// or as soon as a new node joins. Remove fails with ErrNoNode, with ErrUnsafe, or with an error from NATS.
//
// It refuses if a stream has no leader. Such a stream may have confirmed messages that only the node holds, and
// JetStream would continue without them.
func (m *Monitor) Remove(ctx context.Context, name string) error {
	if _, err := m.checkRemovable(name); err != nil {
		return err
	}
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
	node, err := m.checkRemovable(name) // The listing may have taken several seconds.
	if err != nil {
		return err
	}
	if err := m.requestRemoval(ctx, node.peerID); err != nil {
		return fmt.Errorf("removing node %s: %w", name, err)
	}
	m.awaitRemoval(ctx, name)
	return nil
}

func (m *Monitor) checkRemovable(name string) (Node, error) {
	s := m.Status()
	n, exists := s.find(name)
	switch {
	case !exists || n.State == NotMember:
		return n, fmt.Errorf("node %q %w among the members of the cluster", name, ErrNoNode)
	case n.State != Down:
		return n, fmt.Errorf("%w: %s is running; stop it first", ErrUnsafe, name)
	case s.Quorum == QuorumLost:
		return n, fmt.Errorf("%w: the cluster has no quorum; start other nodes until %d of %d are up", ErrUnsafe, s.NeededCount, s.Size)
	case s.Quorum == QuorumElecting:
		return n, fmt.Errorf("%w: the cluster is electing a leader; try again in a few seconds", ErrUnsafe)
	}
	if i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.State != Down && n.State != NotMember && !n.Store.IsCurrent }); i >= 0 {
		return n, fmt.Errorf("%w: %s is catching up, or some of its streams are electing a leader; try again shortly", ErrUnsafe, s.Nodes[i].Name)
	}
	return n, nil
}

func (m *Monitor) requestRemoval(ctx context.Context, peerID string) error {
	request, err := json.Marshal(server.JSApiMetaServerRemoveRequest{Peer: peerID})
	if err != nil {
		return err
	}
	reply, err := m.cfg.Broker.SystemConn.RequestWithContext(ctx, server.JSApiRemoveServer, request)
	if err != nil {
		return err
	}
	var response broker.APIResponse
	if err := json.Unmarshal(reply.Data, &response); err != nil || response.Error == nil {
		return err
	}
	return response.Error
}

// awaitRemoval waits until the leader's report no longer lists the node, or ctx is done.
func (m *Monitor) awaitRemoval(ctx context.Context, name string) {
	for ctx.Err() == nil {
		s := m.Status()
		if n, exists := s.find(name); !exists || n.State != Down {
			return
		}
		time.Sleep(removalPollInterval)
	}
}
