package rpc

import (
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// responderQueueGroup is the NATS queue group of the STOMP responders on all nodes, so that each request goes to only
// one responder. It is the default group of NATS micro services, which therefore share the requests too.
const responderQueueGroup = "q"

// serviceUnavailableCode is the error code sent to the requester when a responder cannot handle its request.
const serviceUnavailableCode = "503"

// The reasons for rejecting a request that was routed to a responder.
const (
	// ResponderLeft means that the responder unsubscribed or disconnected.
	ResponderLeft = "responder disconnected"
	// ResponderBusy means that the responder already has too many open requests.
	ResponderBusy = "responder overloaded"
)

// Responder receives the requests of one subscription to a /command or /query destination.
type Responder interface {
	// DeliverRequest offers a request to the responder. The responder accepts it by returning "", and must then reply
	// once or call Node.Reject. Otherwise it returns the reason for rejecting the request. DeliverRequest must not
	// block, and req is valid only during the call.
	DeliverRequest(req *IncomingRequest) (rejectReason string)
}

// IncomingRequest is a request for a STOMP responder.
type IncomingRequest struct {
	// ReplySubject is the subject for the reply. It is empty if the sender expects no reply.
	ReplySubject string
	// Deadline is when the requester stops waiting. The setting rpc.timeout limits the deadline, and is also the
	// default if the requester's timeout is unknown. Deadline is zero if ReplySubject is empty.
	Deadline time.Time

	deliveryOpts message.DeliveryOptions
	msg          *nats.Msg
}

// Size returns the approximate number of bytes that AppendFrameTail appends.
func (req *IncomingRequest) Size() int {
	size := len(req.msg.Data) + addedHeadersBytes + len(req.deliveryOpts.Destination)
	for name, values := range req.msg.Header {
		if len(values) > 0 {
			size += len(name) + len(values[0]) + len(":\n")
		}
	}
	return size
}

// addedHeadersBytes is the approximate size in bytes of the headers that natstomp adds to a request's MESSAGE frame.
const addedHeadersBytes = 192

// AppendFrameTail appends the part of the MESSAGE frame that starts with the destination header. replyAddress becomes
// the reply-to header, unless ReplySubject is empty.
func (req *IncomingRequest) AppendFrameTail(dst []byte, replyAddress string) []byte {
	if req.ReplySubject != "" {
		message.SetHeader(req.msg, "reply-to", replyAddress)
	}
	dst = req.AppendHeaders(dst)
	if req.ReplySubject != "" {
		dst = append(dst, "x-deadline:"...)
		dst = strconv.AppendInt(dst, req.Deadline.UnixMilli(), 10)
		dst = append(dst, '\n')
	}
	return message.AppendBody(dst, &req.deliveryOpts, req.msg)
}

// AppendHeaders appends the destination header, the request's own headers, and those that every MESSAGE has.
func (req *IncomingRequest) AppendHeaders(dst []byte) []byte {
	return message.AppendHeaders(dst, &req.deliveryOpts, req.deliveryOpts.Destination, req.msg, new(message.ArrivedNow()), "x-deadline")
}

// ResponderSubscription is one responder's subscription in the queue group of its subject.
type ResponderSubscription struct {
	n            *Node
	deliveryOpts message.DeliveryOptions
	responder    Responder
	sub          *nats.Subscription
}

// Serve adds r to the responders of the route's subject. It does not block. onReady is called once, with nil when the
// server has registered the subscription or with an error if that failed. onReady must not block. Requests may reach r
// before onReady is called.
func (n *Node) Serve(route router.Route, deliveryOpts message.DeliveryOptions, r Responder, onReady func(error)) *ResponderSubscription {
	s := &ResponderSubscription{n: n, deliveryOpts: deliveryOpts, responder: r}
	s.sub = n.conn.SubscribeConfirmed(route.Subject, responderQueueGroup, s.dispatch, onReady)
	return s
}

// Close unsubscribes the responder without blocking. Requests in flight are still delivered to the responder, which
// rejects them.
func (s *ResponderSubscription) Close() {
	if s.sub != nil {
		_ = s.sub.Drain() // Fails only if the connection is closed, which ends the subscription too.
	}
}

// LeaveGroupAfter tells NATS that the responder takes only count requests in all, so that others get the rest.
func (s *ResponderSubscription) LeaveGroupAfter(count int) {
	_ = s.sub.AutoUnsubscribe(count) // This fails only if the subscription has ended.
}

// Drain is like Close, but waits until the requests in flight have reached the responder.
func (s *ResponderSubscription) Drain() {
	s.Close()
	s.n.conn.AwaitDeliveries(s.sub)
}

// dispatch passes a request to the responder. It runs on the subscription's goroutine, one request at a time.
func (s *ResponderSubscription) dispatch(m *nats.Msg) {
	req := IncomingRequest{deliveryOpts: s.deliveryOpts, msg: m}
	if s.n.canReplyTo(m.Reply) {
		timeout, ok := timeoutFromReplySubject(m.Reply)
		if !ok || timeout > s.n.cfg.MaxReplyTimeout {
			timeout = s.n.cfg.MaxReplyTimeout
		}
		req.ReplySubject, req.Deadline = m.Reply, time.Now().Add(timeout)
	}
	if reason := s.responder.DeliverRequest(&req); reason != "" && req.ReplySubject != "" {
		if err := s.n.Reject(req.ReplySubject, reason); err != nil {
			s.n.cfg.Logger.Debug("failed to reject request", "err", err)
		}
	}
}

// Reply sends the reply to a request. It does not wait for NATS.
func (n *Node) Reply(replySubject string, headers []frame.Header, body []byte) error {
	return n.conn.PublishMsg(new(NewReply(replySubject, headers, body)))
}

// Reject replies to a request with the error code 503.
func (n *Node) Reject(replySubject, reason string) error {
	return n.ReplyWithError(replySubject, serviceUnavailableCode, reason)
}

// ReplyWithError replies to a request with the error headers of a NATS micro service, which native requesters
// understand too. The text must not contain control characters.
func (n *Node) ReplyWithError(replySubject, code, text string) error {
	return n.conn.PublishMsg(&nats.Msg{Subject: replySubject, Header: nats.Header{
		message.ServiceErrorCodeHeader: {code},
		message.ServiceErrorTextHeader: {text},
	}})
}
