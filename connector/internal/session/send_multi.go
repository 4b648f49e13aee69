package session

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// sendComposite is SEND to several destinations with commas between them, as ActiveMQ has it.
func (c *Conn) sendComposite(f *frame.Frame, written []byte) error {
	parts := bytes.Split(written, []byte{','})
	if len(parts) > exchange.MaxTargets {
		return clienterr.Newf("a SEND names at most %d destinations (got %d)", exchange.MaxTargets, len(parts))
	}
	if most := c.env.Limits.Destination; most > 0 && len(written) > most {
		return clienterr.Newf("destination too long, limits.destination is %d (got %d)", most, len(written))
	}
	targets := make([]exchange.Target, 0, len(parts))
	for _, part := range parts {
		part = bytes.Trim(part, " ")
		if !bytes.Contains(part, []byte{'/'}) {
			return clienterr.Newf("destination %s has a part %q without prefix; write each as /queue/<channel> or /topic/<channel>", clienterr.Sanitize(written), clienterr.Sanitize(part))
		}
		route, err := c.parse(part, router.Send)
		if err != nil {
			return err
		}
		if !exchange.CanFanOut(route.Pattern) {
			return clienterr.Newf("destination %s has a part %q, which takes a SEND of its own only", clienterr.Sanitize(written), clienterr.Sanitize(part))
		}
		if err := c.mayWrite(&route, part); err != nil {
			return err
		}
		c.env.noteGuess(string(part), route.Channel)
		targets = append(targets, exchange.Target{Destination: string(part), Route: route})
	}
	if c.hooks.Send != nil {
		if err := c.askSend(f); err != nil {
			return err
		}
	}
	return c.spread(f, targets)
}

// spread sends a message to several destinations, which the client may write to, and to those that the exchanges among them name.
func (c *Conn) spread(f *frame.Frame, to []exchange.Target) error {
	x := exchange.Expansion{
		Exchanges: c.env.Exchanges,
		Authorize: func(t *exchange.Target) error { return c.mayPass(f, t) },
		RouteDynamic: func(e *exchange.Exchange, t exchange.Target) ([]exchange.Target, error) {
			return c.askExchange(e, t, f)
		},
	}
	for _, t := range to {
		if err := x.Add(t); err != nil {
			return err
		}
	}
	sends := make([]bridge.Send, len(x.Targets))
	for i := range x.Targets {
		t := &x.Targets[i]
		if err := c.checkHeaders(f, &t.Route); err != nil {
			return err
		}
		sends[i] = bridge.Send{Route: t.Route, Headers: f.Headers, Body: f.Body, Origin: c.origin()}
		if t.Route.Pattern == router.Queues {
			var err error
			if sends[i].Options, err = headers.SendOptions(f, c.identity); err != nil {
				return err
			}
		}
	}
	if tx, ok := f.Lookup("transaction"); ok {
		for i, s := range sends {
			if err := c.hold(addressedTo(f, x.Targets[i].Destination), s, string(tx), x.Intermediates); err != nil {
				return err
			}
			x.Intermediates = nil // Once is enough.
		}
		c.done(c.receiptOf(f))
		return nil
	}
	return c.sendAll(f, sends)
}

// addressedTo is a SEND with another destination, whose right COMMIT asks for again.
func addressedTo(f *frame.Frame, destination string) *frame.Frame {
	g := *f
	g.Headers = slices.Clone(f.Headers)
	for i := range g.Headers {
		if string(g.Headers[i].Name) == "destination" {
			g.Headers[i].Value = []byte(destination)
			break
		}
	}
	return &g
}

// mayPass says whether the client may write to where an exchange passes its message on. It is told no more than it has written.
func (c *Conn) mayPass(f *frame.Frame, t *exchange.Target) error {
	if t.Route.Pattern == router.User {
		own, err := c.own(t.Route)
		if err != nil {
			return err
		}
		t.Route = own
	}
	if !c.allowed(authz.Write, &t.Route) {
		destination, _ := f.Lookup("destination")
		return c.denied(authz.Write, destination)
	}
	if c.hooks.Allow != nil {
		return c.askAllow(authz.Write, []byte(t.Destination))
	}
	return nil
}

// sendAll sends one message to several destinations: all that store it do, or none. Its RECEIPT leaves when all have it.
func (c *Conn) sendAll(f *frame.Frame, sends []bridge.Send) error {
	receipt := c.receiptOf(f)
	var stored []bridge.Send
	sends = slices.DeleteFunc(sends, func(s bridge.Send) bool {
		kept := s.Route.Pattern == router.Queues || s.Route.Pattern == router.Store
		if kept {
			stored = append(stored, s)
		}
		return kept
	})
	number := c.reserve(receipt, len(f.Body), nil)
	waiting := 1 // For this function.
	if len(stored) > 0 {
		waiting++
	}
	if receipt != "" {
		waiting += len(sends)
	}
	settle := c.outcome(func(err error) { c.settle(number, err) })
	done := stream.AfterAll(waiting, settle)
	if err := c.storeAll(f, stored, done); err != nil {
		settle(err)
		return errFailed
	}
	for _, s := range sends {
		each := done
		if receipt == "" {
			each = nil
		}
		if err := c.publish(s.Route, f, each); err != nil {
			settle(err)
			return errFailed
		}
	}
	done(nil)
	return nil
}

// storeAll stores a message in several queues and stored topics, or in none. done is called if there are any, unless an error is returned.
func (c *Conn) storeAll(f *frame.Frame, sends []bridge.Send, done func(error)) error {
	switch len(sends) {
	case 0:
		return nil
	case 1:
		c.env.Backend.SendQueue(sends[0], done)
		return nil
	}
	kept := f.Clone()
	for i := range sends {
		sends[i].Headers, sends[i].Body = kept.Headers, kept.Body
	}
	if !slices.ContainsFunc(sends, func(s bridge.Send) bool { return !bridge.SameStream(s.Route, sends[0].Route) }) {
		c.env.Backend.SendBatch(sends, done)
		return nil
	}
	if slices.ContainsFunc(sends, func(s bridge.Send) bool { return s.Route.Bound != nil }) {
		return clienterr.Newf("a SEND to several queues is not possible with a destination of destinations.bindings; nothing was stored")
	}
	if err := c.env.Backend.Do(redo.Work{Sends: sends}); err != nil { // The reader waits: the next frames follow.
		return err
	}
	done(nil)
	return nil
}

// askExchange has the host program say where a message goes.
func (c *Conn) askExchange(e *exchange.Exchange, at exchange.Target, f *frame.Frame) (list []exchange.Target, err error) {
	m, _ := c.messageOf(f)
	m.Destination = at.Destination
	var names []string
	if err := c.ask("Exchanges", func() error {
		names = c.env.RouteExchange(c, e.Name, m)
		return nil
	}); err != nil {
		return nil, err
	}
	if len(names) > exchange.MaxTargets {
		return nil, fmt.Errorf("an exchange of the program named %d destinations, %d are possible", len(names), exchange.MaxTargets)
	}
	for _, name := range names {
		route, err := c.env.Router.Parse(name, router.Send)
		if err == nil && !exchange.CanFanOut(route.Pattern) {
			err = errors.New("it takes a SEND of its own only")
		}
		if err != nil {
			return nil, errors.New("an exchange of the program named " + name + ": " + err.Error()) // Not for the client.
		}
		list = append(list, exchange.Target{Destination: name, Route: route})
	}
	return list, nil
}
