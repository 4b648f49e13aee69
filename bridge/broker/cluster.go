package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/config"
)

// ErrNoMajority means that this node is in contact with too few of the cluster's nodes to store or deliver messages.
// It wraps ErrNotReady.
var ErrNoMajority = fmt.Errorf("%w: waiting for a majority of the cluster", ErrNotReady)

const (
	// defaultClusterReplicas is the replica count of a cluster's streams for `nats.replicas: auto`.
	defaultClusterReplicas = 3
	// clusterCheckInterval is how often WatchCluster checks the routes and the disk.
	clusterCheckInterval = 100 * time.Millisecond
	// MaxElectionDuration is the longest time that JetStream needs for one attempt to replace a failed leader. The
	// followers wait for a random time of 4 to 9 s, and then vote. After a tie, they start again. The natstomp program
	// has shorter timers (see ShortenElections), with which this is only an upper bound.
	MaxElectionDuration = 9100 * time.Millisecond
	// maxRefusedVoteDelay is added to an election if the first candidate lacks recent messages. The other follower then
	// refuses its vote, and becomes a candidate within this time.
	maxRefusedVoteDelay = 800 * time.Millisecond
	// clusterProbeTimeout limits one attempt of probeCluster. JetStream does not respond while it elects a leader.
	clusterProbeTimeout = time.Second
	// handoverTimeout limits how long a stopping node waits for the other nodes to take over.
	handoverTimeout = 2 * time.Second
)

// embeddedCluster is the state of a Broker whose embedded server is part of a cluster.
type embeddedCluster struct {
	cfg      config.Cluster
	nodeName string
	// address is the result of ClusterAddress, and options has the options with which the server has started.
	address string
	options *server.Options
	// members is set before Start returns. savedAddresses is the content of the data directory's list of members.
	members        atomic.Pointer[Members]
	savedAddresses atomic.Pointer[map[string]string]
	identity       *identity
	// barrierConn responds to the barriers of all nodes.
	barrierConn *nats.Conn
	// handedOver is closed when the server has asked other nodes to lead its streams, and has given them time to do so.
	handedOver     chan struct{}
	handedOverOnce sync.Once
	lameDuckWG     sync.WaitGroup // tracks the goroutine that HandOverLeadership starts, which ends with the server
	isHandingOver  atomic.Bool
	// diskStalls has the results of the disk watchdog, and yielding is the state of YieldLeaders.
	diskStalls stallHistory
	yielding   yieldingMembers
	// diskAlarm is the most recent report of a node whose disk is full, or nil.
	diskAlarm atomic.Pointer[diskAlarm]
	// wasCompared and loss are set by RecordComparison.
	wasCompared atomic.Bool
	loss        atomic.Pointer[error]
	hold        replicaHold
	// peerHeldUntilNanos is when the latest call of NoteHeldReplicas ceases to have an effect, in Unix time.
	peerHeldUntilNanos atomic.Int64
}

// IsCluster reports whether the embedded server is part of a cluster.
func (b *Broker) IsCluster() bool { return b.cluster != nil }

// IsShared reports whether other nodes may use the same streams, which is the case in a cluster and with external
// NATS. Requests can then be lost, and the streams outlive this process.
func (b *Broker) IsShared() bool { return b.IsCluster() || b.IsExternal() }

// NodeName returns this node's name in the cluster, or "" if the embedded server is not part of a cluster.
func (b *Broker) NodeName() string {
	if !b.IsCluster() {
		return ""
	}
	return b.cluster.nodeName
}

// reachableNodeCount returns the number of nodes to which this node has a route, plus one for this node.
func (b *Broker) reachableNodeCount() int { return len(b.reachableNodes()) + 1 }

// reachableNodes returns the name of the node at the other end of each route, by server ID. A server gets a new ID at
// every start, so the IDs also reveal a node that has restarted between two calls.
func (b *Broker) reachableNodes() map[string]string {
	names := make(map[string]string)
	routes, _ := b.srv.Routez(nil) // Routez never returns an error.
	for _, route := range routes.Routes {
		if route.NumSubs > 0 { // The server lists a route that it has dialed before the other side accepts it.
			names[route.RemoteID] = route.RemoteName
		}
	}
	return names
}

// checkMajority returns an error that wraps ErrNoMajority if this node reaches too few members of its cluster, or is
// not a member itself.
//
// It counts routes instead of asking for JetStream's leader, because there is no leader for several seconds after a
// node has failed. The remaining nodes must accept that node's clients during this time.
func (b *Broker) checkMajority() error {
	if !b.IsCluster() {
		return nil
	}
	return b.cluster.members.Load().majorityErr
}

// ElectionTimeLeft returns the time until the current round of leader elections ends, after a node of the embedded
// cluster became unreachable. JetStream ignores requests to a stream without a leader, so callers should try again when
// that time is over. Further rounds follow for a refused vote and for a tie.
//
// The result is 0 if no node was lost recently, or if WatchCluster is not running.
func (c *Conn) ElectionTimeLeft() time.Duration {
	lostAt := c.nodeLostAt.Load()
	if lostAt == nil {
		return 0
	}
	for _, roundEnd := range [...]time.Duration{MaxElectionDuration, MaxElectionDuration + maxRefusedVoteDelay, 2 * MaxElectionDuration} {
		if left := roundEnd - time.Since(*lostAt); left > 0 {
			return left
		}
	}
	return 0
}

// WatchCluster calls report whenever this node loses contact with the majority of its cluster or regains it, until ctx
// is done. The error wraps ErrNoMajority or is nil. A node starts without a majority. WatchCluster also tells the other
// nodes while this node's disk is full. It returns immediately if the embedded server is not part of a cluster.
func (b *Broker) WatchCluster(ctx context.Context, report func(error)) {
	ticker := time.NewTicker(clusterCheckInterval)
	defer ticker.Stop()
	var previousNodes map[string]string
	for hadMajority := false; b.IsCluster() && ctx.Err() == nil; {
		nodes := b.reachableNodes()
		b.updateMembers(slices.Collect(maps.Values(nodes)))
		maps.DeleteFunc(previousNodes, func(id, _ string) bool { return nodes[id] != "" })
		if lostNodes := slices.Collect(maps.Values(previousNodes)); len(lostNodes) > 0 {
			for _, c := range b.conns() {
				c.nodeLostAt.Store(new(time.Now()))
			}
			b.replaceLeaders(lostNodes, slices.Collect(maps.Values(nodes)))
		}
		previousNodes = nodes
		if err := b.checkMajority(); hadMajority != (err == nil) {
			hadMajority = err == nil
			report(err)
			if !hadMajority {
				b.stepDown()
			}
		}
		b.raiseDiskAlarmIfFull()
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
}

// probeCluster checks that the cluster works and that this node has caught up with it, and returns the replica count
// for new streams.
func (b *Broker) probeCluster(ctx context.Context) (replicas int, err error) {
	if replicas, err = strconv.Atoi(b.cfg.Replicas); err != nil {
		replicas = defaultClusterReplicas
	}
	switch reachable, size := b.reachableNodeCount(), b.Members().Size; {
	case size < replicas:
		return 0, fmt.Errorf("%w: the cluster has %d nodes, but nats.replicas needs %d", ErrNotReady, size, replicas)
	case b.srv.JetStreamIsCurrent():
	case reachable < size:
		return 0, fmt.Errorf("%w: waiting for the cluster to elect a leader: %d of %d nodes are running, and a new cluster needs all of them",
			ErrNotReady, reachable, size)
	default:
		return 0, fmt.Errorf("%w: waiting for the cluster to elect a leader and send this node the list of queues", ErrNotReady)
	}
	ctx, cancel := context.WithTimeout(ctx, clusterProbeTimeout)
	defer cancel()
	if _, err = b.JS.StreamNameBySubject(ctx, healthSubject); errors.Is(err, jetstream.ErrStreamNotFound) {
		err = b.createHealthStream(ctx, replicas) // This shows that a new cluster can place all replicas.
	}
	if err != nil {
		b.log.Debug("the cluster does not respond yet", "err", err)
		return 0, fmt.Errorf("%w: waiting for the cluster to respond", ErrNotReady)
	}
	return replicas, nil
}

// connectCluster opens the connections that only a cluster node needs.
func (b *Broker) connectCluster(opts *server.Options) (err error) {
	b.updateMembers(nil)
	b.SystemConn, err = nats.Connect("", nats.Name("natstomp-system"), nats.InProcessServer(b.srv), loginOption(opts, systemUser),
		nats.CustomInboxPrefix(internalInboxPrefix), nats.ClosedHandler(b.reportClosed),
		nats.LameDuckModeHandler(func(*nats.Conn) { b.cluster.handedOverOnce.Do(func() { close(b.cluster.handedOver) }) }))
	if err != nil {
		return fmt.Errorf("connecting to the embedded NATS server (system connection): %w", err)
	}
	b.cluster.barrierConn, err = nats.Connect("", nats.Name("natstomp-barrier"), nats.InProcessServer(b.srv), loginOption(opts, internalUser),
		nats.CustomInboxPrefix(internalInboxPrefix), nats.ClosedHandler(b.reportClosed))
	if err != nil {
		return fmt.Errorf("connecting to the embedded NATS server (barrier connection): %w", err)
	}
	_, err = b.SystemConn.Subscribe(diskAlarmSubject, b.cluster.handleDiskAlarm)
	return errors.Join(err, respondToBarriers(b.cluster.barrierConn), b.startGapChecks(), b.startGreetings())
}

// HandOverLeadership makes other nodes the leaders of this node's streams and consumers, so that they need not wait for
// an election timeout when this node stops. It takes about a second, and returns immediately if the node is not part of
// a cluster or has no majority. The node keeps working, but must be stopped soon. Call it at most once.
//
// Call it before requeuing the messages of clients. A new leader does not know which messages were requeued at the old
// leader, and would redeliver them only after the ack wait.
func (b *Broker) HandOverLeadership() {
	if !b.IsCluster() || b.checkMajority() != nil {
		return
	}
	b.cluster.isHandingOver.Store(true)
	b.cluster.lameDuckWG.Go(b.srv.LameDuckShutdown)
	timer := time.NewTimer(handoverTimeout)
	defer timer.Stop()
	select {
	case <-b.cluster.handedOver:
	case <-timer.C:
	}
}
