package backend

import (
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queuetotal"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// WithQueueTotal returns a Backend that reserves room with limiter before it passes new messages to b. Dead letters,
// moved messages and recovered transactions need no reservation, so the limit never blocks them.
func WithQueueTotal(b Backend, limiter *queuetotal.Limiter) Backend {
	return limitedBackend{b, limiter}
}

type limitedBackend struct {
	Backend
	limiter *queuetotal.Limiter
}

func (b limitedBackend) SendQueue(s bridge.Send, done func(error)) {
	release, err := b.limiter.Reserve(s)
	if err != nil {
		done(err)
		return
	}
	b.Backend.SendQueue(s, func(err error) {
		release()
		done(err)
	})
}

func (b limitedBackend) CommitBatch(sends []bridge.Send, done func(error)) {
	release, err := b.limiter.Reserve(sends...)
	if err != nil {
		done(err)
		return
	}
	b.Backend.CommitBatch(sends, func(err error) {
		release()
		done(err)
	})
}

func (b limitedBackend) Commit(tx transaction.Transaction) error {
	release, err := b.limiter.Reserve(tx.Sends...)
	if err != nil {
		return err
	}
	defer release()
	return b.Backend.Commit(tx)
}
