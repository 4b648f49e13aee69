package socket

import (
	"errors"
	"os"
	"sync/atomic"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/pressure"
)

// minProgressBytes is how many bytes of an incomplete frame must arrive to count as progress.
const minProgressBytes = 64 << 10

// Memory accounts for the memory of a connection that only the client can free: a partly received frame and open
// transactions. The reader goroutine updates it, and the code that enforces memory_limit reads it.
type Memory struct {
	Budget *pressure.Budget // nil if there is no limit

	frameBytes         atomic.Int64
	txBytes            atomic.Int64
	ProgressCount      atomic.Uint64 // increases whenever the client makes progress
	WaitingForClient   atomic.Bool   // the reader is waiting for input, or is paused with open transactions
	bytesSinceProgress int           // owned by the reader goroutine
}

func (m *Memory) incompleteFrameBytes() int { return int(m.frameBytes.Load()) }

// TransactionBytes returns the size of the open transactions.
func (m *Memory) TransactionBytes() int { return int(m.txBytes.Load()) }

// Total returns the bytes held by the incomplete frame and the open transactions.
func (m *Memory) Total() int { return m.incompleteFrameBytes() + m.TransactionBytes() }

// recordRead records a read of n bytes. frameComplete reports whether a frame was completed since the previous read.
func (m *Memory) recordRead(n int, frameComplete bool) {
	if m.bytesSinceProgress += n; frameComplete || m.bytesSinceProgress >= minProgressBytes {
		m.bytesSinceProgress = 0
		m.ProgressCount.Add(1)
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
	m.ProgressCount.Add(1)
	// The open transactions of this connection hold memory that other connections may be waiting for. WaitingForClient
	// allows the server to close this connection if the wait below lasts too long.
	m.WaitingForClient.Store(m.TransactionBytes() > 0)
	err := m.Budget.Take(delta, cancel)
	m.WaitingForClient.Store(false)
	switch {
	case errors.Is(err, pressure.ErrCanceled):
		return os.ErrDeadlineExceeded
	case err != nil:
		return clienterr.ErrMemoryLimit
	}
	m.frameBytes.Store(int64(size))
	return nil
}

// AddTransactionBytes adds delta, which may be negative, to the size of the open transactions. It returns false if the
// budget is exceeded and the transactions hold at least pressure.LargeSize bytes.
func (m *Memory) AddTransactionBytes(delta int) bool {
	m.txBytes.Add(int64(delta))
	return !m.Budget.Add(delta) || m.TransactionBytes() < pressure.LargeSize
}

// ReleaseFrame returns the frame's memory to the budget, once the frame is complete.
func (m *Memory) ReleaseFrame() {
	m.Budget.Add(-int(m.frameBytes.Swap(0)))
}

// ReleaseAll returns all of the connection's memory to the budget.
func (m *Memory) ReleaseAll() {
	m.Budget.Add(-m.Total())
	m.frameBytes.Store(0)
	m.txBytes.Store(0)
}
