package stream

import (
	"time"

	"github.com/natstomp/natstomp/bridge/message"
)

// An idle subscription waits for one message at a time, so that it takes no more than its share of a burst. If messages
// trickle in, each of them then costs a pull request. The only subscription of a queue avoids that with a lingering
// pull, which asks for all of the receiver's credit and stays open for lingerTime.
//
// A lingering pull is never canceled, because it soon ends by itself. Stop waits for its end. A subscription that joins
// the queue waits too, and also for the requeue that Stop performs. In a cluster, a pull also costs a
// Raft entry. Other nodes may have subscriptions there, but JetStream serves waiting pulls in turn, so none is waiting
// while this one gets every delivery. With external NATS, no pull lingers.

const (
	lingerTime = 20 * time.Millisecond
	// minTrickleLength is how many messages must have arrived at most lingerTime apart before a pull lingers. A client
	// that receives only a few messages therefore never waits for a lingering pull when it unsubscribes.
	minTrickleLength = 8
)

// trickle counts the consecutive deliveries that left no backlog and followed each other within lingerTime. It starts
// again if another subscription has had a delivery.
type trickle struct {
	length          int
	lastAt          time.Time
	lastConsumerSeq uint64
}

func (t *trickle) recordDelivery(info *message.DeliveryInfo, now time.Time) {
	if info.ConsumerSequence != t.lastConsumerSeq+1 {
		t.length = 0
	}
	t.lastConsumerSeq = info.ConsumerSequence
	switch {
	case info.DeliveryCount > 1:
		// If a pull expires just when JetStream has picked a message for redelivery, that message goes behind the
		// others. No pull may therefore linger while messages are redelivered.
		*t = trickle{}
	case info.NumPending > 0:
	case now.Sub(t.lastAt) < lingerTime:
		t.length++
		t.lastAt = now
	default:
		t.length = 1
		t.lastAt = now
	}
}

// shouldLinger reports whether the next pull should linger if the subscription is alone.
func (s *Subscription) shouldLinger() bool {
	t := &s.turn.trickle
	return t.length >= minTrickleLength && time.Since(t.lastAt) < lingerTime && s.consumer.IsDispatchable && !s.client.cfg.Broker.IsExternal()
}

// endLingeringUnlessPulling is called after an attempt to send a pull.
func (s *Subscription) endLingeringUnlessPulling() {
	if s.mayLinger = s.mayLinger && s.hasShortPull(); !s.mayLinger {
		s.turn.member.endLingering()
	}
}

// startLingering reports whether the member is alone. If so, new members wait until it calls endLingering.
func (m *rotationMember) startLingering() bool {
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	if m.line.memberCount == 1 && !m.isLingering {
		m.isLingering, m.line.lingerEnded = true, make(chan struct{})
	}
	return m.line.memberCount == 1
}

// endLingering undoes startLingering, if that is necessary.
func (m *rotationMember) endLingering() {
	if !m.isLingering {
		return
	}
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	close(m.line.lingerEnded)
	m.isLingering, m.line.lingerEnded = false, nil
}

// waitWhileOtherLingers blocks a new member until the consumer has no lingering pull, but at most for maxTurnWait.
func (m *rotationMember) waitWhileOtherLingers() {
	m.table.mu.Lock()
	lingerEnded := m.line.lingerEnded
	m.table.mu.Unlock()
	if lingerEnded != nil {
		select {
		case <-lingerEnded:
		case <-time.After(maxTurnWait):
		}
	}
}
