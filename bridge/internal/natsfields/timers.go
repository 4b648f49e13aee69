package natsfields

import (
	"time"
	_ "unsafe" // for go:linkname

	"github.com/nats-io/nats-server/v2/server"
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

// SendHeartbeatIfIdle makes a leader send a heartbeat if it has stored no entry since the given time, and got no such
// call either. The leader's own timer then sends none for a second. A leader that is busy is left alone.
func SendHeartbeatIfIdle(node server.RaftNode, since time.Time) {
	if node.State() != server.Leader {
		return
	}
	r := as[raft](node)
	if r == nil || !raftMu.in(r).TryLock() {
		return
	}
	isIdle := raftActiveAt.in(r).Before(since)
	if isIdle {
		*raftActiveAt.in(r) = time.Now()
	}
	raftMu.in(r).Unlock()
	if isIdle {
		node.SendHeartbeat()
	}
}
