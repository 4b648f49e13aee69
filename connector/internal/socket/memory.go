package socket

import (
	"errors"
	"os"
	"sync/atomic"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/pressure"
)

// progress is how much of a frame must come for its client to have gone on with it.
const progress = 64 << 10

// Memory is the memory that only the client of a connection can free: that of a frame of which a part has come, and its open
// transactions. The reader writes, whoever holds memory_limit reads.
type Memory struct {
	Budget *pressure.Budget // nil: it has no bound

	frame            atomic.Int64
	txs              atomic.Int64
	Progress         atomic.Uint64 // changes while the client goes on
	WaitingForClient atomic.Bool   // the reader waits for the client
	octets           int           // owned by the reader; since the last step
}

func (u *Memory) incoming() int         { return int(u.frame.Load()) }
func (u *Memory) TransactionBytes() int { return int(u.txs.Load()) }
func (u *Memory) Total() int            { return u.incoming() + u.TransactionBytes() }

// came notes octets of the client, and whether a frame was whole since the last ones.
func (u *Memory) came(octets int, whole bool) {
	if u.octets += octets; whole || u.octets >= progress {
		u.octets = 0
		u.Progress.Add(1)
	}
}

// take has the frame that comes take so many octets; a large one waits for its turn before it comes.
func (u *Memory) take(octets int, over <-chan struct{}) error {
	more := octets - u.incoming()
	if more <= 0 {
		u.Budget.Add(more)
		u.frame.Store(int64(octets))
		return nil
	}
	u.Progress.Add(1)
	// What it holds in transactions keeps others waiting, so that it may not wait for long.
	u.WaitingForClient.Store(u.TransactionBytes() > 0)
	err := u.Budget.Take(more, over)
	u.WaitingForClient.Store(false)
	switch {
	case errors.Is(err, pressure.ErrOver):
		return os.ErrDeadlineExceeded
	case err != nil:
		return clienterr.ErrMemoryLimit
	}
	u.frame.Store(int64(octets))
	return nil
}

// AddTransactionBytes has transactions keep octets more, or less. false: there is no room for a transaction that is not a small one.
func (u *Memory) AddTransactionBytes(octets int) bool {
	u.txs.Add(int64(octets))
	return !u.Budget.Add(octets) || u.TransactionBytes() < pressure.Large
}

// ReleaseFrame gives back what the frame took: it is whole, and not the client's any more.
func (u *Memory) ReleaseFrame() {
	u.Budget.Add(-int(u.frame.Swap(0)))
}

// ReleaseAll gives all of it back.
func (u *Memory) ReleaseAll() {
	u.Budget.Add(-u.Total())
	u.frame.Store(0)
	u.txs.Store(0)
}
