package receipts

import (
	"errors"
	"sync"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
)

// Queue is the FIFO of a connection's frames that wait for their effect: a RECEIPT leaves only when all frames
// before it have taken effect (STOMP 1.2, RECEIPT). A frame whose effect failed ends the connection in its turn. All of
// it is guarded by conn.mu.
type Queue struct {
	slots      []Slot
	head       int    // index of the oldest open slot
	base       uint64 // number of slots[head]
	Bytes      int    // octets that wait
	SpaceFreed sync.Cond
}

// Slot is one frame that waits.
type Slot struct {
	Receipt      string
	Size         int
	filled       bool
	twice        bool // nothing was stored, because it was before
	Err          error
	AfterReceipt func() // runs, with conn.mu held, right after the RECEIPT
}

func (r *Queue) Len() int { return len(r.slots) - r.head }

// Push adds a slot and returns its number.
func (r *Queue) Push(s Slot) uint64 {
	if r.head > 0 && r.head == len(r.slots) {
		r.slots, r.head = r.slots[:0], 0
	}
	if r.head > 1024 && r.head > len(r.slots)/2 {
		n := copy(r.slots, r.slots[r.head:])
		clear(r.slots[n:])
		r.slots, r.head = r.slots[:n], 0
	}
	r.slots = append(r.slots, s)
	r.Bytes += s.Size
	return r.base + uint64(r.Len()) - 1
}

// Complete records the outcome of a slot; stream.ErrDuplicate is none that fails. Unknown numbers are those of a connection that has failed meanwhile.
func (r *Queue) Complete(number uint64, err error) {
	if i := number - r.base; i < uint64(r.Len()) {
		s := &r.slots[r.head+int(i)]
		s.filled, s.Err = true, err
		if errors.Is(err, stream.ErrDuplicate) {
			s.twice, s.Err = true, nil
		}
	}
}

// Pop removes the oldest slot if it is filled.
func (r *Queue) Pop() (Slot, bool) {
	if r.Len() == 0 || !r.slots[r.head].filled {
		return Slot{}, false
	}
	s := r.slots[r.head]
	r.slots[r.head] = Slot{}
	r.head++
	r.base++
	r.Bytes -= s.Size
	return s, true
}

// FrameOverhead is what a RECEIPT has beside the receipt id, when nothing in that is escaped.
const FrameOverhead = len("RECEIPT\nreceipt-id:\n\n\x00\n")

func AppendFrame(dst []byte, v frame.Version, s Slot) []byte {
	dst = append(dst, "RECEIPT\n"...)
	dst = frame.AppendHeader(dst, v, "receipt-id", s.Receipt)
	if s.twice {
		dst = append(dst, "x-duplicate:true\n"...)
	}
	return append(dst, '\n', 0, '\n')
}

// Capacity returns the number of slots for which the queue holds memory.
func (r *Queue) Capacity() int { return cap(r.slots) }
