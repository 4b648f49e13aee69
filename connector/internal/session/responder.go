package session

import (
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

var _ rpc.Responder = (*liveSubscription)(nil)

// subscribeResponder subscribes to /command or /query. The requests are distributed among all responders of the
// destination, on all nodes.
func (c *Conn) subscribeResponder(f *frame.Frame, s *liveSubscription) error {
	receiptID := c.receiptIDOf(f)
	s.awaitsReceipt = receiptID != ""
	receiptSlot := c.reserveReceipt(receiptID, 0, s.startDelivery)
	c.registerSubscription(&s.subscription)
	s.responderService = c.env.Backend.Serve(s.route, s.deliveryOptions(), s, func(err error) { c.completeReceipt(receiptSlot, err) })
	return nil
}

// DeliverRequest implements rpc.Responder.
func (s *liveSubscription) DeliverRequest(req *rpc.IncomingRequest) (rejectReason string) {
	defer s.recoverPanic()
	rejectReason = s.acceptRequest(req)
	s.conn.wakeWriter()
	if rejectReason == "" && s.conn.env.Tracer != nil {
		s.conn.traceDelivery(req.AppendHeaders(nil))
	}
	return rejectReason
}

// acceptRequest queues a request as a MESSAGE frame, or returns the reason for rejecting it.
func (s *liveSubscription) acceptRequest(req *rpc.IncomingRequest) (rejectReason string) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.isClosedLocked() {
		return rpc.ResponderLeft
	}
	if s.exceedsPendingLimit(req.Size()) {
		s.applySlowConsumerPolicy(1, errSlowConsumer, "limits.pending_bytes")
		return rpc.ResponderBusy
	}
	replyTo := ""
	if req.ReplySubject != "" {
		var hasRoom bool
		if replyTo, hasRoom = c.incomingRequests.add(s.index, req.ReplySubject, req.Deadline, c.env.Limits.RPCPending); !hasRoom {
			return rpc.ResponderBusy
		}
	}
	if s.nats != nil {
		s.enqueueMessage(&liveMessage{headersAndBody: req.AppendFrameTail(make([]byte, 0, req.Size()), replyTo)})
		return ""
	}
	if s.mode != ackAuto {
		s.ackWindow.add(s.lastMsgNum + 1)
	}
	if s.awaitsReceipt {
		s.frameCountBeforeReceipt++
		s.framesBeforeReceipt = req.AppendFrameTail(s.appendDeliveryHeaders(s.framesBeforeReceipt, ""), replyTo)
		return ""
	}
	c.outbox.commit(frame.Message, 1, req.AppendFrameTail(s.appendDeliveryHeaders(c.outbox.buffer(s.maxDeliveryHeadersSize()+req.Size()), ""), replyTo))
	return ""
}

// sendReply sends the client's reply to an incoming request. It drops and counts a reply that comes too late.
func (c *Conn) sendReply(route router.Route, f *frame.Frame, done func(error)) error {
	replySubject, err := c.incomingRequests.take(route)
	if err != nil {
		return err
	}
	if replySubject == "" {
		c.env.Stats.LateReplies.Add(1)
		if done != nil {
			c.sender.Flush(done)
		}
		return nil
	}
	return c.sender.SendReply(replySubject, f.Headers, f.Body, done)
}

// rejectPendingRequests sends an error response for each request that a closed subscription has not replied to.
func (s *liveSubscription) rejectPendingRequests() {
	c := s.conn
	c.mu.Lock()
	isDraining := s.isStopped()
	c.mu.Unlock()
	if isDraining {
		return // A NATS client replies after its UNSUB.
	}
	for _, replySubject := range c.incomingRequests.abandon(s.index) {
		if err := c.env.Backend.Reject(replySubject, rpc.ResponderLeft); err != nil {
			c.log.Debug("failed to notify the requester that the responder left", "err", err)
		}
	}
}
