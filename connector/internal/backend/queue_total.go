package backend

import (
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queuetotal"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// WithQueueTotal returns a Backend that asks limiter before it passes new messages to b. Dead letters, moved messages
// and recovered transactions do not pass through the Backend's send methods, so the limit never blocks them.
func WithQueueTotal(b Backend, limiter *queuetotal.Limiter) Backend {
	return limitedBackend{b, limiter}
}

type limitedBackend struct {
	Backend
	limiter *queuetotal.Limiter
}

func (b limitedBackend) SendQueue(s bridge.Send, done func(error)) {
	if err := b.limiter.Check(s); err != nil {
		done(err)
		return
	}
	b.Backend.SendQueue(s, done)
}

func (b limitedBackend) CommitBatch(sends []bridge.Send, done func(error)) {
	if err := b.limiter.Check(sends...); err != nil {
		done(err)
		return
	}
	b.Backend.CommitBatch(sends, done)
}

func (b limitedBackend) Commit(tx transaction.Transaction) error {
	if err := b.limiter.Check(tx.Sends...); err != nil {
		return err
	}
	return b.Backend.Commit(tx)
}
