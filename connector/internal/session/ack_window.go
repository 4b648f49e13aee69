package session

// maxTrackedMessages is the number of messages that an ackWindow tracks individually.
const maxTrackedMessages = 1_024

// ackWindow counts the unacked messages of a subscription. For each of the last maxTrackedMessages messages, it also
// records whether that message is unacked. It is used to detect a repeated ack and to enforce the prefetch limit. Its
// users are subscriptions to live messages and non-durable subscriptions to stored topics, with ack:client or
// ack:client-individual. Messages are numbered from 1 within their subscription. The zero value is an empty window.
type ackWindow struct {
	unackedBits    []uint64
	unackedCount   int      // the number of unacked messages, including those that are too old to be tracked
	untrackedCount int      // the number of unacked messages that are too old to be tracked
	idHashes       []uint64 // with headers.jms, a ring with the hash of each tracked message's ID
}

// locateBit returns the word of unackedBits and the bit in that word that represent message n.
func (w *ackWindow) locateBit(n uint64) (word *uint64, bit uint64) {
	i := n % maxTrackedMessages
	return &w.unackedBits[i/64], 1 << (i % 64)
}

// add records message n as unacked. The window is a ring of maxTrackedMessages bits, so message n replaces message
// n-maxTrackedMessages.
func (w *ackWindow) add(n uint64) {
	if w.unackedBits == nil {
		w.unackedBits = make([]uint64, maxTrackedMessages/64)
	}
	word, bit := w.locateBit(n)
	if *word&bit != 0 {
		w.untrackedCount++
	}
	w.unackedCount++
	*word |= bit
}

// setIDHash records the hash of the ID of message n, which has just been added.
func (w *ackWindow) setIDHash(n, hash uint64) {
	if n <= maxTrackedMessages {
		w.idHashes = append(w.idHashes, hash)
	} else {
		w.idHashes[(n-1)%maxTrackedMessages] = hash
	}
}

// findIDHash returns the numbers of the tracked messages whose ID has the given hash, oldest first.
func (w *ackWindow) findIDHash(hash, newestMsgNum uint64) (msgNums []uint64) {
	for i := newestMsgNum - uint64(len(w.idHashes)); i < newestMsgNum; i++ {
		if w.idHashes[i%maxTrackedMessages] == hash {
			msgNums = append(msgNums, i+1)
		}
	}
	return msgNums
}

// isUnacked reports whether message n may be unacked. newestMsgNum is the number of the most recent message.
func (w *ackWindow) isUnacked(n, newestMsgNum uint64) bool {
	if newestMsgNum-n >= maxTrackedMessages {
		return w.untrackedCount > 0
	}
	if w.unackedBits == nil {
		return false
	}
	word, bit := w.locateBit(n)
	return *word&bit != 0
}

// ack marks message n as acked, and all earlier messages too if cumulative is set. newestMsgNum is the number of the
// most recent message. ack returns false if n had already been acked. It accepts every ack of a message that is too old
// to be tracked.
func (w *ackWindow) ack(n, newestMsgNum uint64, cumulative bool) bool {
	if age := newestMsgNum - n; age >= maxTrackedMessages {
		stillUnacked := w.untrackedCount - 1
		if cumulative {
			stillUnacked = int(age - maxTrackedMessages)
		}
		w.limitUntracked(max(stillUnacked, 0))
		return true
	}
	if !w.isUnacked(n, newestMsgNum) {
		return false
	}
	w.markAcked(n)
	if cumulative {
		w.limitUntracked(0)
		for i := n; i > 1 && newestMsgNum-(i-1) < maxTrackedMessages; i-- {
			w.markAcked(i - 1)
		}
	}
	return true
}

// limitUntracked records that at most count of the untracked messages are still unacked.
func (w *ackWindow) limitUntracked(count int) {
	if count < w.untrackedCount {
		w.unackedCount -= w.untrackedCount - count
		w.untrackedCount = count
	}
}

func (w *ackWindow) markAcked(n uint64) {
	word, bit := w.locateBit(n)
	if *word&bit != 0 {
		*word &^= bit
		w.unackedCount--
	}
}
