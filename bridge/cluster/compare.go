package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// sampleSubject is in the system account, like reportSubject.
	sampleSubject = "_natstomp.cluster.sample"
	// maxDifferenceAge is how long current replicas may differ.
	maxDifferenceAge = 10 * time.Second
	// maxDifferences is the number of streams with different replicas that a node reports.
	maxDifferences = 10
)

// replica is the state of one node's copy of a stream.
type replica struct {
	AppliedIndex uint64 `json:"a"` // of the stream's Raft log
	FirstSeq     uint64 `json:"f"`
	LastSeq      uint64 `json:"l"`
	MessageCount uint64 `json:"m"`
	Bytes        uint64 `json:"b"`

	// These fields are set only for this node's replicas.
	name        string // names the stream or its queue for operators
	commitIndex uint64 // the state includes no later entry of the Raft log
	mayDiffer   bool   // the stream has interest retention, with which each replica decides what it keeps
}

func (r replica) removedCount() uint64 { return r.LastSeq - r.MessageCount }

// contradicts reports whether r cannot be a later state of the stream that another node has shown as earlier.
//
// The replicas of a busy stream are never sampled at the same instant. But the number of stored messages (LastSeq) and
// the number of removed ones only grow. A replica that has applied the same log entries cannot be behind in either.
func (r replica) contradicts(earlier replica) bool {
	return r.AppliedIndex >= earlier.AppliedIndex && (r.LastSeq < earlier.LastSeq ||
		r.removedCount() < earlier.removedCount() ||
		r.LastSeq == earlier.LastSeq && r.MessageCount == earlier.MessageCount && r.Bytes != earlier.Bytes)
}

// sample holds the replicas that a node regards as current.
type sample struct {
	Node string `json:"node"`
	// TakenAt is the time on the node's clock before it inspected the replicas.
	TakenAt time.Time `json:"taken_at"`
	// HasCrashed is true if the node has started after a crash.
	HasCrashed bool `json:"crashed,omitempty"`
	// HasHeldReplicas is the result of Broker.HasHeldReplicas.
	HasHeldReplicas bool `json:"held,omitempty"`
	// ReplicaByGroup is keyed by the name of the Raft group, which changes when a stream is recreated.
	ReplicaByGroup map[string]replica `json:"replicas"`

	receivedAt time.Time
}

// sampleHistory holds the recent samples of each other node, oldest first.
type sampleHistory map[string][]sample

// add appends a sample, and drops those that findDifferences no longer needs.
func (h sampleHistory) add(s sample) {
	samples := append(h[s.Node], s)
	for len(samples) > 1 && s.receivedAt.Sub(samples[1].receivedAt) >= maxDifferenceAge {
		samples = samples[1:]
	}
	h[s.Node] = samples
}

// findDifferences compares this node's sample, which it took at own.receivedAt, with samples of the other nodes that
// are at least maxDifferenceAge older. For each stream that differs, it returns the nodes' message counts as a text.
func (h sampleHistory) findDifferences(own sample) map[string]string {
	countsByName := map[string]string{}
	for _, group := range slices.Sorted(maps.Keys(own.ReplicaByGroup)) {
		r, isDifferent := own.ReplicaByGroup[group], false
		countByNode := map[string]uint64{own.Node: r.MessageCount}
		for node, samples := range h {
			latest, isCurrent := samples[len(samples)-1].ReplicaByGroup[group]
			if !isCurrent {
				continue
			}
			countByNode[node] = latest.MessageCount
			isDifferent = isDifferent || slices.ContainsFunc(samples, func(s sample) bool {
				earlier, wasCurrent := s.ReplicaByGroup[group]
				return wasCurrent && own.receivedAt.Sub(s.receivedAt) >= maxDifferenceAge && r.contradicts(earlier)
			})
		}
		if isDifferent && len(countsByName) < maxDifferences {
			var counts []string
			for _, node := range slices.Sorted(maps.Keys(countByNode)) {
				counts = append(counts, fmt.Sprint(countByNode[node], " on ", node))
			}
			countsByName[r.name] = strings.Join(counts, ", ")
		}
	}
	return countsByName
}

func (m *Monitor) handleSample(msg *nats.Msg) {
	s := sample{receivedAt: time.Now()}
	if json.Unmarshal(msg.Data, &s) != nil || s.Node == m.cfg.Broker.NodeName() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples.add(s)
	if s.HasHeldReplicas {
		m.cfg.Broker.NoteHeldReplicas(2 * inspectInterval(m.store.StreamCount))
	}
}

// findDifferentReplicas adds a problem for each stream whose replicas differ according to any node.
func (s *Status) findDifferentReplicas() {
	countsByName := map[string]string{}
	for _, n := range s.Nodes {
		if n.Store != nil {
			maps.Copy(countsByName, n.Store.DifferentReplicas)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(countsByName)) {
		s.addProblem(warning.DifferentReplicas, name, false, "the replicas of %s differ (messages: %s), so messages can be lost; "+
			"stop the node that differs from the others, then %s", name, countsByName[name], broker.ReplaceDataAdvice)
	}
}

// findDifferentSettings adds a warning for each node whose settings differ from those of most nodes. It ignores a
// setting that one of the two nodes does not know, because it runs another version. reports is sorted by name.
func (s *Status) findDifferentSettings(reports []*report) {
	var usual *report
	maxCount := 0
	for _, r := range reports {
		count := 0
		for _, other := range reports {
			if maps.Equal(r.DigestBySetting, other.DigestBySetting) {
				count++
			}
		}
		if count > maxCount {
			usual, maxCount = r, count
		}
	}
	for _, r := range reports {
		var names []string
		for name, digest := range r.DigestBySetting {
			if usualDigest, isKnown := usual.DigestBySetting[name]; isKnown && digest != usualDigest {
				names = append(names, name)
			}
		}
		if slices.Sort(names); len(names) > 0 {
			s.addWarning(warning.DifferentSettings, r.Name, "node %s differs from node %s in %s; "+
				"give all nodes the same configuration, users file and policy", r.Name, usual.Name, strings.Join(names, ", "))
		}
	}
}
