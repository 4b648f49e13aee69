package broker

import (
	"net"

	"github.com/nats-io/nats.go"
)

// ServerAddress returns the address on which the embedded server listens, even if that port is meant to be closed.
func ServerAddress(b *Broker) net.Addr { return b.srv.Addr() }

// StepDown does what a cluster node does when it loses the majority.
func StepDown(b *Broker) { b.stepDown() }

// HasLoggedDiskFailure reports whether the embedded server has logged that it gave up a store.
func HasLoggedDiskFailure(b *Broker) bool { return b.serverLog.diskFailure.Load() != nil }

// BarrierConn returns the connection on which a cluster node responds to barriers.
func BarrierConn(b *Broker) *nats.Conn { return b.cluster.barrierConn }

// MayUseJournal reports whether the format of a cluster node's data allows a journal.
func MayUseJournal(b *Broker) bool { return b.raftJournal.isAllowed.Load() }

// WasEndConsumed exports wasEndConsumed.
var WasEndConsumed = (*Broker).wasEndConsumed
