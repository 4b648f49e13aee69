package stream

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/withhold"
	"github.com/natstomp/natstomp/bridge/message"
)

// withhold handles a dead letter that the client may not read. See package withhold. It returns false if the dispatcher
// should take the message back. The dispatcher then stops sending this subscription dead letters from that origin.
func (s *Subscription) withhold(m *nats.Msg, d Delivery) bool {
	s.consecutiveSkippedMessages++
	switch {
	case s.link != nil && s.denyOrigins(m):
		return false
	case s.link == nil && s.DeliveryOptions.IsDeadLetterQueue:
		s.withheld.Add(d, s.Wake)
	default:
		s.postpone(d)
	}
	return true
}

// postpone nacks a withheld message with a delay, during which no subscription fetches it.
func (s *Subscription) postpone(d Delivery) {
	info, _ := message.ParseAckSubject(d.Reply)
	s.client.delayedNacks.Add(d.Reply, time.Now().Add(withhold.Delay(time.Since(info.StoredAt))))
}

// requeueWithheld requeues the dead letters that the client may not read, unless the subscription is still reading past
// them. It then pauses the subscription. See package withhold.
func (s *Subscription) requeueWithheld() {
	if s.withheld.IsEmpty() {
		return
	}
	credit, _ := s.receiver.Credit(0)
	isFetching := s.outstandingMessages > 0 && !s.lastPullWaitsForMessages
	if canReadOn := s.hasBacklog && credit > 0; isFetching || canReadOn {
		if !s.withheld.IsOverdue() {
			return
		}
		if s.consecutiveSkippedMessages >= s.withheld.Len() { // The subscription has found nothing else so far.
			deliveries, _ := s.withheld.Take(false)
			for _, d := range deliveries {
				s.postpone(d)
			}
			return
		}
	}
	s.restartPulls()
	deliveries, pause := s.withheld.Take(credit > 0)
	s.deliveriesToRequeue = append(s.deliveriesToRequeue, deliveries...)
	s.requeueRefusedMessages()
	s.delayNextPull(pause)
}

// restartPulls cancels the open pulls, if there are any, and prepares a new inbox for the next pull.
func (s *Subscription) restartPulls() {
	if s.outstandingMessages == 0 {
		return
	}
	if s.closePulls(); !s.hasOpenPull() {
		_ = s.openInbox() // openInbox fails only if the connection is closed.
	}
}
