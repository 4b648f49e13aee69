package session

import (
	"sync/atomic"

	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// rejection is why a socket got no session.
type rejection uint8

const (
	rejectedLimit    rejection = iota // told so at the handshake
	rejectedFlood                     // too many of those already: closed at once
	rejectedStopping                  // closed at once
	rejections
)

var rejectionNames = [rejections]string{"connection_limit", "connection_flood", "stopping"}

// Stats are the counters that all connections of a server share.
type Stats struct {
	lateAcks    atomic.Uint64               // ACKs for messages that had already been requeued
	shedding    atomic.Uint64               // connections closed because of memory_limit
	slowDrops   atomic.Uint64               // topic messages that exceeded limits.pending_bytes
	deadLetters [redo.Reasons]atomic.Uint64 // messages moved to a dead-letter queue, by reason
	lostReplies atomic.Uint64               // replies that arrived after their subscription had ended
	lateAnswers atomic.Uint64               // replies that STOMP responders sent after the deadline
}

// Sample returns the metrics of all connections, past and present.
func (r *Registry) Sample() metrics.Sample {
	m := metrics.Sample{
		Connections:   make(map[metrics.Kind]int),
		Accepted:      make(map[string]uint64),
		Rejected:      make(map[string]uint64),
		Subscriptions: make(map[string]int),
		SlowConsumers: map[string]uint64{"close": 0, "drop": 0},
		LateAcks:      r.env.stats.lateAcks.Load(),
		DeadLetters:   make(map[string]uint64),
		MemoryPaused:  r.env.memory.Paused(),
		Shed:          r.env.stats.shedding.Load(),
		Unfinished:    r.env.unfinished.Taken(),
		DroppedReplies: map[string]uint64{
			"late": 0, "no_address": 0, "unsubscribed": r.env.stats.lostReplies.Load(), "after_deadline": r.env.stats.lateAnswers.Load(),
		},
	}
	for reason := range redo.Reasons {
		m.DeadLetters[reason.String()] = r.env.stats.deadLetters[reason].Load()
	}
	m.SlowConsumers[r.env.Limits.SlowConsumer] = r.env.stats.slowDrops.Load()
	for via := range traffic.NumTransports {
		for _, version := range []string{noVersion, frame.V10.String(), frame.V11.String(), frame.V12.String()} {
			m.Connections[metrics.Kind{Transport: via.String(), Version: version}] = 0
		}
	}
	for p := 1; p < traffic.NumPatterns; p++ {
		m.Subscriptions[router.Pattern(p).String()] = 0
	}
	r.mu.Lock()
	sums := r.past
	for c := range r.conns {
		c.sample(&m)
		sums.Add(&c.traffic, c.via)
	}
	for via, n := range r.accepted {
		m.Accepted[traffic.Transport(via).String()] = n
	}
	r.mu.Unlock()
	for reason := range r.rejected {
		m.Rejected[rejectionNames[reason]] = r.rejected[reason].Load()
	}
	sums.CopyTo(&m)
	return m
}

// noVersion is the version of a connection that has had no CONNECTED.
const noVersion = "none"

// sample adds a connection to m.
func (c *Conn) sample(m *metrics.Sample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.left {
		return
	}
	kind := metrics.Kind{Transport: c.via.String(), Version: noVersion}
	if !c.shown.connectedAt.IsZero() {
		kind.Version = c.version.String()
	}
	m.Connections[kind]++
	for _, s := range c.subs {
		m.Subscriptions[s.route.Pattern.String()]++
	}
	m.PendingReceipts += c.receipts.open()
	m.PendingOctets += c.out.Pending()
	m.Unacked += c.unacked
}
