package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/connector/config"
)

// The members of a cluster are those of JetStream's metadata group, which changes by one node at a time. Its leader
// adds each new node that connects. cluster.routes only says where a node first looks for the others.

const (
	// metaGroupName is the name of the Raft group that holds JetStream's metadata.
	metaGroupName = "_meta_"
	// unreachableSize is the size that a joining node assumes until it hears from a leader. See preventFounding.
	unreachableSize = 100
	// lookupTimeout limits the search for this node's own address in cluster.routes.
	lookupTimeout = 5 * time.Second
	// noPlacementTag keeps JetStream from placing replicas on a server.
	noPlacementTag = "!jetstream"
)

// Members is one node's view of the members of its cluster.
type Members struct {
	// SelfID is the ID by which JetStream knows this node.
	SelfID string
	// IDs holds the sorted IDs of the members. It is empty until the node has heard from a leader. Do not change it.
	IDs []string
	// Size is the number of members, or the number of nodes that a new cluster waits for.
	Size int

	// majorityErr is the result of checkMajority.
	majorityErr error
}

// Members returns the members of the embedded cluster, as WatchCluster has last seen them. It does not block.
func (b *Broker) Members() Members { return *b.cluster.members.Load() }

// MetaGroup returns this node's view of the metadata group, or false if JetStream is not running.
func (b *Broker) MetaGroup() (server.RaftzGroup, bool) {
	const account = server.DEFAULT_SYSTEM_ACCOUNT
	g, exists := (*b.srv.Raftz(&server.RaftzOptions{AccountFilter: account, GroupFilter: metaGroupName}))[account][metaGroupName]
	return g, exists
}

// IncludesSelf reports whether this node belongs to g, or has not heard of any members yet. g.Peers never lists it.
func IncludesSelf(g server.RaftzGroup) bool { return len(g.Peers) < g.Size }

// updateMembers reads the members from the metadata group. reachableNames has the nodes to which this node has a route.
func (b *Broker) updateMembers(reachableNames []string) {
	g, exists := b.MetaGroup()
	if !exists && b.cluster.members.Load() != nil {
		return // JetStream has stopped, which AwaitFailure reports.
	}
	m, isMember := Members{SelfID: g.ID, Size: g.Size}, IncludesSelf(g)
	if g.PIndex > 0 {
		if m.IDs = slices.Collect(maps.Keys(g.Peers)); isMember {
			m.IDs = append(m.IDs, g.ID)
		}
		slices.Sort(m.IDs)
		reachableNames = slices.DeleteFunc(reachableNames, func(name string) bool {
			return !slices.ContainsFunc(m.IDs, func(id string) bool { return g.Peers[id].Name == name })
		})
	}
	advice := "check the addresses, the firewall, cluster.token and cluster.tls"
	if refusal := b.cluster.identity.currentRefusal(); refusal != nil {
		advice += "; " + refusal.Error()
	}
	switch {
	case g.Size >= unreachableSize:
		m.Size = config.MinClusterSize
		m.majorityErr = fmt.Errorf("%w: this node is in contact with %d nodes, but has not heard from the leader of a cluster to join; "+
			"%s (to found a new cluster without any stored messages, start with an empty data directory and list all nodes in cluster.routes, "+
			"this one as in cluster.advertise)", ErrNoMajority, len(reachableNames), advice)
	case !isMember:
		m.majorityErr = fmt.Errorf("%w: this node is not a member yet; a name that was removed can join again after 5 minutes", ErrNoMajority)
	case len(reachableNames) < m.Size/2:
		m.majorityErr = fmt.Errorf("%w: this node is in contact with %d of the other %d nodes, and needs %d; if they are running, %s",
			ErrNoMajority, len(reachableNames), m.Size-1, m.Size/2, advice)
	}
	b.cluster.members.Store(&m)
}

// prepareMembership tells the server where the other nodes are, and whether this node may found a cluster.
func (b *Broker) prepareMembership(ctx context.Context, opts *server.Options) error {
	c := b.cluster
	saved, err := nodestore.ReadIdentity(b.storeDir)
	if err != nil {
		return err
	}
	ownRoute, ownIP := findOwnRoute(ctx, c.cfg, saved)
	if err := b.loadIdentity(opts, saved, ownRoute, ownIP); err != nil {
		return err
	}
	for _, address := range *c.savedAddresses.Load() {
		if !slices.ContainsFunc(opts.Routes, func(route *url.URL) bool { return strings.EqualFold(route.Host, address) }) {
			opts.Routes = append(opts.Routes, routeURL(c.cfg, address))
		}
	}
	if ownRoute == "" || len(c.cfg.Routes) < config.MinClusterSize || c.hasBeenMember() || c.identity.saved.ClusterID != "" {
		preventFounding(opts)
	}
	opts.Tags.Add(NodeTag(c.nodeName))
	c.address, c.options = cmp.Or(c.cfg.Advertise, ownRoute, c.cfg.Listen), opts
	// The other nodes would tell each other to dial the source address of this node's connections.
	if listenHost, _, _ := net.SplitHostPort(c.cfg.Listen); !isAnyHost(listenHost) {
		opts.Cluster.Advertise = c.address
	}
	return nil
}

// preventFounding keeps a server with an empty store from becoming the leader before it has joined a cluster.
//
// nats-server expects as many members as it has routes and gateway URLs, and at least two. That many empty servers
// elect one of themselves, even beside a cluster that exists. Gateways are off, so their URLs have no other effect.
func preventFounding(opts *server.Options) {
	opts.Gateway.Gateways = []*server.RemoteGatewayOpts{{URLs: slices.Repeat([]*url.URL{{}}, unreachableSize)}}
}

// findOwnRoute returns the address in cfg.Routes that leads to this node, or "". It also returns the IP address, if it
// has had to look one up. While DNS is unavailable, the result of the previous start stands in.
func findOwnRoute(ctx context.Context, cfg config.Cluster, saved nodestore.Identity) (string, netip.Addr) {
	for _, route := range cfg.Routes {
		if strings.EqualFold(route, cfg.Advertise) || strings.EqualFold(route, cfg.Listen) {
			return route, netip.Addr{}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	listenHost, listenPort, _ := net.SplitHostPort(cfg.Listen) // The addresses have been validated.
	ownIPs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", listenHost)
	for _, route := range cfg.Routes {
		if host, port, _ := net.SplitHostPort(route); port == listenPort {
			ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // Another node's name may not exist yet.
			if len(ips) == 0 && route == saved.OwnRoute {
				ips = append(ips, saved.OwnIP)
			}
			for _, ip := range ips {
				if slices.Contains(ownIPs, ip) || isAnyHost(listenHost) && isLocal(ip) {
					return route, ip
				}
			}
		}
	}
	return "", netip.Addr{}
}

// isAnyHost reports whether a listener on host accepts connections to all addresses of the machine.
func isAnyHost(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// isLocal reports whether ip belongs to this machine.
func isLocal(ip netip.Addr) bool {
	addresses, _ := net.InterfaceAddrs() // After an error, only loopback addresses count.
	return ip.IsLoopback() || slices.ContainsFunc(addresses, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}

// ClusterAddress returns the host:port at which the other nodes reach this node. The host may be empty or unspecified.
func (b *Broker) ClusterAddress() string { return b.cluster.address }

// SaveMembers records where this node looks for the others after a restart, even if cluster.routes is outdated. The map
// has each other member's ClusterAddress by name, or "" if that is unknown. It is not safe for concurrent use.
func (b *Broker) SaveMembers(addressByName map[string]string) error {
	routes, _ := b.srv.Routez(nil) // Routez never returns an error.
	addresses := map[string]string{}
	savedAddresses := *b.cluster.savedAddresses.Load()
	for name, address := range addressByName {
		host, port, _ := net.SplitHostPort(address)
		i := slices.IndexFunc(routes.Routes, func(r *server.RouteInfo) bool { return r.RemoteName == name && r.NumSubs > 0 })
		if isAnyHost(host) && port != "" && i >= 0 {
			host = routes.Routes[i].IP
		}
		if !isAnyHost(host) {
			addresses[name] = net.JoinHostPort(host, port)
		} else if saved := savedAddresses[name]; saved != "" {
			addresses[name] = saved
		}
	}
	if maps.Equal(addresses, savedAddresses) {
		return nil
	}
	err := nodestore.SaveMemberAddresses(b.storeDir, addresses)
	if err == nil {
		b.cluster.savedAddresses.Store(&addresses)
	}
	return err
}

// FailAsRemoved makes the node fail for good, because it was removed while it could not hear of that. It has no effect
// on a new node, which may have the name of a removed one.
func (b *Broker) FailAsRemoved() {
	if b.cluster.hasBeenMember() {
		b.serverLog.wasRemoved.Store(true)
	}
}

// AwaitStandstill tells the other nodes that this one is stopping. It returns when the cluster can no longer respond to
// this node, because it has no majority or all nodes are stopping, or when ctx is done. Without an embedded cluster it
// only waits for ctx. Call it after HandOverLeadership, in place of WatchCluster.
func (b *Broker) AwaitStandstill(ctx context.Context) {
	if !b.IsCluster() {
		<-ctx.Done()
		return
	}
	b.cluster.identity.isStopping.Store(true)
	for ticks := time.Tick(clusterCheckInterval); ctx.Err() == nil; awaitTick(ctx, ticks) {
		nodes := b.reachableNodes()
		b.updateMembers(slices.Collect(maps.Values(nodes)))
		if b.checkMajority() != nil || b.cluster.identity.areAllStopping(nodes) {
			return
		}
	}
}

// NodeTag returns the placement tag that only the named node has.
func NodeTag(name string) string { return fmt.Sprintf("node:%x", name) } // Tags ignore case.

// RefuseNewReplicas keeps JetStream from placing further replicas on this node, until the node restarts.
func (b *Broker) RefuseNewReplicas() error {
	opts := *b.cluster.options // Options.Clone would make the TLS settings look changed.
	opts.Tags = append(slices.Clone(opts.Tags), noPlacementTag)
	return b.srv.ReloadOptions(&opts)
}
