package session

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/receipts"
)

// reserve takes the next place in the FIFO. It waits while limits.publish_window frames, or limits.pending_bytes
// octets, wait for NATS already: reading of this socket pauses meanwhile (DESIGN section 8). Called by the reader only.
func (c *Conn) reserve(receipt string, size int, then func()) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	limits := &c.env.Limits
	for c.receipts.Len() > 0 && !c.out.Closed &&
		(c.receipts.Len() >= limits.PublishWindow || c.receipts.Bytes+size > int(limits.PendingBytes)) {
		c.receipts.SpaceFreed.Wait()
	}
	return c.receipts.Push(receipts.Slot{Receipt: receipt, Size: size, AfterReceipt: then})
}

// awaitEarlier waits until all frames before the newest one have taken effect, for a SUBSCRIBE that is shown what they stored.
// Reading of this socket pauses meanwhile. False: the connection has ended. Called by the reader only.
func (c *Conn) awaitEarlier() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.receipts.Len() > 1 && !c.out.Closed {
		c.receipts.SpaceFreed.Wait()
	}
	return !c.out.Closed
}

// settle records the outcome of a frame and sends every RECEIPT, or the ERROR, that is due. It does not block and may
// be called from any goroutine that holds no lock of the connection.
func (c *Conn) settle(number uint64, err error) {
	c.mu.Lock()
	c.receipts.Complete(number, err)
	c.popReceipts()
	c.mu.Unlock()
	c.kick()
}

// popReceipts sends what is due. c.mu is held.
func (c *Conn) popReceipts() {
	popped := false
	for !c.failed.Load() {
		s, ok := c.receipts.Pop()
		if !ok {
			break
		}
		popped = true
		if s.Err != nil {
			c.fail(s.Err, s.Receipt)
			break
		}
		if s.Receipt != "" && !c.out.Closed {
			c.out.Commit(frame.Receipt, 1, receipts.AppendFrame(c.out.Buffer(receipts.FrameOverhead+len(s.Receipt)), c.version, s))
		}
		if s.AfterReceipt != nil {
			s.AfterReceipt()
		}
	}
	if popped {
		c.receipts.SpaceFreed.Broadcast()
	}
}

// done answers a frame that has taken effect at once.
func (c *Conn) done(receipt string) {
	if receipt == "" {
		return
	}
	c.settle(c.reserve(receipt, 0, nil), nil)
}
