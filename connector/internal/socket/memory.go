package socket

import (
	"errors"
	"os"
	"sync/atomic"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
)

// minProgressBytes is how many bytes of an incomplete frame must arrive for the client to count as active. A client
// that sends less can be closed as stalled when memory is short.
const minProgressBytes = 64 << 10

// Memory accounts for the memory of a connection that only the client can free: a partly received frame and open
// transactions. The reader goroutine updates it, and the code that enforces memory_limit reads it.
type Memory struct {
	Budget *memlimit.Budget // nil if there is no limit
	// AddBeforeLogin may be nil. Until the client has logged in, it is called with the memory that the client's input
	// uses. Set it before the first read.
	AddBeforeLogin func(bytes int)

	frameBytes    atomic.Int64
	txBytes       atomic.Int64
	progressCount atomic.Uint64 // increases with each completed frame and with each minProgressBytes received
	// WaitingForClient is true while the connection may be closed as stalled. That is the case while it waits for input
	// from the client, and while it waits for memory with a transaction open.
	WaitingForClient   atomic.Bool
	bytesSinceProgress int // bytes received since progressCount last increased; only the reader goroutine uses it
}

func (m *Memory) incompleteFrameBytes() int { return int(m.frameBytes.Load()) }

// TransactionBytes returns the size of the open transactions.
func (m *Memory) TransactionBytes() int { return int(m.txBytes.Load()) }

// TotalBytes returns the bytes held by the incomplete frame and the open transactions.
func (m *Memory) TotalBytes() int { return m.incompleteFrameBytes() + m.TransactionBytes() }

// recordRead records a read of n bytes. frameComplete reports whether a frame was completed since the previous read.
func (m *Memory) recordRead(n int, frameComplete bool) {
	if m.bytesSinceProgress += n; frameComplete || m.bytesSinceProgress >= minProgressBytes {
		m.bytesSinceProgress = 0
		m.progressCount.Add(1)
	}
}

// reserveFrame sets the memory reserved for the incomplete frame to size bytes. If the budget is exhausted, it waits
// until there is room or cancel is closed.
func (m *Memory) reserveFrame(size int, cancel <-chan struct{}) error {
	delta := size - m.incompleteFrameBytes()
	if delta <= 0 {
		m.Budget.Add(delta)
		m.frameBytes.Store(int64(size))
		return nil
	}
	m.progressCount.Add(1)
	// This connection is about to wait for memory while its open transactions hold memory that others may need. Setting
	// WaitingForClient lets the server close it if the wait lasts too long, which prevents a deadlock.
	m.WaitingForClient.Store(m.TransactionBytes() > 0)
	err := m.Budget.Take(delta, cancel)
	m.WaitingForClient.Store(false)
	switch {
	case errors.Is(err, memlimit.ErrCanceled):
		return os.ErrDeadlineExceeded
	case err != nil:
		return clienterr.ErrMemoryLimit
	}
	m.frameBytes.Store(int64(size))
	return nil
}

// AddTransactionBytes adds delta, which may be negative, to the size of the open transactions. It returns false if the
// memory budget is now exceeded. Transactions that total less than memlimit.LargeReservationBytes bytes are always
// accepted.
func (m *Memory) AddTransactionBytes(delta int) bool {
	m.txBytes.Add(int64(delta))
	return !m.Budget.Add(delta) || m.TransactionBytes() < memlimit.LargeReservationBytes
}

// ReleaseFrame returns the frame's memory to the budget, once the frame is complete.
func (m *Memory) ReleaseFrame() {
	m.Budget.Add(-int(m.frameBytes.Swap(0)))
}

// ReleaseAll returns all of the connection's memory to the budget.
func (m *Memory) ReleaseAll() {
	m.Budget.Add(-m.TotalBytes())
	m.frameBytes.Store(0)
	m.txBytes.Store(0)
}
