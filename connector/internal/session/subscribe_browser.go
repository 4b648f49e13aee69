package session

import (
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/quota"
)

var _ stream.BrowseReceiver = (*subscription)(nil)

// subscribeBrowser handles a SUBSCRIBE with browser:true. It delivers the queue's messages without consuming them,
// including those sent earlier on this connection, and ends with a MESSAGE that has browser:end. x-start and x-limit
// select a range, and x-limit counts only the messages that match the selector. ACK and NACK are accepted in the client
// ack modes, but have no effect.
func (c *Conn) subscribeBrowser(f *frame.Frame, s *subscription) error {
	start, err := headers.BrowseStart(f)
	if err != nil {
		return err
	}
	end, err := headers.ReplayEnd(f)
	if err != nil {
		return err
	}
	s.awaitsReceipt = true
	receiptSlot := c.reserveReceipt(c.receiptIDOf(f), 0, s.startDelivery)
	if !c.waitForEarlierFrames() {
		return errAlreadyFailed
	}
	pull, err := c.env.Backend.BrowseQueue(queue.BrowseRequest{
		Route: s.route, Start: start, Limit: end.MaxMessages, DeliveryOptions: s.storedDeliveryOptions(f), Receiver: s,
	})
	if err != nil {
		return c.failReservedFrame(receiptSlot, err)
	}
	c.attachPull(s, pull)
	c.registerSubscription(s)
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// FreeBytes implements stream.BrowseReceiver. It returns how many more bytes the browser may deliver now.
func (s *subscription) FreeBytes() int {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed || s.awaitsReceipt || c.closing.Load() || c.outbox.closed {
		return 0
	}
	freeBytes := max(int(c.env.Limits.PendingBytes)/2-c.outbox.pendingBytes(), 0)
	if s.selector != nil {
		return min(freeBytes, quota.MaxSelectorPullBytes)
	}
	return freeBytes
}

// DeliverBrowsed implements stream.BrowseReceiver.
func (s *subscription) DeliverBrowsed(headersAndBody []byte, isEnd bool) bool {
	return s.DeliverStored(headersAndBody, !isEnd)
}
