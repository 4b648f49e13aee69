package session

import (
	"errors"
	"sync"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
)

// receiptOverheadBytes is the size in bytes of a RECEIPT frame without its receipt id.
const receiptOverheadBytes = len("RECEIPT\nreceipt-id:\n\n\x00\n")

// receiptQueue holds, in order, the client frames of one connection that are waiting to take effect. A RECEIPT is sent
// only after all earlier frames have taken effect (STOMP 1.2, RECEIPT). If a frame fails, its ERROR is sent when that
// frame reaches the front of the queue. The connection's mutex guards the receiptQueue.
type receiptQueue struct {
	slots            []receiptSlot
	headIndex        int       // the index in slots of the oldest pending slot
	headSlotNumber   uint64    // the number that push returned for the oldest pending slot
	pendingBytes     int       // the total size of the frames in the pending slots
	hasDeferredSyncs bool      // the newest slot is a SEND whose disk sync may be put off
	spaceFreed       sync.Cond // signaled when slots leave the queue, and when the connection closes
}

// receiptSlot represents one client frame in a receiptQueue, from when it is read until its RECEIPT or ERROR is due.
type receiptSlot struct {
	receiptID   string
	frameBytes  int
	completed   bool
	isDuplicate bool // the message was not stored because it had been stored before
	// keepsConnectionOpen means that the ERROR for err does not close the connection.
	keepsConnectionOpen bool
	err                 error
	afterReceipt        func()         // if not nil, runs right after the RECEIPT is queued, with the connection's mutex held
	natsOperation       *natsOperation // nil unless the frame stands for an operation of a NATS client
}

// len returns the number of pending slots.
func (q *receiptQueue) len() int { return len(q.slots) - q.headIndex }

// shrink frees the memory that several pending slots have needed, if the queue is empty.
func (q *receiptQueue) shrink() {
	if q.len() == 0 && cap(q.slots) > 1 {
		q.slots, q.headIndex = nil, 0
	}
}

// push adds a slot and returns its number.
func (q *receiptQueue) push(s receiptSlot) uint64 {
	if q.headIndex > 0 && q.headIndex == len(q.slots) {
		q.slots, q.headIndex = q.slots[:0], 0
	}
	if q.headIndex > 1024 && q.headIndex > len(q.slots)/2 {
		n := copy(q.slots, q.slots[q.headIndex:])
		clear(q.slots[n:])
		q.slots, q.headIndex = q.slots[:n], 0
	}
	q.slots = append(q.slots, s)
	q.pendingBytes += s.frameBytes
	return q.headSlotNumber + uint64(q.len()) - 1
}

// find returns a pending slot, or nil if it has left the queue. The pointer is valid until the queue changes.
func (q *receiptQueue) find(slotNumber uint64) *receiptSlot {
	if i := slotNumber - q.headSlotNumber; i < uint64(q.len()) {
		return &q.slots[q.headIndex+int(i)]
	}
	return nil
}

// complete records the result of a slot. stream.ErrDuplicate counts as success. Only the first result of a slot counts.
// isRefused is true if complete has decided that the error does not close the connection.
func (q *receiptQueue) complete(slotNumber uint64, err error) (isRefused bool) {
	if s := q.find(slotNumber); s != nil && !s.completed {
		s.completed, s.err = true, err
		if errors.Is(err, stream.ErrDuplicate) {
			s.isDuplicate, s.err = true, nil
		} else if op := s.natsOperation; err != nil && !s.keepsConnectionOpen && op != nil && op.kind == gateway.Publish {
			s.keepsConnectionOpen = gateway.ConcernsOnePublish(err)
			return s.keepsConnectionOpen
		}
	}
	return false
}

// pop removes and returns the oldest slot. It returns false if the queue is empty or that slot has not completed.
func (q *receiptQueue) pop() (receiptSlot, bool) {
	if q.len() == 0 || !q.slots[q.headIndex].completed {
		return receiptSlot{}, false
	}
	s := q.slots[q.headIndex]
	q.slots[q.headIndex] = receiptSlot{}
	q.headIndex++
	q.headSlotNumber++
	q.pendingBytes -= s.frameBytes
	return s, true
}

// appendReceiptFrame appends the RECEIPT frame for s to dst.
func appendReceiptFrame(dst []byte, v frame.Version, s receiptSlot) []byte {
	dst = append(dst, "RECEIPT\n"...)
	dst = frame.AppendHeader(dst, v, "receipt-id", s.receiptID)
	if s.isDuplicate {
		dst = append(dst, "x-duplicate:true\n"...)
	}
	return append(dst, '\n', 0, '\n')
}

// reserveReceipt adds a slot for the current frame to the receipt queue and returns the slot's number for
// completeReceipt. If afterReceipt is not nil, it runs when the RECEIPT is queued. Only the reader calls
// reserveReceipt.
//
// To apply backpressure to the client, the call blocks while limits.publish_window frames or limits.pending_bytes bytes
// are waiting for NATS.
func (c *Conn) reserveReceipt(receiptID string, size int, afterReceipt func()) uint64 {
	return c.reserveSlot(receiptSlot{receiptID: receiptID, frameBytes: size, afterReceipt: afterReceipt}, false)
}

// reserveSlot is like reserveReceipt. mayDeferSync is true for a SEND whose disk sync may be put off. Any other frame
// needs the results of the earlier ones, so it starts their syncs. So does a frame that has to wait for room.
func (c *Conn) reserveSlot(slot receiptSlot, mayDeferSync bool) uint64 {
	if op := c.nats.pendingOperation(); op != nil {
		slot.natsOperation, slot.frameBytes = op, slot.frameBytes+len(op.subject)+len(op.group)+len(op.reply)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	limits, q := &c.env.Limits, &c.receipts
	isFull := func() bool {
		return q.len() > 0 && !c.outbox.closed && (q.len() >= limits.PublishWindow || q.pendingBytes+slot.frameBytes > int(limits.PendingBytes))
	}
	if q.hasDeferredSyncs && q.len() > 0 && (!mayDeferSync || isFull()) {
		c.env.Backend.HurrySyncs()
	}
	for isFull() {
		q.spaceFreed.Wait()
	}
	q.hasDeferredSyncs = mayDeferSync
	return q.push(slot)
}

// waitForEarlierFrames blocks until all earlier frames of the client have taken effect. A SUBSCRIBE uses it to see the
// messages of the SENDs before it. It returns false if the connection has closed. Only the reader goroutine calls it.
func (c *Conn) waitForEarlierFrames() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.receipts.len() > 1 && !c.outbox.closed {
		c.receipts.spaceFreed.Wait()
	}
	return !c.outbox.closed
}

// completeReceipt records the result of a frame and queues the RECEIPTs, or the ERROR, that are now due. It does not
// block. Any goroutine that does not hold c.mu may call it.
func (c *Conn) completeReceipt(slotNumber uint64, err error) {
	c.mu.Lock()
	if isRefused := c.receipts.complete(slotNumber, err); isRefused {
		defer c.logClientError(err)
	}
	c.queueDueReceipts()
	writerHasWork := !c.outbox.isEmpty() || c.outbox.closed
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
		s, ok := c.receipts.pop()
		if !ok {
			break
		}
		anySlotFreed = true
		if c.nats != nil && !c.outbox.closed {
			c.queueNATSResult(s)
		}
		if s.err != nil && !s.keepsConnectionOpen {
			c.failLocked(s.err, s.receiptID)
			break
		}
		// Bound the responses of a client that keeps sending but does not read. Messages alone cannot reach this size.
		if !c.outbox.closed && c.outbox.bufferedBytes()-c.outbox.pulledBytes > 2*int(c.env.Limits.PendingBytes) {
			c.failSlowConsumer(errSlowConsumer, "limits.pending_bytes")
			break
		}
		switch {
		case c.outbox.closed, c.nats != nil:
		case s.err != nil:
			c.queueErrorFrame(clienterr.From(s.err), s.receiptID)
		case s.receiptID != "":
			c.outbox.commit(frame.Receipt, 1,
				appendReceiptFrame(c.outbox.buffer(receiptOverheadBytes+len(s.receiptID)), c.encoding, s))
		}
		if s.afterReceipt != nil {
			s.afterReceipt()
		}
	}
	if anySlotFreed {
		c.receipts.spaceFreed.Broadcast()
	}
}

// sendReceipt queues the RECEIPT of a frame that has already taken effect, if the client asked for one.
func (c *Conn) sendReceipt(receiptID string) {
	if receiptID == "" {
		return
	}
	c.completeReceipt(c.reserveReceipt(receiptID, 0, nil), nil)
}
