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

// couldHideLoss reports whether refusing f on an open connection could lose a message without the client noticing.
func (c *Conn) couldHideLoss(f *frame.Frame) bool {
	// Unless the ERROR names the frame, the client takes a later RECEIPT as its confirmation (STOMP 1.2, RECEIPT).
	isUnnamed := c.receiptIDOf(f) == ""
	switch f.Command {
	case frame.Send:
		return isUnnamed && c.transactions.CheckOpen(f.Get("transaction")) != nil
	case frame.Commit:
		return c.transactions.Len() > 0 && (isUnnamed || c.awaitsCumulativeAck())
	}
	return f.Command == frame.Nack && c.awaitsCumulativeAck()
}

// awaitsCumulativeAck reports whether an ack:client subscription has unacked stored messages. The client's next ACK,
// which may already be in flight, would then also consume a message that the client has failed to process.
func (c *Conn) awaitsCumulativeAck() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.pullSubs {
		if s.mode == ackClient && len(s.pendingAcks) > 0 {
			return true
		}
	}
	return false
}

// refuseFrame queues an ERROR for f, whose handler has returned err. If the connection must close instead, it returns
// an error. firstSubIndex is the index of the first subscription that f could have created.
func (c *Conn) refuseFrame(f *frame.Frame, err error, firstSubIndex uint32) error {
	if f.Command == frame.Disconnect || !c.canContinueAfter(err) || c.couldHideLoss(f) {
		return err
	}
	if f.Command == frame.Commit {
		_ = c.abortTransaction(f.Get("transaction")) // This fails only if there is no such transaction.
	}
	c.transactions.MarkRefused(f.Get("transaction"))
	if s := c.subsByIndex[firstSubIndex]; s != nil { // The reply-to header of a SEND has created it.
		c.closeSubscription(s)
		s.closeBackend()
	}
	slot := c.reserveReceipt(c.receiptIDOf(f), 0, nil)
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
