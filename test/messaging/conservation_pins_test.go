package messaging_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// minAckedPerPin is the number of later messages that a subscription must be done with before an unacked one may move.
const minAckedPerPin = 15

// passBesidePin leaves one message of a subscription unacked or unmatched, and sends more than the store holds. All
// subscriptions ack everything else. The step often ends with a redrive.
func (s *scenario) passBesidePin() {
	b := pick(s.rand, s.backlogs...)
	if s.settings.storeBytes == 0 || !b.pausedAt.IsZero() || !s.drainBacklogs(b) {
		return
	}
	color, pinColor := b.color, b.color
	if b.isVirtual() && pick(s.rand, true, false) {
		color, pinColor = "red", "blue"
		s.drop(s.consumers[slices.IndexFunc(s.consumers, func(p *peer) bool { return p.backlog == b })])
		s.resume(b, color)
	}
	topic := address{b.host, strings.NewReplacer("VirtualTopic.>", "VirtualTopic.orders", ".>", pick(s.rand, "", ".eu")).Replace(b.topic)}
	p := s.connect(b.host)
	pin, ok := s.sendColored(p, topic, pinColor)
	pin.nackedIn = b
	for i := 0; ok && i < 60; i++ {
		s.ackBacklogs(pin)
		_, ok = s.sendColored(p, topic, color)
	}
	s.ackBacklogs(pin)
	s.drop(p)
	s.dropConsumers()
	s.observe()
	for queue, q := range s.queues {
		if stored := findStay(q.stays, pin); stored != nil && s.settings.isDeadLetterQueue(queue.name) && s.rand.IntN(100) < 70 {
			s.requestMove(queue.path()+"/redrive", adminapi.MoveRequest{}, []*stay{stored}, redriveTargets(queue))
			s.operator.redriven = queue
		}
	}
}

// drainBacklogs gives b and each existing subscription a new consumer, and reports whether they have acked everything.
func (s *scenario) drainBacklogs(b *backlog) bool {
	s.dropConsumers()
	time.Sleep(requeueDelay)
	for _, other := range s.backlogs {
		if (other == b || other.exists) && !s.resume(other, "") {
			return false
		}
	}
	s.observe()
	for s.ackBacklogs(nil) {
	}
	s.observe()
	for _, m := range s.messages {
		if len(m.owedTo) > 0 {
			return false
		}
	}
	return true
}

// ackBacklogs acks all delivered messages, and reports whether there were any. The subscription that may dead-letter
// pin does not ack it.
func (s *scenario) ackBacklogs(pin *trackedMessage) (hasReceived bool) {
	bubble.Settle()
	for _, p := range s.consumers {
		for len(p.messages) > 0 {
			if f := <-p.messages; s.messageOf(f.Body) != pin || p.backlog != pin.nackedIn {
				s.ack(p, f)
			}
			hasReceived = true
		}
	}
	return hasReceived
}

// sendColored sends a message of which about 45 fill the store. The second result is false after a refusal.
func (s *scenario) sendColored(p *peer, topic address, color string) (*trackedMessage, bool) {
	m := &trackedMessage{
		id: fmt.Sprint("m", len(s.messages)), destination: topic, size: s.settings.storeBytes / 60, sentAt: time.Now(), expiration: -1,
		color: color, owedTo: map[*backlog]bool{}, removedFrom: map[*backlog]time.Time{},
	}
	s.messages[m.id] = m
	ok := s.request(p, rig.Send("/topic/"+topic.name, m.id+strings.Repeat(" ", m.size-len(m.id)), nonZero("color", color)...), m.id)
	if ok {
		s.noteTopicSend(m)
	}
	return m, ok
}

// notePins allows the moves of the messages that other steps may have turned into pins.
func (a *audit) notePins() {
	for _, m := range a.messages {
		for _, b := range a.backlogs {
			if m.owedTo[b] && m.nackedIn == nil && a.mayBePin(m, b) {
				m.nackedIn = b
			}
		}
	}
}

// mayBePin reports whether b has acked or skipped enough messages since m was sent.
func (a *audit) mayBePin(m *trackedMessage, b *backlog) bool {
	count := 0
	for _, later := range a.messages {
		if b.covers(later.destination) && !later.sentAt.Before(m.sentAt) && !later.owedTo[b] && !later.isUncommitted {
			count++
		}
	}
	return count >= minAckedPerPin
}

// noteReturns follows the dead letters that a redrive has sent back to their subscriptions.
func (a *audit) noteReturns(present []*stay) {
	for _, q := range a.queues {
		for _, s := range q.stays {
			i := slices.IndexFunc(a.topics.stays, func(other *stay) bool {
				return other.trackedMessage == s.trackedMessage && other.sequence > a.lastTopicSequence
			})
			if i < 0 {
				continue
			}
			b, named := s.nackedIn, a.operator.redriven
			switch {
			case !s.isDeadLetter || s.origin != "" || named.host != s.queue.host || findStay(present, s.trackedMessage) != nil:
				a.failf(s.id, "was sent to its topic again, from %s", s.queue)
			case b == nil || !s.isOwed: // The ledger had given the message up.
			case b.color != "" && b.color != s.color || !b.exists && b.expires == 0:
				a.failf(s.id, "was redriven although %s does not want it", b.address)
			default:
				a.record("redriven to a subscription", s.id, b.address)
				s.owedTo[b], s.redrivenExpiresAt = true, s.expiresAt
				s.redrivenSequences = append(s.redrivenSequences, a.topics.stays[i].sequence)
			}
			if delete(s.removedFrom, b); b != nil && !b.exists {
				delete(s.owedTo, b)
			}
			s.isOwed = false
		}
	}
	a.lastTopicSequence = a.topics.lastSequence
}
