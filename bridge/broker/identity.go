package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/connector/config"
)

// This file sends the greetings that admission.go describes, and keeps the cluster's ID.

// duplicateNameTimeout is how long other nodes must report a second server with one name, before this node gives up.
// It outlasts their routes to a process that has lost power.
const duplicateNameTimeout = (maxRoutePingsOutstanding + 3) * routePingInterval

// identity is a node's knowledge of the cluster to which it belongs.
type identity struct {
	*admission
	// saved is the content of the data directory. Only keepIdentity changes it.
	saved nodestore.Identity
	// failure is set when another node has this node's place in the cluster.
	failure atomic.Pointer[error]
	stop    context.CancelFunc // nil before startGreetings
	wg      sync.WaitGroup
}

// loadIdentity takes over the saved identity, and reads the members' addresses. The data directory may be a copy, which
// must not dial the original's nodes. loadIdentity therefore forgets the addresses if cluster.routes has changed, and
// fails if it still lists the original. ownRoute and ownIP are the results of findOwnRoute.
func (b *Broker) loadIdentity(opts *server.Options, saved nodestore.Identity, ownRoute string, ownIP netip.Addr) error {
	c := b.cluster
	addresses, err := nodestore.MemberAddresses(b.storeDir)
	if err != nil {
		return err
	}
	if saved.ClusterID != "" && ownRoute == "" && slices.Contains(c.cfg.Routes, saved.OwnRoute) {
		return fmt.Errorf("this data directory may be a copy of the node %s, which has run at %s: cluster.routes lists that address, "+
			"but none of this node; to run a copy of a cluster, list only the copy's nodes in cluster.routes; "+
			"if the node has moved, list its new address there", c.nodeName, saved.OwnRoute)
	}
	if len(c.cfg.Routes) < config.MinClusterSize {
		ownRoute = "" // It may be a name for all nodes, which need not lead to this one at the next start.
	}
	routes := slices.Sorted(slices.Values(c.cfg.Routes))
	if !slices.Equal(routes, saved.Routes) || ownRoute != saved.OwnRoute || ownIP != saved.OwnIP {
		if len(addresses) > 0 && haveRoutesChanged(routes, saved.Routes, addresses) {
			clear(addresses)
			err = nodestore.SaveMemberAddresses(b.storeDir, addresses)
		}
		saved.Routes = routes
		saved.OwnRoute = ownRoute
		saved.OwnIP = ownIP
		if err == nil {
			err = nodestore.SaveIdentity(b.storeDir, saved)
		}
	}
	c.savedAddresses.Store(&addresses)
	c.identity = &identity{saved: saved, admission: &admission{
		name: c.nodeName, token: c.cfg.Token, log: b.log, reachableNodes: b.reachableNodes, clusterID: saved.ClusterID,
		decisionByID: map[string]decision{}, hasGreeted: map[string]bool{}, changed: make(chan struct{}),
		routeIDByName: map[string]string{}, heardByID: map[string]heardIntroduction{},
	}}
	opts.CustomRouterAuthentication = c.identity.admission
	return err
}

// haveRoutesChanged compares sorted routes with the saved ones. If a directory has none, as in format 2, they count as
// changed unless they name a member.
func haveRoutesChanged(routes, savedRoutes []string, addressByName map[string]string) bool {
	if savedRoutes != nil {
		return !slices.Equal(routes, savedRoutes)
	}
	return !slices.ContainsFunc(slices.Collect(maps.Values(addressByName)), func(address string) bool { return slices.Contains(routes, address) })
}

// hasBeenMember reports whether this node has seen itself among the members, in this run or an earlier one.
func (c *embeddedCluster) hasBeenMember() bool { return *c.savedAddresses.Load() != nil }

// knownAddresses returns cluster.routes and the saved addresses of the members.
func (c *embeddedCluster) knownAddresses() []string {
	addresses := slices.AppendSeq(slices.Clone(c.cfg.Routes), maps.Values(*c.savedAddresses.Load()))
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// greetBeforeStart returns an error if this node would join two clusters, or be the second with its name. The server
// must exist, but not have started. It waits while other nodes may still have a route to this node's previous process.
func (b *Broker) greetBeforeStart(ctx context.Context) error {
	c := b.cluster
	c.identity.serverID = b.srv.ID()
	deadline := time.Now().Add(duplicateNameTimeout)
	for {
		isLastAttempt := time.Now().After(deadline)
		duplicate, err := c.greetAll(ctx)
		switch {
		case err != nil || duplicate == "":
			return cmp.Or(err, ctx.Err())
		case isLastAttempt:
			return c.duplicateNameError(duplicate)
		}
		select {
		case <-time.After(greetingInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// greetAll is one attempt of greetBeforeStart. It returns a name that the replies give to two servers, or "".
func (c *embeddedCluster) greetAll(ctx context.Context) (duplicate string, _ error) {
	addresses := c.knownAddresses()
	replies := make([]*introduction, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() { _, replies[i] = c.identity.sendGreeting(ctx, c.options, address) })
	}
	wg.Wait()
	savedID := c.identity.saved.ClusterID
	view := c.identity.introduce() // It grows with each reply.
	for i, reply := range replies {
		if reply == nil {
			continue
		}
		c.identity.judge(reply)
		switch {
		case savedID != "" && reply.ClusterID != savedID: // No stranger or new node keeps a member from starting.
			if reply.ClusterID != "" {
				c.dropRoute(addresses[i])
			}
		case view.isOtherCluster(reply):
			return "", fmt.Errorf("cluster.routes leads to two different clusters (founded at %s and at %s; %s belongs to the second); "+
				"list only nodes of the cluster that this node should join", view.ClusterID, reply.ClusterID, addresses[i])
		case reply.Name == view.Name:
			return "", c.duplicateNameError(reply.Name)
		case view.findDuplicateName(reply) != "":
			duplicate = view.findDuplicateName(reply)
		default:
			view.ClusterID = cmp.Or(view.ClusterID, reply.ClusterID)
			maps.Copy(view.ServerIDByName, reply.ServerIDByName)
		}
	}
	return duplicate, nil
}

// dropRoute keeps the server from dialing address, unless that is its only one, which JetStream needs. The server would
// tell the other members about each attempt, and they would then keep dialing the address too.
func (c *embeddedCluster) dropRoute(address string) {
	routes := slices.DeleteFunc(slices.Clone(c.options.Routes), func(route *url.URL) bool { return route.Host == address })
	if len(routes) > 0 {
		c.options.Routes = routes
	}
}

// duplicateNameError explains why this node cannot run while two servers have the given name.
func (c *embeddedCluster) duplicateNameError(name string) error {
	switch {
	case name != c.nodeName:
		return fmt.Errorf("this node reaches two running nodes named %s, so one of them may be part of a copy of the cluster; "+
			"list only the nodes of one cluster in cluster.routes", name)
	case c.hasBeenMember():
		return fmt.Errorf("this data directory is a copy of the running node %s, or that node has replaced it; "+
			"to run a copy of a cluster, list only the copy's nodes in cluster.routes; "+
			"to add a node, give it a new cluster.name and an empty data directory", name)
	}
	return fmt.Errorf("the name %s is already used by a running node of the cluster; "+
		"set another cluster.name and empty this node's data directory, or stop the other node if this one replaces it", name)
}

// startGreetings responds to the introductions of other nodes, and sends this node's until stopGreetings is called.
func (b *Broker) startGreetings() error {
	i := b.cluster.identity
	_, err := b.SystemConn.Subscribe(greetingSubject, func(m *nats.Msg) {
		other := decodeIntroduction(m.Data)
		switch {
		case other == nil:
		case m.Reply != "":
			i.judge(other)
			_ = m.Respond(i.introduceCluster().encode()) // After an error, the other node greets again.
		case slices.Contains(other.DuplicateIDs, i.serverID):
			i.failure.Store(new(b.cluster.duplicateNameError(i.name)))
		default:
			i.recordNeighbor(other)
			i.judge(other)
		}
	})
	var ctx context.Context
	ctx, i.stop = context.WithCancel(context.Background())
	i.wg.Go(func() { b.keepIdentity(ctx) })
	return err
}

func (b *Broker) stopGreetings() {
	if i := b.cluster.identity; i != nil && i.stop != nil {
		i.stop()
		i.wg.Wait()
	}
}

// keepIdentity runs a greeter for each known address, introduces this node on its routes, and saves the cluster's ID.
func (b *Broker) keepIdentity(ctx context.Context) {
	i := b.cluster.identity
	stopByAddress := map[string]context.CancelFunc{}
	for ticks := time.Tick(greetingInterval); ctx.Err() == nil; awaitTick(ctx, ticks) {
		addresses := b.cluster.knownAddresses()
		for address, stop := range stopByAddress {
			if !slices.Contains(addresses, address) {
				stop()
				delete(stopByAddress, address)
			}
		}
		for _, address := range addresses {
			if stopByAddress[address] == nil {
				ctx, stop := context.WithCancel(ctx)
				stopByAddress[address] = stop
				i.wg.Go(func() { b.greetRegularly(ctx, address) })
			}
		}
		if i.saved.ClusterID == "" {
			b.chooseClusterID(ctx)
		}
		own := i.introduce()
		_ = b.SystemConn.Publish(greetingSubject, own.encode()) // It fails only after the connection has closed.
		if own.ClusterID == i.saved.ClusterID {
			continue
		}
		next := i.saved
		next.ClusterID = own.ClusterID
		if err := nodestore.SaveIdentity(b.storeDir, next); err != nil {
			b.log.Warn("failed to save the ID of the cluster", "err", err)
			continue
		}
		i.saved = next
	}
}

// chooseClusterID gives the cluster an ID, if this node is the leader and all members have introduced themselves. The
// ID is the time at which the cluster has created its first stream, so a later leader would choose the same.
func (b *Broker) chooseClusterID(ctx context.Context) {
	if g, exists := b.MetaGroup(); !exists || g.Leader != g.ID || !b.cluster.identity.haveAllGreeted(g) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, clusterProbeTimeout)
	defer cancel()
	if s, err := b.JS.Stream(ctx, healthStreamName); err == nil { // probeCluster creates it.
		b.cluster.identity.proposeClusterID(s.CachedInfo().Created.UTC().Format(time.RFC3339Nano))
	}
}

// greetRegularly greets the node at address whenever this node has no route to it. This node fails if the other keeps
// reporting another server under its name, unless it has a majority.
func (b *Broker) greetRegularly(ctx context.Context, address string) {
	c := b.cluster
	var serverID string
	var duplicateSince time.Time
	for ticks := time.Tick(greetingInterval); ctx.Err() == nil; awaitTick(ctx, ticks) {
		own := c.identity.introduce()
		var reply *introduction
		if !c.identity.isConnected(serverID) {
			serverID, reply = c.identity.sendGreeting(ctx, c.options, address)
		}
		if reply != nil {
			c.identity.judge(reply)
		}
		isOwnCluster := reply != nil && (own.ClusterID == "" || own.ClusterID == reply.ClusterID)
		if !isOwnCluster || own.findDuplicateName(reply) != own.Name || b.checkMajority() == nil {
			duplicateSince = time.Time{}
			continue
		}
		duplicateSince = cmp.Or(duplicateSince, time.Now())
		if time.Since(duplicateSince) > duplicateNameTimeout {
			c.identity.failure.Store(new(c.duplicateNameError(own.Name)))
		}
	}
}

// awaitTick returns at the next tick, or when ctx is done.
func awaitTick(ctx context.Context, ticks <-chan time.Time) {
	select {
	case <-ticks:
	case <-ctx.Done():
	}
}
