package session

import (
	"bytes"
	"errors"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// maxRoutes bounds the parsed destinations that a session remembers.
const maxRoutes = 256

// send is SEND. Its RECEIPT means what DESIGN section 1 promises for the pattern.
func (c *Conn) send(f *frame.Frame) error {
	to, _ := f.Lookup("destination")
	if string(to) == refreshDestination {
		return c.refresh(f)
	}
	var err error
	if bytes.IndexByte(to, ',') >= 0 {
		err = c.sendComposite(f, to)
	} else {
		err = c.sendOne(f)
	}
	if errors.Is(err, ErrHandled) {
		c.done(c.receiptOf(f))
		return nil
	}
	return err
}

// sendOne is SEND to one destination, which may be an exchange that passes messages on.
func (c *Conn) sendOne(f *frame.Frame) error {
	route, err := c.sendRoute(f)
	if err != nil {
		return err
	}
	if name, _, ok := router.ExchangeOf(route); ok && c.env.Exchanges[name] != nil {
		return c.spread(f, []exchange.Target{{Destination: f.Get("destination"), Route: route}})
	}
	if err := c.checkHeaders(f, &route); err != nil {
		return err
	}
	s := bridge.Send{Route: route, Headers: f.Headers, Body: f.Body, Origin: c.origin()}
	if route.Pattern == router.Queues {
		if s.Options, err = headers.SendOptions(f, c.identity); err != nil {
			return err
		}
	}
	if tx, ok := f.Lookup("transaction"); ok {
		return c.sendLater(f, s, string(tx))
	}
	receipt := c.receiptOf(f)
	if c.env.Backend.Stores(route) {
		if route.Pattern == router.Events {
			s = c.keptSend(route, f)
		}
		number := c.reserve(receipt, bridge.Size(f.Headers, f.Body), nil)
		begun, timer := time.Now(), c.env.StoreTimers[route.Pattern]
		c.env.Backend.SendQueue(s, c.outcome(func(err error) {
			timer.Done(begun, err)
			c.settle(number, err)
		}))
		return nil
	}
	if receipt == "" {
		return c.publish(route, f, nil)
	}
	number := c.reserve(receipt, len(f.Body), nil)
	settle := c.outcome(func(err error) { c.settle(number, err) })
	if err := c.publish(route, f, settle); err != nil {
		settle(err)
		return errFailed
	}
	return nil
}

// publish sends what is not stored: to a topic, a request, an answer. done, if not nil, is called when NATS has it, or
// with the error that prevented it, unless an error is returned.
func (c *Conn) publish(route router.Route, f *frame.Frame, done func(error)) error {
	c.published = true
	switch route.Pattern {
	case router.Commands, router.Queries:
		err := c.request(route, f)
		if err == nil && done != nil {
			c.sender.Flush(done)
		}
		return err
	case router.Reply, router.TempQueue, router.TempTopic:
		return c.sendLocal(route, f, done)
	}
	if done != nil && c.env.Backend.Stores(route) {
		c.env.Backend.SendQueue(c.keptSend(route, f), done)
		return nil
	}
	return c.sender.Topic(route, f.Headers, f.Body, c.origin(), done)
}

// keptSend is a SEND to a topic that is kept. On a topic headers about expiry may say anything; those that are right are honoured.
func (c *Conn) keptSend(route router.Route, f *frame.Frame) bridge.Send {
	s := bridge.Send{Route: route, Headers: f.Headers, Body: f.Body, Origin: c.origin()}
	if options, err := headers.SendOptions(f, c.identity); err == nil {
		s.Options = options
	}
	return s
}

// origin names the connection in its messages while somebody wants to know: it has a subscription with no-local, or the host program
// listens.
func (c *Conn) origin() string {
	if c.noLocal > 0 || c.via != traffic.Local && c.env.HostSubscriptions.Load() > 0 {
		return c.id
	}
	return ""
}

// checkUnstored says whether a SEND that a transaction holds could be carried out now.
func (c *Conn) checkUnstored(route router.Route, f *frame.Frame) error {
	switch route.Pattern {
	case router.Commands, router.Queries:
		_, err := c.wishOf(f)
		return err
	case router.Reply, router.TempQueue, router.TempTopic:
		return c.checkLocal(route)
	}
	return nil
}

// sendRoute parses the destination of a SEND, and asks whether the client may send there, and what the host program makes of it.
func (c *Conn) sendRoute(f *frame.Frame) (router.Route, error) {
	destination, err := headers.Required(f, "destination")
	if err != nil {
		return router.Route{}, err
	}
	route, ok := c.routes[string(destination)]
	if !ok {
		if route, err = c.parse(destination, router.Send); err != nil {
			return route, err
		}
	}
	if err := c.mayWrite(&route, destination); err != nil {
		return route, err
	}
	if !ok && route.Pattern != router.Reply { // Those are used once or a few times.
		c.cacheRoute(destination, route)
		c.env.noteGuess(string(destination), route.Channel)
	}
	if c.hooks.Send != nil {
		if err := c.askSend(f); err != nil {
			return route, err
		}
	}
	return route, nil
}

// checkHeaders refuses the headers of a SEND that a destination does not honour, and makes its reply-to usable.
func (c *Conn) checkHeaders(f *frame.Frame, route *router.Route) (err error) {
	switch route.Pattern {
	case router.Queues:
		if err = headers.CheckSupported(f, headers.SendQueue); err == nil && route.Bound != nil {
			err = headers.CheckSupported(f, headers.SendBoundQueue)
		}
	case router.Store:
		err = headers.CheckSupported(f, headers.SendStored)
	case router.Commands, router.Queries:
		return headers.CheckSupported(f, headers.SendRequest)
	default:
		err = headers.CheckSupported(f, headers.SendTopic)
	}
	if err == nil {
		err = c.openReplyTo(f)
	}
	return err
}

func (c *Conn) cacheRoute(destination []byte, route router.Route) {
	if len(c.routes) >= maxRoutes {
		clear(c.routes)
	}
	c.routes[string(destination)] = route
}

// parse turns a destination into a route of a pattern that is built.
func (c *Conn) parse(destination []byte, use router.Use) (router.Route, error) {
	if most := c.env.Limits.Destination; most > 0 && len(destination) > most {
		return router.Route{}, clienterr.Newf("destination too long, limits.destination is %d (got %d)", most, len(destination))
	}
	route, err := c.env.Router.Parse(string(destination), use)
	if err != nil {
		return route, err
	}
	if use == router.Subscribe && !c.env.RPC.StompResponders && (route.Pattern == router.Commands || route.Pattern == router.Queries) {
		return route, errRPCSubscribe
	}
	if route.Pattern == router.User {
		own, err := c.own(route)
		if use == router.Send || err != nil {
			return own, err
		}
	}
	return route, nil
}
