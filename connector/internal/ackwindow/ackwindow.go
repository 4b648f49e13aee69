// Package ackwindow tracks which recent messages of a subscription are unacked. It serves subscriptions whose acks are
// handled in natstomp and are not forwarded to JetStream.
package ackwindow

// MaxTrackedMessages is the number of messages that a Window tracks.
const MaxTrackedMessages = 1_024

// Window records which of the last MaxTrackedMessages messages of a subscription are unacked. It is used to detect a
// repeated ack and to enforce the prefetch limit. Its users are subscriptions to live topics and non-durable
// subscriptions to stored topics, with ack:client or ack:client-individual.
//
// Messages are numbered from 1. The zero value is an empty window. A Window is not safe for concurrent use.
type Window struct {
	unackedBits  []uint64
	UnackedCount int // the number of unacked messages in the window
}

// locateBit returns the word of unackedBits and the bit in that word that represent message n.
func (w *Window) locateBit(n uint64) (word *uint64, bit uint64) {
	i := n % MaxTrackedMessages
	return &w.unackedBits[i/64], 1 << (i % 64)
}

// Add records message n as unacked. The window is a ring of MaxTrackedMessages bits, so message n replaces message
// n-MaxTrackedMessages.
func (w *Window) Add(n uint64) {
	if w.unackedBits == nil {
		w.unackedBits = make([]uint64, MaxTrackedMessages/64)
	}
	word, bit := w.locateBit(n)
	if *word&bit == 0 {
		w.UnackedCount++
	}
	*word |= bit
}

// Ack marks message n as acked, and all earlier messages too if cumulative is set. newestMsgNum is the number of the
// most recent message. Ack returns false if n had already been acked.
func (w *Window) Ack(n, newestMsgNum uint64, cumulative bool) bool {
	if newestMsgNum-n >= MaxTrackedMessages {
		return true // The message is too old to be tracked, so accept the ack.
	}
	word, bit := w.locateBit(n)
	if *word&bit == 0 {
		return false
	}
	w.markAcked(n)
	for i := n; cumulative && i > 1 && newestMsgNum-(i-1) < MaxTrackedMessages; i-- {
		w.markAcked(i - 1)
	}
	return true
}

func (w *Window) markAcked(n uint64) {
	word, bit := w.locateBit(n)
	if *word&bit != 0 {
		*word &^= bit
		w.UnackedCount--
	}
}
