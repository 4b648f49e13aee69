package session

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// reserveReceipt adds a slot for the current frame to the receipt queue and returns the slot's number for
// completeReceipt. If afterReceipt is not nil, it runs when the RECEIPT is queued. Only the reader calls
// reserveReceipt.
//
// To apply backpressure to the client, the call blocks while limits.publish_window frames or limits.pending_bytes bytes
// are waiting for NATS.
func (c *Conn) reserveReceipt(receiptID string, size int, afterReceipt func()) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	limits := &c.env.Limits
	for c.receipts.Len() > 0 && !c.outbox.Closed &&
		(c.receipts.Len() >= limits.PublishWindow || c.receipts.PendingBytes+size > int(limits.PendingBytes)) {
		c.receipts.SpaceFreed.Wait()
	}
	return c.receipts.Push(receiptSlot{ReceiptID: receiptID, FrameBytes: size, AfterReceipt: afterReceipt})
}

// waitForEarlierFrames blocks until all earlier frames of the client have taken effect. A SUBSCRIBE uses it to see the
// messages of the SENDs before it. It returns false if the connection has closed. Only the reader goroutine calls it.
func (c *Conn) waitForEarlierFrames() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.receipts.Len() > 1 && !c.outbox.Closed {
		c.receipts.SpaceFreed.Wait()
	}
	return !c.outbox.Closed
}

// completeReceipt records the result of a frame and queues the RECEIPTs, or the ERROR, that are now due. It does not
// block. Any goroutine that does not hold c.mu may call it.
func (c *Conn) completeReceipt(slotNumber uint64, err error) {
	c.mu.Lock()
	c.receipts.Complete(slotNumber, err)
	c.queueDueReceipts()
	writerHasWork := !c.outbox.IsEmpty() || c.outbox.Closed
	c.mu.Unlock()
	if writerHasWork {
		c.wakeWriter()
	}
}

// queueDueReceipts pops the completed slots at the front of the receipt queue and appends their frames to the outbox.
// The caller holds c.mu.
func (c *Conn) queueDueReceipts() {
	anySlotFreed := false
	for !c.closing.Load() {
		s, ok := c.receipts.Pop()
		if !ok {
			break
		}
		anySlotFreed = true
		if s.Err != nil && !s.KeepsConnectionOpen {
			c.failLocked(s.Err, s.ReceiptID)
			break
		}
		// Bound the responses of a client that keeps sending but does not read. Messages alone cannot reach this size.
		if !c.outbox.Closed && c.outbox.BufferedBytes()-c.outbox.PulledBytes > 2*int(c.env.Limits.PendingBytes) {
			c.failSlowConsumer(errSlowConsumer, "limits.pending_bytes")
			break
		}
		switch {
		case c.outbox.Closed:
		case s.Err != nil:
			c.queueErrorFrame(clienterr.From(s.Err), s.ReceiptID)
		case s.ReceiptID != "":
			c.outbox.Commit(frame.Receipt, 1,
				appendReceiptFrame(c.outbox.Buffer(receiptOverheadBytes+len(s.ReceiptID)), c.version, s))
		}
		if s.AfterReceipt != nil {
			s.AfterReceipt()
		}
	}
	if anySlotFreed {
		c.receipts.SpaceFreed.Broadcast()
	}
}

// sendReceipt queues the RECEIPT of a frame that has already taken effect, if the client asked for one.
func (c *Conn) sendReceipt(receiptID string) {
	if receiptID == "" {
		return
	}
	c.completeReceipt(c.reserveReceipt(receiptID, 0, nil), nil)
}
