package queue

import (
	"maps"
	"slices"
	"time"
)

// replicaInactivityTimeout is how long a replica may be inactive before it counts as absent. The leader contacts it
// every second. NATS itself takes minutes to mark a killed server as offline.
const replicaInactivityTimeout = 5 * time.Second

// Replica is the copy of a queue on one NATS server.
type Replica struct {
	Server   string
	IsLeader bool
	IsActive bool // The server is the leader, or has been in contact with the leader recently.
}

// Replicas returns the queue's replicas, the leader first. It returns nil for a bound queue, and for a queue without a
// leader, because JetStream then has no information about the replicas.
func (q *State) Replicas() []Replica {
	c := q.cluster
	if c == nil || c.Leader == "" {
		return nil
	}
	replicas := []Replica{{Server: c.Leader, IsLeader: true, IsActive: true}}
	for _, r := range c.Replicas {
		replicas = append(replicas, Replica{Server: r.Name, IsActive: !r.Offline && r.Active > 0 && r.Active < replicaInactivityTimeout})
	}
	return replicas
}

// AbsentServers returns the sorted names of the cluster's servers that hold queue replicas and have not been in contact
// with any queue's leader recently.
func (l Listing) AbsentServers() []string {
	isActiveByServerName := make(map[string]bool)
	for _, q := range l.entries() {
		for _, r := range q.Replicas() {
			isActiveByServerName[r.Server] = isActiveByServerName[r.Server] || r.IsActive
		}
	}
	maps.DeleteFunc(isActiveByServerName, func(_ string, isActive bool) bool { return isActive })
	return slices.Sorted(maps.Keys(isActiveByServerName))
}
