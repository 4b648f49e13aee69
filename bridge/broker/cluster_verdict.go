package broker

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	// missingReplicaTimeout is how long two unchecked replicas that agree wait for a replica that does not respond.
	missingReplicaTimeout = 5 * time.Second
	// A held replica leaves the others maxLeaderlessTime to elect a leader, or minLeaderlessTime if their Raft logs
	// show that they cannot.
	minLeaderlessTime, maxLeaderlessTime = 2 * time.Second, 10 * time.Second
	// lastResortDelay is how long all replicas must have responded before one may lead despite an objection.
	lastResortDelay = 2 * maxLeaderlessTime
)

// verdict says what happens to a held replica.
type verdict int

const (
	mustWait verdict = iota
	mayLead
	mustShareStreamLog
	mustShareConsumerLogs
	needsMissingReplica
)

// heldReplica is what one round of requests has found out about a held replica.
type heldReplica struct {
	gapRequest
	gapResponse // describes the held replica itself
	id          string
	peers       []string // the Raft IDs of the other replicas
	// snapshotIndex is the last entry that the Raft log no longer has.
	snapshotIndex                    uint64
	hasLeader, hasLeaderlessConsumer bool
	responseByPeer                   map[string]gapResponse
}

// isVouchedFor reports whether another replica has received the messages in the gaps, and has removed them too.
func (r *heldReplica) isVouchedFor(other gapResponse) bool {
	return !other.HasMessages && other.LastSeq >= r.Gaps[len(r.Gaps)-1][1]
}

// isStale reports whether another replica would need a snapshot to catch up, which would give it the same gaps.
func (r *heldReplica) isStale(other gapResponse) bool { return other.LogIndex < r.snapshotIndex }

// blocksElection reports whether r has entries that others lack, and no checked replica can get a majority.
func (r *heldReplica) blocksElection() bool {
	indexes := []uint64{r.LogIndex}
	var maxCheckedIndex uint64
	for _, other := range r.responseByPeer {
		indexes = append(indexes, other.LogIndex)
		if other.IsChecked {
			maxCheckedIndex = max(maxCheckedIndex, other.LogIndex)
		}
	}
	slices.Sort(indexes)
	return indexes[0] < r.LogIndex && maxCheckedIndex < indexes[(len(r.peers)+1)/2]
}

// gapCheck is the history of one held replica.
type gapCheck struct {
	// Each time is that of the last round in which its condition held.
	disputedAt, incompleteAt, streamLedAt, consumersLedAt time.Time
	// isWitness marks the peers that had messages in the gaps although the stream had a leader. They count while they
	// are down.
	isWitness map[string]bool
	warnOnce  sync.Once
}

func newGapCheck(now time.Time) *gapCheck {
	return &gapCheck{disputedAt: now, incompleteAt: now, streamLedAt: now, consumersLedAt: now, isWitness: map[string]bool{}}
}

// judge returns the verdict on one round.
func (c *gapCheck) judge(r *heldReplica, now time.Time) verdict {
	if len(r.responseByPeer) < len(r.peers) {
		c.incompleteAt = now
	}
	if r.hasLeader {
		c.streamLedAt = now
	}
	if !r.hasLeader || !r.hasLeaderlessConsumer {
		c.consumersLedAt = now
	}
	// If all replicas have responded for a long time and none can lead, no replica has all messages.
	isLastResort := !r.hasLeader && now.Sub(c.incompleteAt) >= lastResortDelay
	if len(r.Gaps) == 0 || len(r.peers) == 0 || c.isConfirmed(r, isLastResort, now) {
		return mayLead
	}
	canShare := len(r.responseByPeer) >= (len(r.peers)+1)/2
	for _, other := range r.responseByPeer {
		canShare = canShare && (isLastResort || !r.isStale(other) || r.isVouchedFor(other))
	}
	leaderlessTime := now.Sub(c.streamLedAt)
	switch {
	case canShare && (leaderlessTime >= maxLeaderlessTime || leaderlessTime >= minLeaderlessTime && r.blocksElection()):
		c.streamLedAt = now.Add(shareDuration)
		return mustShareStreamLog
	case now.Sub(c.consumersLedAt) >= maxLeaderlessTime:
		c.consumersLedAt = now
		return mustShareConsumerLogs
	case leaderlessTime >= maxLeaderlessTime && c.incompleteAt.Equal(now) && len(r.responseByPeer) > 0:
		return needsMissingReplica
	}
	return mustWait
}

// isConfirmed reports whether a replica may lead. The word of a checked replica is enough. An unchecked one may lack
// the same file, so its word counts only if no other replica objects.
func (c *gapCheck) isConfirmed(r *heldReplica, isLastResort bool, now time.Time) bool {
	isComplete := len(r.responseByPeer) == len(r.peers)
	var isVouchedFor, isDisputed bool
	for _, peer := range r.peers {
		other, hasResponded := r.responseByPeer[peer]
		if !hasResponded {
			isDisputed = isDisputed || c.isWitness[peer]
			continue
		}
		if r.isVouchedFor(other) && other.IsChecked {
			return true
		}
		isVouchedFor = isVouchedFor || r.isVouchedFor(other)
		c.isWitness[peer] = other.HasMessages && (r.hasLeader || c.isWitness[peer])
		// A stale replica still has consumed messages. As a last resort, the replica with the most messages wins.
		hasFewer := cmp.Or(cmp.Compare(other.RemovedCount, r.RemovedCount), cmp.Compare(peer, r.id)) > 0
		isOverruled := isComplete && r.isStale(other) || isLastResort && !other.IsChecked && hasFewer
		isDisputed = isDisputed || other.HasMessages && !isOverruled
	}
	if isDisputed || !isVouchedFor {
		c.disputedAt = now
	}
	return !isDisputed && (isLastResort || isVouchedFor && (isComplete || now.Sub(c.disputedAt) >= missingReplicaTimeout))
}
