package session

import (
	"sync/atomic"

	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

// Stats are the counters that all connections of a server share.
type Stats struct {
	LateAcks           atomic.Uint64               // ACKs for messages that had already been requeued
	ClosedForMemory    atomic.Uint64               // connections closed because of memory_limit
	SlowConsumerEvents atomic.Uint64               // topic messages that exceeded limits.pending_bytes
	DeadLetters        [redo.Reasons]atomic.Uint64 // messages moved to a dead-letter queue, by reason
	LostReplies        atomic.Uint64               // replies that arrived after their subscription had ended
	LateReplies        atomic.Uint64               // replies that STOMP responders sent after the deadline
}

// NoVersion is the version of a connection that has had no CONNECTED.
const NoVersion = "none"

// AddToSample adds a connection to m.
func (c *Conn) AddToSample(m *metrics.Sample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.left {
		return
	}
	kind := metrics.Kind{Transport: c.via.String(), Version: NoVersion}
	if !c.shown.connectedAt.IsZero() {
		kind.Version = c.version.String()
	}
	m.Connections[kind]++
	for _, s := range c.subs {
		m.Subscriptions[s.route.Pattern.String()]++
	}
	m.PendingReceipts += c.receipts.Len()
	m.PendingOctets += c.out.Pending()
	m.Unacked += c.unacked
}
