package session

// freePrefetch returns how many more messages the prefetch allows. The caller holds conn.mu.
func (s *subscription) freePrefetch() int {
	unackedCount := s.ackWindow.unackedCount
	if s.consumer != nil {
		unackedCount = s.consumer.unackedCount
	}
	return s.prefetch - s.uncommittedAcks.subtract(unackedCount, s.lastMsgNum)
}

// isUnacked reports whether message n counts toward the prefetch. The caller holds conn.mu.
func (s *subscription) isUnacked(n uint64) bool {
	if s.consumer == nil {
		return s.ackWindow.isUnacked(n, s.lastMsgNum)
	}
	_, isPending := s.consumer.pendingAcks[n]
	return isPending
}

// recordUncommittedAck lets an ACK in an open transaction make room under the prefetch, if the subscription asked for
// that. The message stays unacked for all other purposes, such as limits.unacked. The caller holds conn.mu.
func (a ackRequest) recordUncommittedAck() (hasMadeRoom bool) {
	s := a.sub
	if s == nil || s.uncommittedAcks == nil || a.isNack || !s.isUnacked(a.msgNum) {
		return false
	}
	s.uncommittedAcks.add(a.msgNum, s.mode == ackClient)
	return true
}

// undoUncommittedAcks makes the messages that an aborted transaction acked count toward the prefetch again, unless
// another open transaction has acked them too.
func (c *Conn) undoUncommittedAcks(aborted *openTransaction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasAcks := false
	for _, op := range aborted.operations {
		op.ack.countUncommitted(-1)
		if s := op.ack.sub; s != nil && s.uncommittedAcks != nil {
			s.uncommittedAcks.clear()
			hasAcks = true
		}
	}
	if !hasAcks {
		return
	}
	for t := range c.transactions.all() {
		for _, op := range t.operations {
			op.ack.recordUncommittedAck()
		}
	}
}

// uncommittedAcks records which unacked messages of a subscription have been acked in open transactions. The methods
// remove and subtract treat a nil pointer as empty.
type uncommittedAcks struct {
	upTo    uint64              // with cumulative acks, the highest message number
	msgNums map[uint64]struct{} // with individual acks, the message numbers
}

// add records an ack of the unacked message n, and of all earlier messages too if cumulative is set.
func (u *uncommittedAcks) add(n uint64, cumulative bool) {
	if cumulative {
		u.upTo = max(u.upTo, n)
		return
	}
	if u.msgNums == nil {
		u.msgNums = make(map[uint64]struct{})
	}
	u.msgNums[n] = struct{}{}
}

// remove records that message n is no longer unacked.
func (u *uncommittedAcks) remove(n uint64) {
	if u != nil {
		delete(u.msgNums, n)
	}
}

// clear forgets all acks.
func (u *uncommittedAcks) clear() { *u = uncommittedAcks{} }

// subtract returns how many of the subscription's unackedCount messages have no ack in an open transaction.
// newestMsgNum is the number of the most recent message.
func (u *uncommittedAcks) subtract(unackedCount int, newestMsgNum uint64) int {
	if u == nil {
		return unackedCount
	}
	return min(unackedCount-len(u.msgNums), int(newestMsgNum-u.upTo))
}
