package ackwindow

// Window remembers which of the last messages of a topic, or of an ephemeral subscription to stored topics, are not
// settled, in the client modes. Acknowledging there has no other effect (DESIGN sections 4.1 and 4.2).
type Window struct {
	bits    []uint64
	Unacked int // how many bits are set
}

// Size is how many messages it remembers.
const Size = 1_024

func (w *Window) at(n uint64) (word *uint64, bit uint64) {
	i := n % Size
	return &w.bits[i/64], 1 << (i % 64)
}

// Add notes a new message.
func (w *Window) Add(n uint64) {
	if w.bits == nil {
		w.bits = make([]uint64, Size/64)
	}
	word, bit := w.at(n)
	if *word&bit == 0 {
		w.Unacked++
	}
	*word |= bit
}

// Ack takes n, and if cumulative all before it, out of the window. false: it was settled before.
func (w *Window) Ack(n, last uint64, cumulative bool) bool {
	if last-n >= Size {
		return true // Too old to know.
	}
	word, bit := w.at(n)
	if *word&bit == 0 {
		return false
	}
	w.clear(n)
	for i := n; cumulative && i > 1 && last-(i-1) < Size; i-- {
		w.clear(i - 1)
	}
	return true
}

func (w *Window) clear(n uint64) {
	word, bit := w.at(n)
	if *word&bit != 0 {
		*word &^= bit
		w.Unacked--
	}
}
