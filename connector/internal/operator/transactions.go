package operator

import (
	"context"
	"errors"

	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// WaitingTransactions implements admin.Server.
func (o *Operator) WaitingTransactions() ([]adminapi.WaitingTransaction, error) {
	if !o.cfg.Node.IsStarted() {
		return nil, ErrNotStarted
	}
	transactions := []adminapi.WaitingTransaction{}
	for _, tx := range o.redoLog.WaitingTransactions() {
		parts := make([]adminapi.WaitingPart, len(tx.Parts))
		for i, p := range tx.Parts {
			parts[i] = adminapi.WaitingPart{Destination: p.Destination, MessageCount: p.Messages, Bytes: p.Bytes, Reason: warning.ExplainText(p.Reason)}
		}
		transactions = append(transactions, adminapi.WaitingTransaction{ID: tx.ID, CommittedAt: tx.CommittedAt, Parts: parts})
	}
	return transactions, nil
}

// DropTransaction implements admin.Server.
func (o *Operator) DropTransaction(ctx context.Context, id string) (int, error) {
	if !o.cfg.Node.IsStarted() {
		return 0, ErrNotStarted
	}
	droppedCount, err := o.redoLog.DropTransaction(id)
	if errors.Is(err, transaction.ErrNotWaiting) {
		return 0, notFoundError("no waiting transaction has the ID %q", id)
	}
	o.auditChange(ctx, "transaction.dropped", err, "transaction", id, "messages", droppedCount)
	return droppedCount, err
}
