package session

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
)

// This file keeps connections open after an ERROR if close_on_error is false. If a handler fails and canContinueAfter
// is true for its error, the handler must release all that it acquired, such as a subscription, a receipt slot or
// quota.

// canContinueAfter reports whether the settings and the kind of error allow the connection to stay open.
func (c *Conn) canContinueAfter(err error) bool {
	if c.nats.isPublishing() {
		return gateway.ConcernsOnePublish(err)
	}
	return (!c.env.CloseOnError || c.nats != nil) && c.transport != InProcess && clienterr.ConcernsOneFrame(err)
}

// couldHideLoss reports whether a message could be lost unnoticed if the server refuses f but keeps the connection.
func (c *Conn) couldHideLoss(f *frame.Frame) bool {
	if c.nats != nil {
		return false // A PubAck confirms only its own message.
	}
	// Without a receipt header, the ERROR cannot identify f. The client would then assume that a later RECEIPT confirms
	// f too (STOMP 1.2, RECEIPT).
	isUnnamed := c.receiptIDOf(f) == ""
	switch f.Command {
	case frame.Send:
		return isUnnamed && c.transactions.checkOpen(f.Get("transaction")) != nil
	case frame.Commit:
		return c.transactions.len() > 0 && (isUnnamed || c.awaitsCumulativeAck())
	}
	return f.Command == frame.Nack && c.awaitsCumulativeAck()
}

// awaitsCumulativeAck reports whether an ack:client subscription has unacked stored messages. The client's next ACK,
// which may already be in flight, would then also consume a message that the client has failed to process.
func (c *Conn) awaitsCumulativeAck() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.credit.subs {
		if s.mode == ackClient && s.consumer != nil && len(s.consumer.pendingAcks) > 0 {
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
	c.transactions.markRefused(f.Get("transaction"))
	if s := c.subs.findByIndex(firstSubIndex); s != nil { // A SEND created this subscription for its reply-to header.
		c.closeSubscription(s)
		s.closeBackend()
	}
	slot := c.reserveReceipt(c.receiptIDOf(f), 0, nil)
	c.mu.Lock()
	c.receipts.find(slot).keepsConnectionOpen = true
	c.mu.Unlock()
	c.completeReceipt(slot, err)
	c.logClientError(err)
	return nil
}

// failReservedFrame completes the receipt slot of a frame that failed without any effect. The frame's handler should
// return the resulting error.
func (c *Conn) failReservedFrame(slot uint64, err error) error {
	if !c.canContinueAfter(err) {
		c.completeReceipt(slot, err)
		return errAlreadyFailed
	}
	c.cancelReceipt(slot)
	return err
}

// cancelReceipt completes a receipt slot without sending a frame.
func (c *Conn) cancelReceipt(slot uint64) {
	c.mu.Lock()
	s := c.receipts.find(slot)
	s.receiptID, s.afterReceipt = "", nil
	c.mu.Unlock()
	c.completeReceipt(slot, nil)
}
