package monitor

import (
	"maps"
	"slices"
	"time"
)

// replicaInactivityTimeout is how long a replica may be inactive before it counts as absent. The leader contacts it
// every second. NATS itself takes minutes to mark a killed server as offline.
const replicaInactivityTimeout = 5 * time.Second

// AbsentServers returns the sorted names of the cluster's servers that hold queue replicas and have not been in contact
// with any queue's leader recently.
func (l Listing) AbsentServers() []string {
	isActiveByServerName := make(map[string]bool)
	for _, q := range l.entries() {
		c := q.cluster
		if c == nil || c.Leader == "" {
			continue // Without a stream leader, JetStream has no information about the replicas.
		}
		isActiveByServerName[c.Leader] = true
		for _, r := range c.Replicas {
			isActiveByServerName[r.Name] = isActiveByServerName[r.Name] || !r.Offline && r.Active > 0 && r.Active < replicaInactivityTimeout
		}
	}
	maps.DeleteFunc(isActiveByServerName, func(_ string, isActive bool) bool { return isActive })
	return slices.Sorted(maps.Keys(isActiveByServerName))
}
