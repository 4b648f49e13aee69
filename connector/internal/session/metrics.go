package session

import (
	"sync/atomic"

	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

// NoVersionLabel is the version label of a connection that has not logged in yet.
const NoVersionLabel = "none"

// Stats are the counters that all connections of a server share.
type Stats struct {
	LateAcks             atomic.Uint64                         // ACKs for messages that had already been requeued
	ConnsClosedForMemory atomic.Uint64                         // connections closed because of memory_limit
	SlowConsumerEvents   atomic.Uint64                         // how often a message did not fit within limits.pending_bytes
	DeadLetters          [transaction.NumReasons]atomic.Uint64 // messages moved to a dead-letter queue, by reason
	LostReplies          atomic.Uint64                         // replies that arrived after their subscription had ended
	LateReplies          atomic.Uint64                         // replies that STOMP responders sent after the deadline
}

// AddToSample adds the connection's gauges to sample.
func (c *Conn) AddToSample(sample *metrics.Sample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unregistered {
		return
	}
	labels := metrics.ConnLabels{Transport: c.transport.String(), Version: NoVersionLabel}
	if !c.loginInfo.connectedAt.IsZero() {
		labels.Version = c.version.String()
	}
	sample.Connections[labels]++
	for _, s := range c.subs {
		sample.SubscriptionsByPattern[s.route.Pattern.String()]++
	}
	sample.PendingReceipts += c.receipts.Len()
	sample.PendingBytes += c.outbox.BufferedBytes()
	sample.UnackedMessages += c.unackedCount
}
