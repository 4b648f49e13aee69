package messaging_test

import (
	"maps"
	"slices"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// openTransaction holds the frames that a peer has sent since BEGIN.
type openTransaction struct {
	queueSends, topicSends []*trackedMessage
	acks                   []transactionAck
	declared               map[address]queueOptions
}

// transactionAck is an ACK or a NACK of a MESSAGE.
type transactionAck struct {
	message stompclient.Frame
	isNack  bool
	requeue string
}

// transact adds frames to the transaction of a consumer or a new client. The transaction may stay open during later
// steps, which can also end its connection.
func (s *scenario) transact() {
	if queue, ok := s.busyQueue(); ok && s.rand.IntN(100) < 40 {
		s.subscribeToQueues(queue.host, []string{queue.name}, "")
		s.observe()
	}
	var p *peer
	if len(s.consumers) > 0 && s.rand.IntN(100) < 85 {
		p = slices.MaxFunc(s.consumers, func(a, b *peer) int { return len(a.messages) - len(b.messages) })
	} else {
		p = s.connect(pick(s.rand, s.hosts...))
		s.consumers = append(s.consumers, p)
	}
	if p.transaction == nil {
		p.transaction = &openTransaction{declared: map[address]queueOptions{}}
		s.request(p, rig.Frame("BEGIN", "transaction", "t"), p.destination)
	}
	for range min(len(p.messages), pick(s.rand, 0, 1, 4, 4)) {
		s.ackInTransaction(p, <-p.messages)
	}
	for range pick(s.rand, 0, 1, 1, 2, 3) {
		if !s.sendInTransaction(p) {
			return
		}
		s.observe()
	}
	if s.rand.IntN(100) < 70 {
		s.observe()
		s.endTransactionOf(p)
	}
}

func (s *scenario) ackInTransaction(p *peer, f stompclient.Frame) {
	ack, frame := transactionAck{message: f}, rig.Frame("ACK", "id", f.Get("ack"), "transaction", "t")
	if s.rand.IntN(100) < 40 && s.canFollowNack(p, f) {
		ack.isNack, ack.requeue = true, pick(s.rand, "", "true", "false", "false")
		frame = nackFrame(f, ack.requeue, "transaction", "t")
	}
	s.request(p, frame, s.messageOf(f.Body).id)
	p.transaction.acks = append(p.transaction.acks, ack)
}

// sendInTransaction adds a burst of messages for one queue or topic. It returns false if the server has refused one.
func (s *scenario) sendInTransaction(p *peer) bool {
	tx := p.transaction
	prefix, to, sends, headers := "/topic/", address{p.host, s.randomTopicName()}, &tx.topicSends, []string(nil)
	if pick(s.rand, true, false) {
		prefix, to.name, sends = "/queue/", pick(s.rand, s.names...), &tx.queueSends
		if _, ok := tx.declared[to]; !ok {
			s.declare(to)
			maps.Copy(tx.declared, s.declared)
		}
		s.declared, headers = tx.declared, tx.declared[to].headers()
	}
	for _, size := range s.randomSizes() {
		m, ok := s.sendMessage(p, prefix, to, size, append(headers, "transaction", "t")...)
		if m.isUncommitted = true; !ok {
			return false
		}
		*sends = append(*sends, m)
	}
	return true
}

// endTransaction ends the first transaction that an earlier step has left open.
func (s *scenario) endTransaction() {
	if i := slices.IndexFunc(s.consumers, func(p *peer) bool { return p.transaction != nil }); i >= 0 {
		s.endTransactionOf(s.consumers[i])
	}
}

func (s *scenario) endTransactionOf(p *peer) {
	tx := p.transaction
	canCommit := !slices.ContainsFunc(tx.acks, func(a transactionAck) bool {
		return a.isNack && !s.canFollowNack(p, a.message)
	})
	switch choice := s.rand.IntN(100); {
	case choice < 10:
		s.drop(p)
	case choice < 30 || !canCommit:
		s.request(p, rig.Frame("ABORT", "transaction", "t"), p.destination)
		for _, a := range tx.acks {
			p.messages <- a.message // The consumer still holds it.
		}
	default:
		s.commit(p)
	}
	if p.transaction = nil; p.destination == "" {
		s.drop(p)
	}
	time.Sleep(requeueDelay)
}

// commit sends COMMIT. Only after the RECEIPT does the ledger allow the frames to have an effect, and then it must be
// complete.
func (s *scenario) commit(p *peer) {
	tx, now := p.transaction, time.Now()
	p.transaction, s.declared = nil, tx.declared
	if !s.request(p, rig.Frame("COMMIT", "transaction", "t"), p.destination) {
		s.record("COMMIT refused")
		return
	}
	for _, m := range tx.queueSends {
		m.isUncommitted, m.sentAt = false, now
		s.record("committed to a queue", m.id)
		s.noteQueueSend(m)
	}
	for _, m := range tx.topicSends {
		m.isUncommitted, m.sentAt = false, now
		if s.noteTopicSend(m); len(m.owedTo) > 0 {
			s.record("committed to a subscription", m.id)
		}
	}
	for _, a := range tx.acks {
		if id := s.messageOf(a.message.Body).id; a.isNack {
			s.record("NACK committed", id)
			s.noteNack(p, a.message, a.requeue)
		} else {
			s.record("ACK committed", id)
			s.noteAck(p, a.message)
		}
	}
}
