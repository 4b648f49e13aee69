package session

import (
	"crypto/rand"
	"encoding/hex"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// requestReplyToMarker marks the reply-to header of a request that is delivered to a STOMP client. The header has the
// form /reply/q<random>-<number>-<deadline>. The random part is 64 bits chosen per connection, the number identifies
// the request, and the deadline is in Unix milliseconds. Only the connection that received the request can reply to it.
const requestReplyToMarker = "q"

// incomingRequest is a request that the client has received and not replied to yet.
type incomingRequest struct {
	sub          *subscription
	replySubject string // where to send the reply; cleared when sub is closed
	deadline     time.Time
}

var _ rpc.Responder = (*subscription)(nil)

// subscribeResponder subscribes to /command or /query. The requests are distributed among all responders of the
// destination, on all nodes.
func (c *Conn) subscribeResponder(f *frame.Frame, s *subscription) error {
	if err := headers.CheckSupported(f, headers.ScopeSubscribeResponder); err != nil {
		return err
	}
	if c.requestReplyToPrefix == "" {
		c.requestReplyToPrefix = requestReplyToMarker + randomHex()[:16] + "-"
	}
	receiptID := c.receiptIDOf(f)
	s.awaitsReceipt = receiptID != ""
	receiptSlot := c.reserveReceipt(receiptID, 0, s.startDelivery)
	c.registerSubscription(s)
	s.responderService = c.env.Backend.Serve(s.route, s.deliveryOptions(), s, func(err error) { c.completeReceipt(receiptSlot, err) })
	return nil
}

// DeliverRequest implements rpc.Responder.
func (s *subscription) DeliverRequest(req *rpc.IncomingRequest) (rejectReason string) {
	defer s.recoverPanic()
	rejectReason = s.acceptRequest(req)
	s.conn.wakeWriter()
	if rejectReason == "" && s.conn.env.Tracer != nil {
		s.conn.traceDelivery(req.AppendHeaders(nil))
	}
	return rejectReason
}

// acceptRequest queues a request as a MESSAGE frame, or returns the reason for rejecting it.
func (s *subscription) acceptRequest(req *rpc.IncomingRequest) (rejectReason string) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed || c.closing.Load() || c.outbox.Closed {
		return rpc.ResponderLeft
	}
	if s.exceedsPendingLimit(req.Size()) {
		s.applySlowConsumerPolicy(errSlowConsumer, "limits.pending_bytes")
		return rpc.ResponderBusy
	}
	replyTo := ""
	if req.ReplySubject != "" {
		if !c.makeRoomForRequest() {
			return rpc.ResponderBusy
		}
		if c.incomingRequests == nil {
			c.incomingRequests = make(map[uint64]incomingRequest)
		}
		c.lastRequestNum++
		c.incomingRequests[c.lastRequestNum] = incomingRequest{sub: s, replySubject: req.ReplySubject, deadline: req.Deadline}
		replyTo = c.replyToForRequest(c.lastRequestNum, req.Deadline)
	}
	if s.mode != ackAuto {
		s.ackWindow.Add(s.lastMsgNum + 1)
	}
	if s.awaitsReceipt {
		s.framesBeforeReceipt = req.AppendFrameTail(s.appendDeliveryHeaders(s.framesBeforeReceipt, ""), replyTo)
		return ""
	}
	c.outbox.Commit(frame.Message, 1, req.AppendFrameTail(s.appendDeliveryHeaders(c.outbox.Buffer(s.maxDeliveryHeadersSize()+req.Size()), ""), replyTo))
	return ""
}

// makeRoomForRequest reports whether limits.rpc_pending allows another incoming request. At the limit, it first removes
// rejected and expired requests. The caller holds c.mu.
func (c *Conn) makeRoomForRequest() bool {
	limit := c.env.Limits.RPCPending
	if len(c.incomingRequests) < limit {
		return true
	}
	now := time.Now()
	for number, r := range c.incomingRequests {
		if r.replySubject == "" || now.After(r.deadline) {
			delete(c.incomingRequests, number)
		}
	}
	return len(c.incomingRequests) < limit
}

// replyToForRequest returns the reply-to header for an incoming request.
func (c *Conn) replyToForRequest(requestNum uint64, deadline time.Time) string {
	b := append(make([]byte, 0, 64), "/reply/"...)
	b = append(b, c.requestReplyToPrefix...)
	b = strconv.AppendUint(b, requestNum, 10)
	b = append(b, '-')
	return string(strconv.AppendInt(b, deadline.UnixMilli(), 10))
}

// findRequest returns the number of the incoming request that a SEND to route replies to. The expired result is true if
// the request is past its deadline, or was rejected because its subscription closed. A second reply to the same request
// is an error, unless the request has expired.
func (c *Conn) findRequest(route router.Route) (requestNum uint64, expired bool, err error) {
	errUnknownRequest := clienterr.Newf("this connection did not receive a request with reply-to %q", printableDestination(route))
	suffix, ok := strings.CutPrefix(route.Channel, c.requestReplyToPrefix)
	if !ok || c.requestReplyToPrefix == "" {
		return 0, false, errUnknownRequest
	}
	numberText, deadlineText, _ := strings.Cut(suffix, "-")
	requestNum, err = strconv.ParseUint(numberText, 10, 64)
	if err != nil {
		return 0, false, errUnknownRequest
	}
	deadline, err := strconv.ParseInt(deadlineText, 10, 64)
	if err != nil {
		return 0, false, errUnknownRequest
	}
	c.mu.Lock()
	r, isPending := c.incomingRequests[requestNum]
	wasIssued := requestNum > 0 && requestNum <= c.lastRequestNum
	c.mu.Unlock()
	now := time.Now()
	switch {
	case !wasIssued:
		return 0, false, errUnknownRequest
	case isPending && r.deadline.UnixMilli() == deadline:
		return requestNum, r.replySubject == "" || now.After(r.deadline), nil
	case now.UnixMilli() > deadline:
		return requestNum, true, nil
	}
	return 0, false, clienterr.Newf("the request with reply-to %q already has a reply", printableDestination(route))
}

// sendReply sends the client's reply to an incoming request. It drops and counts a reply that comes too late.
func (c *Conn) sendReply(route router.Route, f *frame.Frame, done func(error)) error {
	number, expired, err := c.findRequest(route)
	if err != nil {
		return err
	}
	c.mu.Lock()
	r, isPending := c.incomingRequests[number]
	delete(c.incomingRequests, number)
	c.mu.Unlock()
	if expired || !isPending {
		c.env.Stats.LateReplies.Add(1)
		if done != nil {
			c.sender.Flush(done)
		}
		return nil
	}
	return c.sender.SendReply(r.replySubject, f.Headers, f.Body, done)
}

// rejectPendingRequests sends an error response for each request that a closed subscription has not replied to.
func (s *subscription) rejectPendingRequests() {
	c := s.conn
	var replySubjects []string
	now := time.Now()
	c.mu.Lock()
	for number, r := range c.incomingRequests {
		if r.sub != s {
			continue
		}
		if r.replySubject != "" && now.Before(r.deadline) {
			replySubjects = append(replySubjects, r.replySubject)
		}
		r.replySubject = "" // Keep the request in the map, because the client may still reply after its UNSUBSCRIBE.
		c.incomingRequests[number] = r
	}
	c.mu.Unlock()
	for _, reply := range replySubjects {
		if err := c.env.Backend.Reject(reply, rpc.ResponderLeft); err != nil {
			c.log.Debug("failed to notify the requester that the responder left", "err", err)
		}
	}
}

// randomHex returns 128 random bits in hexadecimal.
func randomHex() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never fails.
	return hex.EncodeToString(b[:])
}
