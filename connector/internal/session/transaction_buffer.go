package session

import (
	"iter"
	"maps"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

// openTransaction holds the buffered frames of one transaction.
type openTransaction struct {
	operations []txOperation // in the order of the client's frames; call transactionBuffer.reserve before each append
	receiptIDs []string      // the RECEIPTs that wait for COMMIT
	sizeBytes  int           // the total size that has been reserved

	countedBytes    int // the part of sizeBytes that still counts as memory of the connection
	hasRefusedFrame bool
}

// transactionBuffer holds the open transactions of a connection by name, within limits.transactions,
// limits.transaction_frames, limits.transaction_bytes and memory_limit. It is not safe for concurrent use. All its
// errors are meant for the client.
type transactionBuffer struct {
	limits *config.Limits
	memory *socket.Memory
	open   map[string]*openTransaction
}

// newTransactionBuffer returns an empty buffer that counts the size of its transactions in memory.
func newTransactionBuffer(limits *config.Limits, memory *socket.Memory) transactionBuffer {
	return transactionBuffer{limits: limits, memory: memory, open: make(map[string]*openTransaction)}
}

// begin opens a transaction. It fails if the name is in use or too many transactions are open.
func (b *transactionBuffer) begin(name string) error {
	if _, isOpen := b.open[name]; isOpen {
		return clienterr.Newf("transaction %s is already open", clienterr.Sanitize(name))
	}
	if limit := b.limits.Transactions; limit > 0 && len(b.open) >= limit {
		return clienterr.Newf("too many open transactions, limits.transactions is %d", limit)
	}
	b.open[name] = &openTransaction{}
	return nil
}

// checkOpen returns an error unless the named transaction is open.
func (b *transactionBuffer) checkOpen(name string) error {
	_, err := b.find(name)
	return err
}

// markRefused records that a frame of the named transaction was refused, if that transaction is open.
func (b *transactionBuffer) markRefused(name string) {
	if t := b.open[name]; t != nil {
		t.hasRefusedFrame = true
	}
}

// startCommit returns the named transaction and stops counting its size. The transaction stays open until remove.
// startCommit fails if the transaction is not open or has a refused frame.
func (b *transactionBuffer) startCommit(name string) (*openTransaction, error) {
	t, err := b.find(name)
	if err != nil {
		return nil, err
	}
	if t.hasRefusedFrame {
		return nil, clienterr.Newf("COMMIT failed and had no effect; a frame of transaction %s was refused", clienterr.Sanitize(name))
	}
	b.memory.AddTransactionBytes(-t.countedBytes)
	t.countedBytes = 0
	return t, nil
}

func (b *transactionBuffer) find(name string) (*openTransaction, error) {
	t, ok := b.open[name]
	if !ok {
		return nil, clienterr.Newf("transaction %s is not open on this connection", clienterr.Sanitize(name))
	}
	return t, nil
}

// reserve counts one more frame of size bytes against the limits, and returns the transaction to which the caller
// appends the frame. It fails if the transaction is not open or a limit is exceeded.
func (b *transactionBuffer) reserve(name string, size int) (*openTransaction, error) {
	t, err := b.find(name)
	if err != nil {
		return nil, err
	}
	if limit := b.limits.TransactionFrames; limit > 0 && len(t.operations) >= limit {
		return nil, clienterr.Newf("transaction %s has too many frames, limits.transaction_frames is %d", clienterr.Sanitize(name), limit)
	}
	return t, b.addBytes(t, size)
}

// delayReceipt adds a receipt id to the named transaction. It fails if the transaction is not open or becomes too
// large.
func (b *transactionBuffer) delayReceipt(name, receiptID string) error {
	const stringOverheadBytes = 16
	t, err := b.find(name)
	if err != nil {
		return err
	}
	if err := b.addBytes(t, stringOverheadBytes+len(receiptID)); err != nil {
		return err
	}
	t.receiptIDs = append(t.receiptIDs, receiptID)
	return nil
}

func (b *transactionBuffer) addBytes(t *openTransaction, size int) error {
	if limit := int(b.limits.TransactionBytes); limit > 0 && b.memory.TransactionBytes()+size > limit {
		return clienterr.Newf("open transactions are too large, limits.transaction_bytes is %d", limit)
	}
	t.sizeBytes += size
	t.countedBytes += size
	if !b.memory.AddTransactionBytes(size) {
		return clienterr.ErrMemoryLimit
	}
	return nil
}

// remove closes and returns the named transaction, and stops counting its size. It fails if the transaction is not
// open.
func (b *transactionBuffer) remove(name string) (*openTransaction, error) {
	t, err := b.find(name)
	if err != nil {
		return nil, err
	}
	delete(b.open, name)
	b.memory.AddTransactionBytes(-t.countedBytes)
	return t, nil
}

// len returns the number of open transactions.
func (b *transactionBuffer) len() int { return len(b.open) }

// all returns the open transactions, in no particular order.
func (b *transactionBuffer) all() iter.Seq[*openTransaction] { return maps.Values(b.open) }

// clear discards all open transactions and stops counting their size.
func (b *transactionBuffer) clear() {
	clear(b.open)
	b.memory.AddTransactionBytes(-b.memory.TransactionBytes())
}
