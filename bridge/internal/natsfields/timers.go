package natsfields

import (
	"time"
	_ "unsafe" // for go:linkname
)

// nats-server has no options for its Raft timers, so this file links to its unexported names. The linker checks neither
// that a variable exists nor its type, but TestLinkedNames does.

//go:linkname minElectionTimeout github.com/nats-io/nats-server/v2/server.minElectionTimeout
var minElectionTimeout time.Duration

//go:linkname maxElectionTimeout github.com/nats-io/nats-server/v2/server.maxElectionTimeout
var maxElectionTimeout time.Duration

// SetElectionTimeout sets the range of the time after which a follower that hears nothing calls an election. It applies
// to all servers of the process. Call it before any of them starts.
func SetElectionTimeout(shortest, longest time.Duration) {
	minElectionTimeout = shortest
	maxElectionTimeout = longest
}
