package session

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
)

// reservationTimeout is how long after the latest reservation a sharedPrefetch takes back the unused ones. A pull can
// wait in vain if another consumer has emptied its queue.
const reservationTimeout = 100 * time.Millisecond

// sharedPrefetch applies one prefetch to the entries of a queueList, and numbers their messages. Conn.mu guards it.
//
// Any queue may be the next to get a message, so an idle entry waits for a single message without reserving room. If
// there is no room when it arrives, the message is refused and requeued. An entry that has a backlog lines up instead,
// and fetches only as many messages as are reserved for it. Busy queues thus take turns, one of them can use the whole
// prefetch, and batches are not requeued, which could reorder them.
type sharedPrefetch struct {
	mu              *sync.Mutex // Conn.mu
	limit           int
	uncommittedAcks *uncommittedAcks
	awaitsReceipt   bool

	entries          []*listEntry // those that have a pull
	waiting          []*listEntry // those that wait for a reservation, oldest first
	reservedCount    int
	reservationTimer *time.Timer

	unackedCount int
	lastMsgNum   uint64
	progress     ackProgress
	blamedMsgNum uint64 // see isOldestUnacked
}

// listEntry is the state of a consumerSubscription within its queueList. Conn.mu guards its counts and flags.
type listEntry struct {
	list *queueList
	sub  *consumerSubscription

	deliveredCount uint64
	reservedCount  int
	hasBacklog     bool // the queue probably has more messages
	isWaiting      bool // the entry is in sharedPrefetch.waiting
	hasTurn        bool // the entry has a reservation that it has not asked for yet
}

// add lets an entry fetch messages, as soon as the RECEIPT of the SUBSCRIBE is in the outbox. It locks Conn.mu.
func (p *sharedPrefetch) add(e *listEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.entries = append(p.entries, e); !p.awaitsReceipt {
		e.sub.startDelivery()
	}
}

func (p *sharedPrefetch) startDelivery() {
	p.awaitsReceipt = false
	for _, e := range p.entries {
		e.sub.startDelivery()
	}
}

// room returns the part of the prefetch that is neither used nor reserved.
func (p *sharedPrefetch) room() int {
	return p.limit - p.uncommittedAcks.subtract(p.unackedCount, p.lastMsgNum) - p.reservedCount
}

// credit returns how many messages e may have requested in total, given that it has requested requestedCount.
func (p *sharedPrefetch) credit(e *listEntry, requestedCount int) int {
	if requestedCount > 0 {
		return requestedCount
	}
	if !e.hasTurn && !e.isWaiting {
		p.reserve(e, 0) // The previous pull has ended.
		if e.hasBacklog {
			e.hasBacklog, e.isWaiting, p.waiting = false, true, append(p.waiting, e)
		}
		p.passTurns()
	}
	if e.isWaiting {
		return 0
	}
	e.hasTurn = false
	return max(e.reservedCount, 1)
}

// reserve sets the number of messages that are reserved for e.
func (p *sharedPrefetch) reserve(e *listEntry, count int) {
	p.reservedCount += count - e.reservedCount
	e.reservedCount = count
}

// passTurns reserves room for the entries that wait, and wakes them. Call it whenever there may be more room.
func (p *sharedPrefetch) passTurns() {
	for len(p.waiting) > 0 && p.room() > 0 {
		e := p.waiting[0]
		p.waiting, e.isWaiting, e.hasTurn = p.waiting[1:], false, true
		p.reserve(e, max(p.room()/len(p.entries), 1))
		e.sub.pull.Wake()
		if p.reservationTimer == nil {
			p.reservationTimer = time.AfterFunc(reservationTimeout, p.cancelReservations)
		} else {
			p.reservationTimer.Reset(reservationTimeout)
		}
	}
}

// cancelReservations gives the room that has not been used to the entries that wait. It locks Conn.mu.
func (p *sharedPrefetch) cancelReservations() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.entries {
		p.reserve(e, 0)
		e.hasBacklog, e.hasTurn = e.hasBacklog || e.hasTurn, false
	}
	p.passTurns()
}

// tryAdmit reports whether a fetched message fits within the prefetch and the connection's limits. If so, it counts the
// message, and sets the lastMsgNum of the entry to the number before that of the message.
func (p *sharedPrefetch) tryAdmit(e *listEntry, d stream.Delivery) bool {
	s := e.sub
	if p.room()+e.reservedCount <= 0 || !s.tryAdmitMessage(d.Size) {
		e.hasBacklog = true
		return false
	}
	p.reserve(e, max(e.reservedCount-1, 0))
	e.hasBacklog = !d.WasLast() || d.Count > 1 // JetStream does not report how many more redeliveries are due.
	if s.lastMsgNum = p.lastMsgNum; len(s.pendingAcks) == 0 {
		s.ackFloor = p.lastMsgNum
	}
	p.lastMsgNum++
	p.unackedCount++
	e.deliveredCount++
	return true
}

// isOldestUnacked reports whether message n was the oldest unacked message of all entries at the first call.
func (p *sharedPrefetch) isOldestUnacked(n uint64) bool {
	if p.blamedMsgNum == 0 {
		p.blamedMsgNum = n
		for _, e := range p.entries {
			for other := range e.sub.pendingAcks {
				p.blamedMsgNum = min(p.blamedMsgNum, other)
			}
		}
	}
	return n == p.blamedMsgNum
}

// coversOtherQueues reports whether the request can also apply to the messages of other entries of a queueList.
func (a ackRequest) coversOtherQueues() bool {
	return a.sub != nil && a.isCumulative() && a.sub.listEntry() != nil
}

// withImpliedAcks returns acks, with each cumulative ack on a queueList preceded by one for each other entry that has
// earlier messages. The caller holds Conn.mu.
func withImpliedAcks(acks []ackRequest) []ackRequest {
	if !slices.ContainsFunc(acks, ackRequest.coversOtherQueues) {
		return acks
	}
	var all []ackRequest
	coveredUpTo := make(map[*queueList]uint64) // by the earlier acks
	for _, ack := range acks {
		if ack.coversOtherQueues() {
			list := ack.sub.listEntry().list
			for _, e := range list.prefetch.entries {
				implied := ack
				implied.sub, implied.msgNum, implied.isImplied = &e.sub.subscription, e.sub.newestUnackedBefore(ack.msgNum), true
				if implied.sub != ack.sub && implied.msgNum > coveredUpTo[list] {
					all = append(all, implied)
				}
			}
			coveredUpTo[list] = max(coveredUpTo[list], ack.msgNum)
		}
		all = append(all, ack)
	}
	return all
}

// newestUnackedBefore returns the highest number below n of a message that the client may ack, or 0.
func (s *consumerSubscription) newestUnackedBefore(n uint64) (newest uint64) {
	for _, other := range slices.AppendSeq(slices.Clone(s.timedOutMsgNums), maps.Keys(s.pendingAcks)) {
		if other < n {
			newest = max(newest, other)
		}
	}
	return newest
}

// ackAcrossQueues applies an ACK or NACK outside a transaction for which coversOtherQueues is true.
func (c *Conn) ackAcrossQueues(ack ackRequest, receiptID string) error {
	c.mu.Lock()
	if !ack.sub.canAck(ack.msgNum) {
		c.mu.Unlock()
		return ack.unknownMessageError()
	}
	p := commitPlan{acks: withImpliedAcks([]ackRequest{ack})}
	c.takeDeliveries(&p)
	c.mu.Unlock()
	done := c.logAckError
	if receiptID != "" {
		receiptSlot := c.reserveReceipt(receiptID, 0, nil)
		done = func(err error) { c.completeReceipt(receiptSlot, err) }
	}
	c.sendPlannedAcks(p, p, done)
	return nil
}
