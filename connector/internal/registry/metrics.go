package registry

import (
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/session"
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

// Sample returns the metrics of all connections, past and present.
func (r *Registry) Sample() metrics.Sample {
	m := metrics.Sample{
		Connections:   make(map[metrics.Kind]int),
		Accepted:      make(map[string]uint64),
		Rejected:      make(map[string]uint64),
		Subscriptions: make(map[string]int),
		SlowConsumers: map[string]uint64{"close": 0, "drop": 0},
		LateAcks:      r.env.Stats.LateAcks.Load(),
		DeadLetters:   make(map[string]uint64),
		MemoryPaused:  r.env.MemoryGuard.Paused(),
		Shed:          r.env.Stats.ClosedForMemory.Load(),
		Unfinished:    r.env.MemoryBudget.Taken(),
		DroppedReplies: map[string]uint64{
			"late": 0, "no_address": 0, "unsubscribed": r.env.Stats.LostReplies.Load(), "after_deadline": r.env.Stats.LateReplies.Load(),
		},
	}
	for reason := range redo.Reasons {
		m.DeadLetters[reason.String()] = r.env.Stats.DeadLetters[reason].Load()
	}
	m.SlowConsumers[r.env.Limits.SlowConsumer] = r.env.Stats.SlowConsumerEvents.Load()
	for via := range traffic.NumTransports {
		for _, version := range []string{session.NoVersion, frame.V10.String(), frame.V11.String(), frame.V12.String()} {
			m.Connections[metrics.Kind{Transport: via.String(), Version: version}] = 0
		}
	}
	for p := 1; p < traffic.NumPatterns; p++ {
		m.Subscriptions[router.Pattern(p).String()] = 0
	}
	r.mu.Lock()
	sums := r.past
	for c := range r.conns {
		c.AddToSample(&m)
		sums.Add(c.Traffic(), c.Transport())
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
