package session

// UncommittedAcks records which unacked messages of a subscription have been acked in open transactions. The methods
// Remove and Subtract treat a nil pointer as empty.
type UncommittedAcks struct {
	upTo    uint64              // with cumulative acks, the highest message number
	msgNums map[uint64]struct{} // with individual acks, the message numbers
}

// Add records an ack of the unacked message n, and of all earlier messages too if cumulative is set.
func (u *UncommittedAcks) Add(n uint64, cumulative bool) {
	if cumulative {
		u.upTo = max(u.upTo, n)
		return
	}
	if u.msgNums == nil {
		u.msgNums = make(map[uint64]struct{})
	}
	u.msgNums[n] = struct{}{}
}

// Remove records that message n is no longer unacked.
func (u *UncommittedAcks) Remove(n uint64) {
	if u != nil {
		delete(u.msgNums, n)
	}
}

// Clear forgets all acks.
func (u *UncommittedAcks) Clear() { *u = UncommittedAcks{} }

// Subtract returns how many of the subscription's unackedCount messages have no ack in an open transaction.
// newestMsgNum is the number of the most recent message.
func (u *UncommittedAcks) Subtract(unackedCount int, newestMsgNum uint64) int {
	if u == nil {
		return unackedCount
	}
	return min(unackedCount-len(u.msgNums), int(newestMsgNum-u.upTo))
}
