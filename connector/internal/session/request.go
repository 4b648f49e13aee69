package session

import (
	"math"
	"time"

	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// maxRequestTimeout is the largest value accepted in a request's timeout header. It only prevents an overflow of
// time.Duration. A huge value is harmless, because the timeout is capped at rpc.timeout anyway.
const maxRequestTimeout = time.Duration(math.MaxInt64 / int64(time.Millisecond) * int64(time.Millisecond))

// outgoingRequest is a SEND to /command or /query that is waiting for its reply.
type outgoingRequest struct {
	sub            *subscription          // the subscription that receives the reply
	backendRequest backend.PendingRequest // used only by the reader goroutine
}

// requestOptions holds the parsed headers of a request.
type requestOptions struct {
	sub           *subscription
	timeout       time.Duration
	correlationID *string
}

// parseRequestOptions parses the headers of a request. The reply-to header must name a /reply, /temp-queue or
// /temp-topic destination of this connection.
func (c *Conn) parseRequestOptions(f *frame.Frame) (requestOptions, error) {
	opts := requestOptions{timeout: c.env.RPC.Timeout}
	replyTo, err := headers.Required(f, "reply-to")
	if err != nil {
		return opts, err
	}
	if !isReplyDestination(replyTo) {
		return opts, clienterr.Newf("header reply-to must be a /temp-queue/ or /temp-topic/ destination, or a /reply/ destination "+
			"that this connection is subscribed to, not %s", clienterr.Sanitize(replyTo))
	}
	route, isCached := c.routeCache[string(replyTo)]
	if !isCached {
		if route, err = c.parseDestination(replyTo, router.Send); err != nil {
			return opts, err
		}
		c.cacheRoute(replyTo, route)
	}
	if opts.sub, err = c.replySubscription(replyTo, route); err != nil {
		return opts, err
	}
	if timeout, ok, err := headers.Milliseconds(f, "timeout", time.Millisecond, maxRequestTimeout); err != nil {
		return opts, err
	} else if ok {
		opts.timeout = min(opts.timeout, timeout)
	}
	if id, ok := f.Lookup("correlation-id"); ok {
		text := string(id)
		opts.correlationID = &text
	}
	return opts, nil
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
	c.mu.Lock()
	hasRoom := len(c.outgoingRequests) < c.env.Limits.RPCPending
	if hasRoom {
		if c.outgoingRequests == nil {
			c.outgoingRequests = make(map[*outgoingRequest]struct{})
		}
		c.outgoingRequests[r] = struct{}{}
	}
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
	if !s.acceptReply(response.FrameTail, response.MayRetainFrameTail) {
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
