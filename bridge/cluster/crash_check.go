package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// crashCheck finds out whether a node's replicas have lost messages in a crash. NATS takes the messages of a missing
// file for consumed, so such a replica seems to have removed more messages than the others. The map has an entry for
// each Raft group that is still in doubt. Package broker keeps a replica that lacks messages from leading.
type crashCheck map[string]*replicaCheck

// replicaCheck is the check of one replica.
type replicaCheck struct {
	// firstNewSeq is above the sequences of all messages from before the crash. It is 0 until the replica is current.
	firstNewSeq uint64
	// claim is an earlier state of the replica. Another node confirms it by removing as many messages. A busy stream
	// can do that by chance, so the check then continues with a new claim.
	claim        replica
	claimedAt    time.Time
	wasConfirmed bool
}

// update compares the node's current replicas, which were inspected before now, with the samples of the other nodes. It
// returns the number of replicas that await their first confirmation, or an error if one lacks messages.
func (c crashCheck) update(replicaByGroup map[string]replica, h sampleHistory, now time.Time) (waitingCount int, err error) {
	for group, check := range c {
		own, isCurrent := replicaByGroup[group]
		if !isCurrent || own.mayDiffer {
			continue
		}
		if check.firstNewSeq == 0 || own.removedCount() < check.claim.removedCount() {
			check.firstNewSeq, check.claim, check.claimedAt = own.LastSeq+1, own, now
		}
		var witnesses []string
		isConfirmed, isCertain := false, false
		for node, samples := range h {
			switch other, isCurrent := samples[len(samples)-1].ReplicaByGroup[group]; {
			case !isCurrent:
			case other.FirstSeq >= check.firstNewSeq || other.AppliedIndex == own.AppliedIndex && other.removedCount() == own.removedCount():
				delete(c, group)
				isConfirmed = true
			case other.removedCount() >= check.claim.removedCount():
				isConfirmed = true
			case samples[len(samples)-1].HasHeldReplicas:
				// That node may lack messages of another stream. If both exited, the cluster would lose its majority.
			// The other node must have applied every ack and purge behind the claim. Its own clock must have expired
			// the same messages, and already one sample ago, in case that the node has just resumed from a pause.
			case other.AppliedIndex >= check.claim.commitIndex && len(samples) > 1 &&
				samples[len(samples)-2].TakenAt.Sub(check.claimedAt) >= maxDifferenceAge:
				witnesses = append(witnesses, node)
				// A crash of that node can have brought removed messages back, but only after its first message.
				isCertain = isCertain || !samples[len(samples)-1].HasCrashed || other.FirstSeq < check.claim.FirstSeq
			}
		}
		switch {
		case isConfirmed:
			check.claim, check.claimedAt, check.wasConfirmed = own, now, true
		case len(witnesses) >= 2 && !isCertain:
			delete(c, group) // The regular comparison reports the difference.
		case len(witnesses) >= 2:
			slices.Sort(witnesses)
			return 0, fmt.Errorf("this node lacks messages of %s that %s have", own.name, strings.Join(witnesses, " and "))
		case !check.wasConfirmed:
			waitingCount++
		}
	}
	return waitingCount, nil
}
