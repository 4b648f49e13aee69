package main

import (
	"time"
	_ "unsafe" // for go:linkname

	"github.com/natstomp/natstomp/bridge/broker"
)

// nats-server has no options for its Raft timers, so this file links to its unexported names. The linker checks neither
// that a variable exists nor its type, but TestLinkedNames does.

//go:linkname minElectionTimeout github.com/nats-io/nats-server/v2/server.minElectionTimeout
var minElectionTimeout time.Duration

//go:linkname maxElectionTimeout github.com/nats-io/nats-server/v2/server.maxElectionTimeout
var maxElectionTimeout time.Duration

// shortenElections makes a cluster replace a failed node sooner. Call it before any NATS server starts.
//
// A killed node closes its routes, and the other nodes then call an election at once. The timers matter after a tied
// vote, and if a node goes silent. An idle leader can skip every other heartbeat, so these values let it stall for
// 1.5 s without being replaced. The defaults allow 2 s.
//
// The other timers keep their defaults. Heartbeats, one a second, are the main cost of an idle queue, and a narrower
// range of campaign delays would cause more ties.
func shortenElections() {
	minElectionTimeout, maxElectionTimeout = 3500*time.Millisecond, 5*time.Second
	broker.HasFastElections = true
}
