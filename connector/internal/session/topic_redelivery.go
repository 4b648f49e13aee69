package session

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/natstomp/natstomp/router"
)

// This file implements destinations.redeliver_topics. The caller of each method holds conn.mu.

// keptMessage is a live message that the client has not acked yet.
type keptMessage struct {
	msgNum uint64
	*waitingMessage
}

// keepForRedelivery keeps a copy of the subscription's next message, unless the connection keeps too much already. The
// copies do not make the client a slow consumer.
func (s *liveSubscription) keepForRedelivery(next *liveMessage) {
	c := s.conn
	if c.env.RedeliverTopics && s.route.Pattern == router.Events && c.outbox.keptBytes+len(next.headersAndBody) <= int(c.env.Limits.PendingBytes)/4 {
		m := s.newWaitingMessage(next)
		s.keptMessages = append(s.keptMessages, keptMessage{s.lastMsgNum + 1, m})
		c.outbox.keptBytes += m.size
	}
}

// findKept returns the index of message n in keptMessages, or of the next later one.
func (s *liveSubscription) findKept(n uint64) (index int, isKept bool) {
	return slices.BinarySearchFunc(s.keptMessages, n, func(m keptMessage, n uint64) int { return cmp.Compare(m.msgNum, n) })
}

// settleKept drops the kept messages that ack applies to. After a NACK that asks for it, it delivers them again. They
// take the room under the prefetch that the NACK has made.
func (s *liveSubscription) settleKept(ack ackRequest) {
	start, _ := s.findKept(ack.msgNum)
	end, _ := s.findKept(ack.msgNum + 1)
	if ack.isCumulative() {
		start = 0
	}
	var nacked []keptMessage
	if ack.isNack && !ack.noRequeue {
		nacked = slices.Clone(s.keptMessages[start:end])
	}
	s.removeKept(start, end)
	for _, m := range nacked {
		switch {
		case s.isClosedLocked(), s.conn.dropIfExpired(m.expiresAtMillis):
		case s.exceedsPendingLimit(m.size):
			s.applySlowConsumerPolicy(1, errSlowConsumer, "limits.pending_bytes")
		default:
			s.enqueueMessage(&liveMessage{markRedelivered(m.headersAndBody), false, m.senderConnID, m.expiresAtMillis})
		}
		s.conn.wakeWriter()
	}
}

// removeKept drops keptMessages[start:end].
func (s *liveSubscription) removeKept(start, end int) {
	for _, m := range s.keptMessages[start:end] {
		s.conn.outbox.keptBytes -= m.size
	}
	// Clients mostly ack the oldest messages, so move the earlier entries instead of the later ones.
	copy(s.keptMessages[end-start:], s.keptMessages[:start])
	clear(s.keptMessages[:end-start])
	s.keptMessages = s.keptMessages[end-start:]
}

// markRedelivered returns a copy of an encoded message that has the header redelivered:true. A stable
// message-id remains the first header.
func markRedelivered(headersAndBody []byte) []byte {
	end := bytes.Index(headersAndBody, []byte("\n\n")) + 1
	var marked []byte
	for line := range bytes.Lines(headersAndBody[:end]) {
		if !bytes.HasPrefix(line, []byte("redelivered:")) {
			marked = append(marked, line...)
		}
	}
	return slices.Concat(marked, []byte("redelivered:true\n"), headersAndBody[end:])
}
