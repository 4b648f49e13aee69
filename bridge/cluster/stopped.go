package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// maxLeaderlessBytes limits the size of Store.Leaderless, because a report must fit into a NATS message together
	// with the reports that it relays.
	maxLeaderlessBytes = 1 << 20
	// maxNamedStreams is the number of stopped streams that a problem names.
	maxNamedStreams = 15
)

// featureByStream says what stops with each of natstomp's own streams.
var featureByStream = map[string]string{
	"natstomp_redo":            "COMMITs",
	"KV_" + broker.LockBucket:  "changes to the settings of queues and stored topics",
	"KV_" + broker.LeaseBucket: "queues with selectors, groups or priorities",
	"SESSIONS":                 "session queues",
	"STORE":                    "/topic-store destinations",
	"TOPICS":                   "stored topics",
	"DURABLE_TOPICS":           "topics with durable subscriptions",
}

// leaderlessStream is a stream whose replica on one node hears no leader.
type leaderlessStream struct {
	// Description names the feature, the queue or the stream for operators.
	Description string `json:"name"`
	IsFeature   bool   `json:"feature,omitempty"`
	// PeerIDs identifies the nodes that hold the stream's replicas.
	PeerIDs []string `json:"peers"`
}

// findLeaderless returns the streams that have no leader according to the node with the given name and ID.
func findLeaderless(streams []server.StreamDetail, ownName, ownID string) map[string]leaderlessStream {
	var leaderless []server.StreamDetail
	for _, stream := range streams {
		// A replica that may not campaign keeps the name of a leader that has failed.
		isLiveLeader := func(p *server.PeerInfo) bool { return p.Name == stream.Cluster.Leader && p.Current }
		if c := stream.Cluster; c != nil && c.Leader != ownName && !slices.ContainsFunc(c.Replicas, isLiveLeader) {
			leaderless = append(leaderless, stream)
		}
	}
	// If the list must be cut, all nodes keep the features, and then the same streams.
	slices.SortFunc(leaderless, func(a, b server.StreamDetail) int {
		return cmp.Or(cmp.Compare(featureByStream[b.Name], featureByStream[a.Name]), cmp.Compare(a.Name, b.Name))
	})
	byName := map[string]leaderlessStream{}
	byteCount := 0
	for _, stream := range leaderless {
		l := leaderlessStream{PeerIDs: []string{ownID}}
		if l.Description, l.IsFeature = featureByStream[stream.Name]; !l.IsFeature {
			l.Description = nodestore.DescribeStream(stream.Name, stream.Config.Metadata[nodestore.QueueMetadataKey])
		}
		for _, p := range stream.Cluster.Replicas {
			if p.Peer != ownID && !p.Pending {
				l.PeerIDs = append(l.PeerIDs, p.Peer)
			}
		}
		byteCount += 2*len(stream.Name) + len(l.Description) + 80 // NotCurrentLeaderless repeats the name. The rest is JSON.
		if byteCount > maxLeaderlessBytes {
			break
		}
		byName[stream.Name] = l
	}
	return byName
}

// findStoppedStreams returns the streams for which no running replica hears a leader, and sets s.lacksReplicas.
func (s *Status) findStoppedStreams() map[string]leaderlessStream {
	storeByPeerID := map[string]*Store{}
	for _, n := range s.Nodes {
		if n.State != Down && n.State != NotMember {
			storeByPeerID[n.peerID] = n.Store
		}
	}
	stopped := map[string]leaderlessStream{}
	for _, store := range storeByPeerID {
		for name, stream := range store.Leaderless {
			upCount, leaderlessCount := 0, 0
			for _, id := range stream.PeerIDs {
				if peer := storeByPeerID[id]; peer != nil {
					upCount++
					if _, isLeaderless := peer.Leaderless[name]; isLeaderless {
						leaderlessCount++
					}
				}
			}
			if leaderlessCount == upCount {
				stopped[name] = stream
				s.lacksReplicas = s.lacksReplicas || upCount <= len(stream.PeerIDs)/2
			}
		}
	}
	return stopped
}

// excuseStoppedStreams corrects a store, so that a stream without any leader does not count as behind.
func (s *Store) excuseStoppedStreams(stopped map[string]leaderlessStream) {
	excusedCount := 0
	for _, name := range s.NotCurrentLeaderless {
		if _, isStopped := stopped[name]; isStopped {
			excusedCount++
		}
	}
	s.NotCurrentCount -= excusedCount
	s.IsCurrent = s.IsCurrent || excusedCount > 0 && s.NotCurrentCount == 0
}

// reportStoppedStreams sets s.Stopped, and adds a problem if it is not empty.
func (s *Status) reportStoppedStreams(stopped map[string]leaderlessStream) {
	var queues []string
	for _, stream := range stopped {
		if stream.IsFeature {
			s.Stopped = append(s.Stopped, stream.Description)
		} else {
			queues = append(queues, stream.Description)
		}
	}
	slices.Sort(s.Stopped)
	slices.Sort(queues)
	s.Stopped = append(s.Stopped, queues...)
	if len(s.Stopped) == 0 {
		return
	}
	names := strings.Join(s.Stopped[:min(len(s.Stopped), maxNamedStreams)], "; ")
	if len(s.Stopped) > maxNamedStreams {
		names += fmt.Sprintf("; and %d more", len(s.Stopped)-maxNamedStreams)
	}
	cause := "are electing a leader; if that takes more than a few seconds, read the logs of the nodes"
	if s.lacksReplicas {
		cause = "have stopped, because most of their replicas are on nodes that are down; start those nodes again with their data"
	}
	s.addProblem(warning.StoppedStreams, "streams", !s.lacksReplicas, "some streams %s (affected: %s)", cause, names)
}
