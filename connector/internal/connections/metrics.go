package connections

import (
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/router"
)

// rejectReason is the reason why a new connection was refused.
type rejectReason uint8

const (
	rejectReasonConnLimit rejectReason = iota // limits.connections is reached; CONNECT gets an ERROR
	rejectReasonConnFlood                     // too many connections have not logged in; closed without an ERROR
	rejectReasonStopping                      // the server is stopping or drained; closed at once
	numRejectReasons
)

var rejectReasonNames = [numRejectReasons]string{"connection_limit", "connection_flood", "stopping"}

// Sample returns the metrics of all connections, past and present.
func (r *Registry) Sample() metrics.Sample {
	m := metrics.Sample{
		Connections:                make(map[metrics.ConnLabels]int),
		AcceptedConns:              make(map[string]uint64),
		RejectedConns:              make(map[string]uint64),
		SubscriptionsByPattern:     make(map[string]int),
		SlowConsumerEventsByAction: map[string]uint64{"close": 0, "drop": 0},
		LateAcks:                   r.env.Stats.LateAcks.Load(),
		ExpiredMessages:            r.env.Stats.ExpiredMessages.Load(),
		DeadLettersByReason:        make(map[string]uint64),
		PublishersPaused:           r.env.MemoryGuard.Paused(),
		ConnsClosedForMemory:       r.env.Stats.ConnsClosedForMemory.Load(),
		FrameAndTxBytes:            r.env.MemoryBudget.ReservedBytes(),
		DroppedReplies: map[string]uint64{
			"late": 0, "no_address": 0, "unsubscribed": r.env.Stats.LostReplies.Load(),
			"after_deadline": r.env.Stats.LateReplies.Load(),
		},
	}
	for reason := range transaction.NumReasons {
		m.DeadLettersByReason[reason.String()] = r.env.Stats.DeadLetters[reason].Load()
	}
	m.OverflowBytes, m.OverflowSubscriptions = r.env.Overflow.Usage()
	m.SlowConsumerEventsByAction[r.env.Limits.SlowConsumer] = r.env.Stats.SlowConsumerEvents.Load()
	for transport := range session.NumTransports {
		for _, version := range []string{session.NoVersionLabel, frame.V10.String(), frame.V11.String(), frame.V12.String(), session.NATSVersionLabel} {
			m.Connections[metrics.ConnLabels{Transport: transport.String(), Version: version}] = 0
		}
	}
	for p := 1; p < session.NumPatterns; p++ {
		m.SubscriptionsByPattern[router.Pattern(p).String()] = 0
	}
	r.mu.Lock()
	trafficTotals := r.closedConnTraffic
	for c := range r.conns {
		// This loop mostly waits for cache misses. It is faster if the counters are read before AddToSample takes the
		// connection's lock (see BenchmarkScrape).
		trafficTotals.Add(c.Traffic(), c.Transport())
		c.AddToSample(&m)
	}
	for transport, n := range r.acceptedByTransport {
		m.AcceptedConns[session.Transport(transport).String()] = n
	}
	r.mu.Unlock()
	for reason := range r.rejectedByReason {
		m.RejectedConns[rejectReasonNames[reason]] = r.rejectedByReason[reason].Load()
	}
	trafficTotals.CopyTo(&m)
	return m
}
