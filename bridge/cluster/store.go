package cluster

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

const (
	// A cluster node inspects its store periodically. The interval is inspectIntervalPerStream times the number of
	// streams, but at least minInspectInterval. While the store is empty or not healthy, the interval is halved.
	minInspectInterval       = 2 * time.Second
	inspectIntervalPerStream = 5 * time.Millisecond
	// A follower of a busy stream is often a few log entries behind. Within these limits, it could still take over.
	maxReplicaSilence = 3 * time.Second
	maxReplicaLag     = 1000
)

// Store is the state of a node's embedded NATS server.
type Store struct {
	// UsedBytes is the size of the streams on disk. FreeBytes and TotalBytes describe the disk, and are 0 if it cannot
	// be examined or has no limit.
	UsedBytes  int64 `json:"used_bytes"`
	FreeBytes  int64 `json:"free_bytes"`
	TotalBytes int64 `json:"total_bytes"`
	// StreamCount is the number of streams of which the node holds a replica, and LeadingCount the number that it
	// leads. NotCurrentCount is the number of streams for which the stream's replica or a consumer's replica is behind
	// or missing, or has yet to be compared after a crash.
	StreamCount     int `json:"streams"`
	LeadingCount    int `json:"leading"`
	NotCurrentCount int `json:"not_current"`
	// IsCurrent is true if the node has caught up with the metadata and with all of its streams.
	IsCurrent bool `json:"current"`
	// IncompleteCount is the number of streams that the node leads and that have fewer replicas than configured.
	IncompleteCount int `json:"incomplete"`
	// SpareCount is the number of further replicas that each stream which the node leads can lose and keep its
	// majority. It has no meaning if LeadingCount is 0.
	SpareCount int `json:"spare"`
	// ReplicaPeerIDs identifies the other nodes that hold replicas of the streams that the node leads. If one of these
	// nodes is no longer a member, its replicas have yet to be moved. This check works even if the other fields predate
	// the node's removal.
	ReplicaPeerIDs []string `json:"replica_peers"`
	// DifferentReplicas names the streams in which the node's replica differs from that of another node. Each value
	// lists the nodes' message counts.
	DifferentReplicas map[string]string `json:"different_replicas"`
	// Leaderless holds the streams whose replica on the node hears no leader, by name. NotCurrentLeaderless names those
	// of them that count in NotCurrentCount. Older versions lack both.
	Leaderless           map[string]leaderlessStream `json:"leaderless,omitempty"`
	NotCurrentLeaderless []string                    `json:"not_current_leaderless,omitempty"`

	replicaByGroup map[string]replica // the node's current replicas, by Raft group
}

// InspectStore returns the state of the embedded server, or nil for an external server. Its cost grows with the number
// of streams.
func InspectStore(b *broker.Broker) *Store {
	srv := b.EmbeddedServer()
	if srv == nil {
		return nil
	}
	var s Store
	s.FreeBytes, s.TotalBytes = b.DiskSpace()
	if !b.IsCluster() {
		if info, err := srv.Jsz(nil); err == nil {
			s.UsedBytes, s.StreamCount, s.LeadingCount, s.IsCurrent = int64(info.Store), info.Streams, info.Streams, true
		}
		return &s
	}
	// The indexes are read first, so that each stream's state includes all entries up to its index.
	groups := srv.Raftz(&server.RaftzOptions{AccountFilter: server.DEFAULT_GLOBAL_ACCOUNT})
	info, err := srv.Jsz(&server.JSzOptions{Streams: true, Config: true, RaftGroups: true})
	if err != nil || info.Disabled {
		return &s
	}
	laterGroups := srv.Raftz(&server.RaftzOptions{AccountFilter: server.DEFAULT_GLOBAL_ACCOUNT})
	s.UsedBytes, s.StreamCount = int64(info.Store), info.Streams
	healthErrors, isStreamBehind := srv.Healthz(&server.HealthzOptions{Details: true}).Errors, map[string]bool{}
	// If another node fails to create its replica of a consumer, the cluster's leader reports this error until it
	// restarts, although its own replica works.
	healthErrors = slices.DeleteFunc(healthErrors, func(e server.HealthzError) bool {
		return e.Consumer != "" && strings.Contains(e.Error, server.NewJSClusterNotAssignedError().Description)
	})
	for _, e := range healthErrors {
		if e.Stream != "" {
			isStreamBehind[e.Stream] = true
		}
	}
	s.NotCurrentCount, s.IsCurrent = len(isStreamBehind), len(healthErrors) == 0
	s.replicaByGroup = map[string]replica{}
	for _, account := range info.AccountDetails {
		if account.Id == server.DEFAULT_GLOBAL_ACCOUNT {
			s.Leaderless = findLeaderless(account.Streams, b.NodeName(), b.Members().SelfID)
		}
		for i := range account.Streams {
			stream := &account.Streams[i]
			if stream.Cluster == nil || stream.Cluster.Leader == b.NodeName() {
				s.addLedStream(stream)
			}
			if _, isLeaderless := s.Leaderless[stream.Name]; isLeaderless && isStreamBehind[stream.Name] {
				s.NotCurrentLeaderless = append(s.NotCurrentLeaderless, stream.Name)
			}
			if g, exists := (*groups)[account.Id][stream.RaftGroup]; exists && !isStreamBehind[stream.Name] {
				s.replicaByGroup[stream.RaftGroup] = replica{
					AppliedIndex: g.Applied, LastSeq: stream.State.LastSeq, MessageCount: stream.State.Msgs, Bytes: stream.State.Bytes,
					FirstSeq: stream.State.FirstSeq, commitIndex: max(g.Committed, (*laterGroups)[account.Id][stream.RaftGroup].Committed),
					mayDiffer: stream.Config.Retention == server.InterestPolicy,
					name:      nodestore.DescribeStream(stream.Name, stream.Config.Metadata[nodestore.QueueMetadataKey]),
				}
			}
		}
	}
	return &s
}

// addLedStream counts a stream that this node leads. A stream is also incomplete while it moves a replica.
func (s *Store) addLedStream(stream *server.StreamDetail) {
	c := cmp.Or(stream.Cluster, &server.ClusterInfo{})
	isIncomplete, voterCount, currentCount := len(c.Replicas)+1 < stream.Config.Replicas || c.Desired != nil, 1, 1
	for _, replica := range c.Replicas {
		if isIncomplete = isIncomplete || replica.Pending; !replica.Pending {
			voterCount++
		}
		if !replica.Pending && !replica.Offline && (replica.Current || replica.Active < maxReplicaSilence && replica.Lag < maxReplicaLag) {
			currentCount++
		}
		if !slices.Contains(s.ReplicaPeerIDs, replica.Peer) {
			s.ReplicaPeerIDs = append(s.ReplicaPeerIDs, replica.Peer)
		}
	}
	if spareCount := currentCount - (voterCount/2 + 1); s.LeadingCount == 0 || spareCount < s.SpareCount {
		s.SpareCount = spareCount
	}
	s.LeadingCount++
	if isIncomplete {
		s.IncompleteCount++
	}
}

func inspectInterval(streamCount int) time.Duration {
	return max(minInspectInterval, time.Duration(streamCount)*inspectIntervalPerStream)
}

// watchStore keeps m.store up to date until ctx is done. It has its own goroutine, so that a slow disk does not delay
// the reports and make the node look down.
func (m *Monitor) watchStore(ctx context.Context) {
	check := crashCheck{}
	for _, group := range m.cfg.Broker.UncheckedGroups {
		check[group] = &replicaCheck{}
	}
	for wasHealthy, omittedSince := false, (time.Time{}); ; {
		own := sample{Node: m.cfg.Broker.NodeName(), TakenAt: time.Now(), HasCrashed: len(m.cfg.Broker.UncheckedGroups) > 0, receivedAt: time.Now()}
		store := InspectStore(m.cfg.Broker)
		own.ReplicaByGroup = store.replicaByGroup
		own.HasHeldReplicas = m.cfg.Broker.HasHeldReplicas()
		m.publish(sampleSubject, own)
		m.mu.Lock()
		waitingCount, loss := check.update(own.ReplicaByGroup, m.samples, time.Now())
		m.mu.Unlock()
		store.NotCurrentCount += waitingCount
		store.IsCurrent = store.IsCurrent && waitingCount == 0 && loss == nil
		if store.IsCurrent && !own.HasHeldReplicas || loss != nil {
			m.cfg.Broker.RecordComparison(loss)
		}
		isHealthy := store.IsCurrent && store.IncompleteCount == 0 && len(store.Leaderless) == 0
		interval := inspectInterval(store.StreamCount)
		if !isHealthy || store.StreamCount == 0 {
			interval /= 2
		}
		// A stream that is just being created or deleted looks unhealthy, so a first bad result needs confirmation.
		if isHealthy || !wasHealthy {
			m.mu.Lock()
			store.DifferentReplicas = m.samples.findDifferences(own)
			m.store = *store
			m.mu.Unlock()
		}
		wasHealthy = isHealthy
		omittedSince = m.trackMembership(omittedSince)
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}
