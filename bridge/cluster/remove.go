package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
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
	// removalSubject carries a Removal to the node that must prepare for it. It is in the system account.
	removalSubject = "_natstomp.cluster.removal"
	// removalPollInterval is how often Remove checks whether the Status reflects the removal.
	removalPollInterval = 50 * time.Millisecond
	// removalNoticeDelay gives the leader time to add a node again, as it does from 5 minutes after a removal. The node
	// would otherwise exit as a member.
	removalNoticeDelay = 5 * time.Second
)

// Removal asks for the removal of a node.
type Removal struct {
	Name string
	// IsDown must be true if the node is down, and false otherwise. A short outage thus does not remove a node together
	// with its replicas, and a node that has just come back keeps its clients.
	IsDown bool
	// Caller names the operator, for the audit log of the node.
	Caller string
}

// Remove takes one step toward the removal of a node from the cluster. Like Rebalance, it returns what is left to do,
// and the caller repeats it until that is "". It fails with ErrNoNode, with ErrUnsafe, or with an error from NATS.
//
// A running node first closes its clients, and its replicas are moved. After its removal, it exits. A node that is down
// is removed at once, and JetStream then replaces its replicas.
func (m *Monitor) Remove(ctx context.Context, r Removal) (progress string, err error) {
	if _, err = m.checkRemovable(r); err == nil && r.IsDown {
		err = m.checkStreamsWithout(ctx, r.Name)
	} else if err == nil {
		progress, err = m.rebalance(ctx, r)
	}
	if err != nil || progress != "" {
		return progress, err
	}
	node, err := m.checkRemovable(r) // The listing may have taken several seconds.
	if err != nil {
		return "", err
	}
	if node.IsLeader { // A leader that removes itself may not confirm it.
		// The report that names the leader can be a second old, so a repeated request may fail.
		err := m.callSystemAPI(ctx, server.JSApiLeaderStepDown, server.JSApiLeaderStepdownRequest{})
		return step{state: "moving the leader of the cluster", err: err}.String(), nil
	}
	if err := m.callSystemAPI(ctx, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: node.peerID}); err != nil {
		return "", fmt.Errorf("removing node %s: %w", r.Name, err)
	}
	m.awaitRemoval(ctx, r.Name)
	return "", nil
}

// checkStreamsWithout guards the removal of a node that is down. A stream without a leader may have confirmed messages
// that only this node holds, and JetStream would continue without them. The other nodes must also have room for the
// node's replicas, although JetStream may place them differently.
func (m *Monitor) checkStreamsWithout(ctx context.Context, name string) error {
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
	_, err = newLayout(m.Status(), list, name).planReplicaMoves(false)
	return err
}

func (m *Monitor) checkRemovable(r Removal) (Node, error) {
	s, name, minSize := m.Status(), r.Name, max(config.MinClusterSize, m.cfg.Broker.Replicas())
	n, exists := s.find(name)
	others := slices.DeleteFunc(s.Nodes, func(n Node) bool { return n.Name == name || n.State == NotMember })
	switch {
	case !exists || n.State == NotMember:
		return n, fmt.Errorf("node %q %w among the members of the cluster", name, ErrNoNode)
	case s.Quorum == QuorumLost:
		return n, fmt.Errorf("%w: it has no quorum; start other nodes until %d of %d are up", ErrUnsafe, s.NeededCount, s.Size)
	case s.lacksReplicas:
		return n, errStoppedStreams
	case len(slices.DeleteFunc(slices.Clone(others), func(n Node) bool { return n.isLeaving })) < minSize:
		return n, fmt.Errorf("%w: fewer than %d nodes would be left; add a node first", ErrUnsafe, minSize)
	case r.IsDown && n.State != Down:
		return n, fmt.Errorf("%w: %s is running again", ErrUnsafe, name)
	case !r.IsDown && n.State == Down:
		return n, fmt.Errorf("%w: %s is down; start it again, or repeat the command to remove it with its replicas", ErrUnsafe, name)
	case !r.IsDown:
		return n, nil // rebalance waits for the other conditions.
	case s.Quorum == QuorumElecting || len(s.Stopped) > 0:
		return n, fmt.Errorf("%w: it is electing a leader; try again in a few seconds, or see \"natstomp cluster status\"", ErrUnsafe)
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
	var r Removal
	if json.Unmarshal(msg.Data, &r) == nil && r.Name == m.cfg.Broker.NodeName() {
		select {
		case m.leave <- r:
		default: // The request is a repetition.
		}
	}
}

// leaveOnRequest prepares this node for its removal when it is asked to, or returns when ctx is done.
func (m *Monitor) leaveOnRequest(ctx context.Context) {
	select {
	case r := <-m.leave:
		m.cfg.Logger.Info("this node is being removed from the cluster; to cancel that, interrupt the command and restart the node")
		// The removal works despite these errors. Remaining clients are closed when the node exits, and new replicas
		// move.
		if err := errors.Join(m.cfg.Drain(ctx, r.Caller), m.cfg.Broker.RefuseNewReplicas()); err != nil {
			m.cfg.Logger.Warn("failed to prepare for the removal", "err", err)
		}
		m.isLeaving.Store(true)
		signal(m.reportSoon)
	case <-ctx.Done():
	}
}

// trackMembership makes this node fail if the newest metadata has omitted it for removalNoticeDelay. That happens if it
// was removed while it was down. It returns the next value of omittedSince, which is zero for a member.
func (m *Monitor) trackMembership(omittedSince time.Time) time.Time {
	own, exists := m.cfg.Broker.MetaGroup()
	m.mu.Lock()
	newest := bestMetaView(slices.Collect(maps.Values(m.reportByName)))
	m.mu.Unlock()
	switch _, isMember := newest.NameByPeerID[own.ID]; {
	case isMember && newest.IsLeader && own.Committed >= newest.CommitIndex:
		m.saveMembers()
	case !isMember && exists && newest.CommitIndex >= own.Committed: // An older view may predate the node's joining.
		if omittedSince = cmp.Or(omittedSince, time.Now()); time.Since(omittedSince) >= removalNoticeDelay {
			m.cfg.Broker.FailAsRemoved()
		}
		return omittedSince
	}
	return time.Time{}
}

// saveMembers lets the broker save the addresses of the other members.
func (m *Monitor) saveMembers() {
	addressByName := map[string]string{}
	for _, n := range m.Status().Nodes {
		if n.State != NotMember && n.Name != m.cfg.Broker.NodeName() {
			addressByName[n.Name] = n.address
		}
	}
	if err := m.cfg.Broker.SaveMembers(addressByName); err != nil {
		m.cfg.Logger.Warn("failed to save the addresses of the other nodes", "err", err)
	}
}
