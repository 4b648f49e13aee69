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

// maxTimeout is the longest time that fits a duration: the header timeout only shortens rpc.timeout.
const maxTimeout = time.Duration(math.MaxInt64 / int64(time.Millisecond) * int64(time.Millisecond))

// request is a SEND to /command or /query that waits for its one answer.
type request struct {
	sub     *subscription          // that gets the answer
	pending backend.PendingRequest // owned by the reader
}

// wish is what the headers of a request ask for.
type wish struct {
	sub         *subscription
	timeout     time.Duration
	correlation *string
}

// wishOf reads and checks the headers of a request: reply-to must name an active local destination of this connection.
func (c *Conn) wishOf(f *frame.Frame) (wish, error) {
	w := wish{timeout: c.env.RPC.Timeout}
	to, err := headers.Required(f, "reply-to")
	if err != nil {
		return w, err
	}
	if !isPrivate(to) {
		return w, clienterr.Newf("header reply-to must be a /reply/ destination that is subscribed on this connection, not %s", clienterr.Sanitize(to))
	}
	route, known := c.routes[string(to)]
	if !known {
		if route, err = c.parse(to, router.Send); err != nil {
			return w, err
		}
		c.cacheRoute(to, route)
	}
	if w.sub, err = c.localFor(to, route); err != nil {
		return w, err
	}
	if timeout, ok, err := headers.Milliseconds(f, "timeout", time.Millisecond, maxTimeout); err != nil {
		return w, err
	} else if ok {
		w.timeout = min(w.timeout, timeout)
	}
	if id, ok := f.Lookup("correlation-id"); ok {
		text := string(id)
		w.correlation = &text
	}
	return w, nil
}

// request sends a request. Whatever becomes of it, exactly one MESSAGE answers it while the reply subscription lives.
func (c *Conn) request(route router.Route, f *frame.Frame) error {
	w, err := c.wishOf(f)
	if err != nil {
		return err
	}
	r := &request{sub: w.sub}
	q := rpc.Request{
		Route: route, Headers: f.Headers, Body: f.Body,
		Timeout: w.timeout, Correlation: w.correlation, View: w.sub.view(),
		Done: r.answered,
	}
	c.mu.Lock()
	room := len(c.requests) < c.env.Limits.RPCPending
	if room {
		if c.requests == nil {
			c.requests = make(map[*request]struct{})
		}
		c.requests[r] = struct{}{}
	}
	c.mu.Unlock()
	if !room {
		q.Overload()
		return nil
	}
	if r.pending, err = c.env.Backend.Request(q); err != nil {
		c.mu.Lock()
		delete(c.requests, r)
		c.mu.Unlock()
	}
	return err
}

// answered takes the answer, on whatever goroutine it comes.
func (r *request) answered(a rpc.Answer) {
	s := r.sub
	defer s.recovered()
	c := s.conn
	c.mu.Lock()
	delete(c.requests, r)
	c.mu.Unlock()
	if !s.acceptReply(a.Tail, a.Shared) {
		c.env.Stats.LostReplies.Add(1)
		return
	}
	c.kick()
	c.traceDelivery(a.Tail)
}

// cancelRequests gives up what nobody waits for any more. Called by the reader, after the last SEND.
func (c *Conn) cancelRequests() {
	c.mu.Lock()
	open := c.requests
	c.requests = nil
	c.mu.Unlock()
	for r := range open {
		r.pending.Cancel()
	}
}
