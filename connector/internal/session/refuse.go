package session

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// This file implements close_on_error: false. A handler that returns an error for which canContinueAfter is true must
// leave nothing behind, such as a subscription, a reserved receipt slot or a share of a limit.

// canContinueAfter reports whether the settings and the kind of error allow the connection to stay open.
func (c *Conn) canContinueAfter(err error) bool {
	return !c.env.CloseOnError && c.transport != traffic.InProcess && clienterr.ConcernsOneFrame(err)
}

// refuseFrame queues an ERROR for f, whose handler has returned err. If the connection must close instead, it returns
// err.
func (c *Conn) refuseFrame(f *frame.Frame, err error) error {
	if f.Command == frame.Disconnect || !c.canContinueAfter(err) {
		return err
	}
	receiptID, name := c.receiptIDOf(f), f.Get("transaction")
	isInTransaction := c.transactions.MarkRefused(name)
	// Messages are lost here. Unless the ERROR names the frame, the client would take a later RECEIPT as their
	// confirmation (STOMP 1.2, RECEIPT).
	if receiptID == "" && (f.Command == frame.Send && !isInTransaction || f.Command == frame.Commit && isInTransaction) {
		return err
	}
	if f.Command == frame.Commit && isInTransaction {
		_ = c.abortTransaction(name) // This cannot fail, because the transaction is open.
	}
	slot := c.reserveReceipt(receiptID, 0, nil)
	c.mu.Lock()
	// A client that does not read its ERRORs must not make the outbox grow without bound.
	staysOpen := c.outbox.BufferedBytes() <= int(c.env.Limits.PendingBytes)
	if staysOpen {
		c.receipts.Find(slot).KeepsConnectionOpen = true
	}
	c.mu.Unlock()
	c.completeReceipt(slot, err)
	if !staysOpen {
		return errAlreadyFailed
	}
	c.logClientError(err)
	return nil
}

// failReservedFrame ends a frame that has reserved a receipt slot and then failed without any effect. It returns the
// result for the frame's handler.
func (c *Conn) failReservedFrame(slot uint64, err error) error {
	if !c.canContinueAfter(err) {
		c.completeReceipt(slot, err)
		return errAlreadyFailed
	}
	c.mu.Lock()
	s := c.receipts.Find(slot)
	s.ReceiptID, s.AfterReceipt = "", nil
	c.mu.Unlock()
	c.completeReceipt(slot, nil)
	return err
}
