package monitor

import (
	"maps"
	"slices"
	"time"
)

// replicaTimeout is how long a replica may be inactive before it counts as absent. The leader contacts it every second.
// NATS itself takes minutes to mark a killed server as offline.
const replicaTimeout = 5 * time.Second

// AbsentServers returns the sorted names of the cluster's servers that hold queue replicas and have not been in contact
// with any queue's leader recently.
func AbsentServers(queues []Queue) []string {
	activeByServer := make(map[string]bool)
	for i := range queues {
		c := queues[i].cluster
		if c == nil || c.Leader == "" {
			continue // Without a stream leader, JetStream has no information about the replicas.
		}
		activeByServer[c.Leader] = true
		for _, r := range c.Replicas {
			activeByServer[r.Name] = activeByServer[r.Name] || !r.Offline && r.Active > 0 && r.Active < replicaTimeout
		}
	}
	maps.DeleteFunc(activeByServer, func(_ string, isActive bool) bool { return isActive })
	return slices.Sorted(maps.Keys(activeByServer))
}
