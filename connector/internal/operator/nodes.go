package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// describeProcess returns the state of this node's STOMP server. It may be called while the server starts.
func (o *Operator) describeProcess() cluster.Process {
	p := cluster.Process{Version: o.cfg.Version, StartedAt: o.createdAt, IsDraining: o.cfg.Env.Draining.Load()}
	p.ConnectionCount, p.MemoryBytes = o.cfg.Sessions.ClientCount(), usedMemoryBytes()
	p.InPerSecond, p.OutPerSecond = o.history.messageRates(o.createdAt)
	if err := o.cfg.Node.Ready(); err != nil {
		p.Problem = err.Error()
	} else if err := o.cfg.Node.StoreError(); err != nil {
		p.Problem = err.Error()
	}
	return p
}

// localNode describes this node, if it is not part of an embedded cluster.
func (o *Operator) localNode() adminapi.Node {
	n := cluster.Node{Name: o.nodeGroup.Name(), State: cluster.Up, Process: o.describeProcess(), Store: cluster.InspectStore(o.broker)}
	if n.Process.IsDraining {
		n.State = cluster.Draining
	}
	return newAdminNode(n, o.broker.ServerName())
}

func newAdminNode(n cluster.Node, natsServer string) adminapi.Node {
	node := adminapi.Node{Name: n.Name, State: string(n.State), IsLeader: n.IsLeader}
	if n.State == cluster.Down {
		if !n.DownSince.IsZero() {
			node.DownSince = new(n.DownSince.UTC())
		}
		return node
	}
	node.Version, node.StartedAt, node.NATSServer = n.Process.Version, &n.Process.StartedAt, natsServer
	node.ConnectionCount, node.MemoryBytes, node.Problem = n.Process.ConnectionCount, n.Process.MemoryBytes, n.Process.Problem
	node.InPerSecond, node.OutPerSecond = n.Process.InPerSecond, n.Process.OutPerSecond
	if s := n.Store; s != nil {
		node.Disk = &adminapi.Disk{UsedBytes: s.UsedBytes, FreeBytes: s.FreeBytes, TotalBytes: s.TotalBytes}
		node.Replicas = &adminapi.Replicas{StreamCount: s.StreamCount, LeadingCount: s.LeadingCount, NotCurrentCount: s.NotCurrentCount}
	}
	return node
}

// Nodes implements admin.Server.
func (o *Operator) Nodes(ctx context.Context) (adminapi.NodeList, error) {
	if !o.cfg.Node.IsStarted() {
		return adminapi.NodeList{}, ErrNotStarted
	}
	if o.cluster != nil {
		return o.clusterNodes(), nil
	}
	list := adminapi.NodeList{Mode: adminapi.ModeSingle, Nodes: []adminapi.Node{o.localNode()}, Problems: []string{}, Warnings: []string{}}
	if o.broker.IsExternal() {
		list.Mode = adminapi.ModeExternal
	}
	// Other nodes may also use the embedded server of a single node as their external NATS.
	// If NATS is unavailable, only this node is listed, and its problem says why.
	others, unresponsiveNodes, _ := requestFromAllNodes[adminapi.Node](ctx, o, nodeRequestName, nil)
	for _, name := range unresponsiveNodes {
		others = append(others, adminapi.Node{Name: name, State: string(cluster.Down)})
	}
	list.Nodes = append(list.Nodes, slices.DeleteFunc(others, func(n adminapi.Node) bool { return n.Name == o.nodeName() })...)
	slices.SortFunc(list.Nodes, func(a, b adminapi.Node) int { return cmp.Compare(a.Name, b.Name) })
	for i := range list.Nodes {
		n := &list.Nodes[i]
		n.IsSelf = n.Name == o.nodeName()
		if n.State == string(cluster.Down) {
			list.Problems = append(list.Problems, fmt.Sprintf("node %s does not respond; check that it is running and can reach NATS", n.Name))
		} else if n.Problem != "" {
			list.Problems = append(list.Problems, fmt.Sprintf("node %s: %s", n.Name, n.Problem))
		}
	}
	return list, nil
}

// clusterNodes describes the nodes of the embedded cluster.
func (o *Operator) clusterNodes() adminapi.NodeList {
	status := o.cluster.Status()
	list := adminapi.NodeList{
		Mode: adminapi.ModeCluster, Quorum: newAdminQuorum(status), Problems: []string{}, Warnings: []string{}, IsUneven: status.IsUneven,
	}
	for _, p := range status.Problems {
		list.Problems = append(list.Problems, p.Text)
	}
	for _, w := range status.Warnings {
		list.Warnings = append(list.Warnings, w.Text)
	}
	for _, n := range status.Nodes {
		node := newAdminNode(n, n.Name)
		node.IsSelf = n.Name == o.nodeName()
		list.Nodes = append(list.Nodes, node)
		if node.Problem != "" && status.Quorum == cluster.QuorumOK { // Otherwise every node would repeat the cause.
			list.Problems = append(list.Problems, fmt.Sprintf("node %s: %s", n.Name, node.Problem))
		}
	}
	return list
}

func newAdminQuorum(s cluster.Status) *adminapi.Quorum {
	return &adminapi.Quorum{
		State: string(s.Quorum), NodeCount: s.Size, UpCount: s.UpCount, NeededCount: s.NeededCount, SpareCount: s.SpareCount,
		Stopped: append([]string{}, s.Stopped...),
	}
}

// Quorum returns the state of the quorum, or nil unless the node has started and is part of an embedded cluster.
func (o *Operator) Quorum() *adminapi.Quorum {
	if !o.cfg.Node.IsStarted() || o.cluster == nil {
		return nil
	}
	return newAdminQuorum(o.cluster.Status())
}

// checkMajority returns an error if this node is cut off from the majority of its embedded cluster. A request to
// JetStream would then only time out.
func (o *Operator) checkMajority() error {
	if err := o.broker.CheckReady(); errors.Is(err, broker.ErrNoMajority) {
		return err
	}
	return nil
}

// RemoveNode implements admin.Server.
func (o *Operator) RemoveNode(ctx context.Context, name string, isDown bool) (adminapi.Step, error) {
	step, err := o.changeCluster(func() (string, error) {
		return o.cluster.Remove(ctx, cluster.Removal{Name: name, IsDown: isDown, Caller: admin.CallerName(ctx)})
	})
	if step.IsDone {
		o.cfg.Env.Logs.Audit.Info("node.removed", "by", admin.CallerName(ctx), "node", name)
	}
	return step, err
}

// drainForRemoval closes the clients of this node, because the caller is removing it.
func (o *Operator) drainForRemoval(ctx context.Context, caller string) error {
	o.cfg.Env.Logs.Audit.Info("server.drained", "by", caller)
	_, err := o.cfg.Node.Drain(ctx)
	return err
}

// Rebalance implements admin.Server.
func (o *Operator) Rebalance(ctx context.Context) (adminapi.Step, error) {
	step, err := o.changeCluster(func() (string, error) { return o.cluster.Rebalance(ctx) })
	if step.IsDone {
		o.cfg.Env.Logs.Audit.Info("cluster.rebalanced", "by", admin.CallerName(ctx))
	}
	return step, err
}

// changeCluster calls a method of o.cluster that takes one step, and converts its results.
func (o *Operator) changeCluster(takeStep func() (progress string, err error)) (adminapi.Step, error) {
	if !o.cfg.Node.IsStarted() {
		return adminapi.Step{}, ErrNotStarted
	}
	if o.cluster == nil {
		return adminapi.Step{}, conflictError("this node is not part of an embedded cluster")
	}
	progress, err := takeStep()
	switch {
	case errors.Is(err, cluster.ErrNoNode):
		err = notFoundError("%v", err)
	case errors.Is(err, cluster.ErrUnsafe):
		err = conflictError("%v", err)
	}
	return adminapi.Step{IsDone: progress == "" && err == nil, Progress: progress}, err
}
