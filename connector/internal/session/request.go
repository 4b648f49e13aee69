package session

import (
	"time"

	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// outgoingRequest is a SEND to /command or /query that is waiting for its reply.
type outgoingRequest struct {
	sub            *liveSubscription      // the subscription that receives the reply
	backendRequest backend.PendingRequest // used only by the reader goroutine
}

// outgoingRequests holds the requests of a client that await a reply. It is nil until the first request.
type outgoingRequests map[*outgoingRequest]struct{}

// add adds r, or returns false if there are already limit requests.
func (rs *outgoingRequests) add(r *outgoingRequest, limit int) bool {
	if len(*rs) >= limit {
		return false
	}
	if *rs == nil {
		*rs = make(outgoingRequests)
	}
	(*rs)[r] = struct{}{}
	return true
}

// requestOptions holds the parsed headers of a request.
type requestOptions struct {
	sub           *liveSubscription
	timeout       time.Duration
	correlationID *string
}

// parseRequestOptions parses the headers of a request. The reply-to header must name a /reply, /temp-queue or
// /temp-topic destination of this connection.
func (c *Conn) parseRequestOptions(f *frame.Frame) (requestOptions, error) {
	var opts requestOptions
	var err error
	if opts.sub, err = c.subscriptionForResponse(f); err != nil {
		return opts, err
	}
	opts.timeout, opts.correlationID, err = headers.RequestOptions(f, c.env.RPC.Timeout)
	return opts, err
}

// subscriptionForResponse returns the subscription that receives the response to the request f.
func (c *Conn) subscriptionForResponse(f *frame.Frame) (*liveSubscription, error) {
	if c.nats != nil {
		if c.nats.inbox == nil {
			return nil, clienterr.Newf("a command or a query needs a reply subject that this connection is subscribed to")
		}
		return c.nats.inbox, nil
	}
	replyTo, err := headers.Required(f, "reply-to")
	if err != nil {
		return nil, err
	}
	if !isReplyDestination(replyTo) {
		return nil, clienterr.Newf("header reply-to must be a /temp-queue/ or /temp-topic/ destination, or a /reply/ destination "+
			"that this connection is subscribed to, not %s", clienterr.Sanitize(replyTo))
	}
	route, isCached := c.routeCache[string(replyTo)]
	if !isCached {
		if route, err = c.parseDestination(replyTo, router.Send); err != nil {
			return nil, err
		}
		c.routeCache.add(replyTo, route)
	}
	s, err := c.subscriptionForReplyTo(replyTo, route)
	if err != nil {
		return nil, err
	}
	return s.live, nil
}

// sendRequest sends a request. The client receives exactly one MESSAGE for it, a reply or an error, as long as the
// reply subscription stays open.
func (c *Conn) sendRequest(route router.Route, f *frame.Frame) error {
	opts, err := c.parseRequestOptions(f)
	if err != nil {
		return err
	}
	r := &outgoingRequest{sub: opts.sub}
	req := rpc.Request{
		Route: route, Headers: f.Headers, Body: f.Body,
		Timeout: opts.timeout, CorrelationID: opts.correlationID, DeliveryOptions: opts.sub.deliveryOptions(),
		Done: r.deliverResponse,
	}
	if c.nats != nil {
		req.DeliveryOptions.Destination = gateway.InboxPrefix + string(c.nats.op.Reply)
	}
	c.mu.Lock()
	hasRoom := c.outgoingRequests.add(r, c.env.Limits.RPCPending)
	c.mu.Unlock()
	if !hasRoom {
		req.RejectOverloaded()
		return nil
	}
	if r.backendRequest, err = c.env.Backend.Request(req); err != nil {
		c.mu.Lock()
		delete(c.outgoingRequests, r)
		c.mu.Unlock()
	}
	return err
}

// deliverResponse passes the response to the reply subscription. It may run on any goroutine.
func (r *outgoingRequest) deliverResponse(response rpc.Response) {
	s := r.sub
	defer s.recoverPanic()
	c := s.conn
	c.mu.Lock()
	delete(c.outgoingRequests, r)
	c.mu.Unlock()
	if !s.acceptReply(response.FrameTail) {
		c.env.Stats.LostReplies.Add(1)
		return
	}
	c.wakeWriter()
	c.traceDelivery(response.FrameTail)
}

// cancelRequests cancels all outgoing requests. The reader calls it after the last SEND.
func (c *Conn) cancelRequests() {
	c.mu.Lock()
	requests := c.outgoingRequests
	c.outgoingRequests = nil
	c.mu.Unlock()
	for r := range requests {
		r.backendRequest.Cancel()
	}
}
