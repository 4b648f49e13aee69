package session

import (
	"github.com/natstomp/natstomp/bridge/browse"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
)

var _ browse.Receiver = (*subscription)(nil)

// subscribeBrowser is SUBSCRIBE with browser:true: it shows what the queue holds, ends with a MESSAGE that has
// browser:end, and takes nothing. x-start and x-limit choose a part of that. What was sent before on this connection is shown too. ACK and NACK are accepted in the
// client modes and change nothing.
func (c *Conn) subscribeBrowser(f *frame.Frame, s *subscription) error {
	if err := headers.CheckSupported(f, headers.SubscribeBrowser); err != nil {
		return err
	}
	first, err := headers.BrowseStart(f)
	if err != nil {
		return err
	}
	end, err := headers.ReplayEnd(f)
	if err != nil {
		return err
	}
	s.awaitsReceipt = true
	number := c.reserve(c.receiptOf(f), 0, s.release)
	if !c.awaitEarlier() {
		return errFailed
	}
	look, err := c.env.Backend.BrowseQueue(s.route, first, end.Limit, s.view(), s)
	if err != nil {
		c.settle(number, err)
		return errFailed
	}
	c.fetches(s, look)
	c.enroll(s)
	c.settle(number, nil)
	return nil
}

// Room implements browse.Receiver.
func (s *subscription) Room() int {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed || s.awaitsReceipt || c.failed.Load() || c.out.Closed {
		return 0
	}
	return max(int(c.env.Limits.PendingBytes)/2-c.out.Pending(), 0)
}

// DeliverBrowsed implements browse.Receiver.
func (s *subscription) DeliverBrowsed(tail []byte) bool { return s.DeliverStored(tail) }
