package session

import (
	"errors"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// sendComposite handles a SEND to a comma-separated list of destinations, which ActiveMQ calls a composite destination.
func (c *Conn) sendComposite(f *frame.Frame, destination []byte) error {
	targets, err := c.parser().ParseTargets(destination, c.identity.userName, func(route *router.Route, part []byte) error {
		if err := c.authorizeWrite(route, part); err != nil {
			return err
		}
		if err := headers.CheckDestination(part, route, headers.SendScope(route), c.warn); err != nil {
			return err
		}
		c.warnIfUnprefixed(part)
		c.warnIfUndeclared(*route, part)
		return nil
	})
	if err != nil {
		return err
	}
	if c.hooks.Send != nil {
		if err := c.callSendHook(f, targets...); err != nil {
			return err
		}
	}
	spellings := make([]string, len(targets))
	for i, t := range targets {
		spellings[i] = c.spell(t.Route, t.Destination)
	}
	if c.env.Dialect.IsForeign() {
		f.Headers = append(f.Headers, message.SpellingStamp(strings.Join(spellings, ",")))
	}
	if c.env.IsJMS {
		headers.AddCompositeOrigin(f, spellings)
	}
	return c.sendToTargets(f, targets, true)
}

// sendToTargets sends a message to several targets. A target that is an exchange is replaced by the destinations that
// it forwards to. The caller has checked the write permission for the given targets.
func (c *Conn) sendToTargets(f *frame.Frame, targets []exchange.Target, isComposite bool) error {
	expansion := exchange.TargetResolver{
		Exchanges: c.env.Exchanges,
		Authorize: func(t *exchange.Target) error { return c.authorizeTarget(f, t) },
		DynamicTargets: func(e *exchange.Exchange, t exchange.Target) ([]exchange.Target, error) {
			return c.callExchangeHook(e, t, f)
		},
	}
	for _, t := range targets {
		if err := expansion.Add(t); err != nil {
			return err
		}
	}
	sends := make([]bridge.Send, len(expansion.Targets))
	for i := range expansion.Targets {
		t := &expansion.Targets[i]
		if err := c.prepareHeaders(f, &t.Route); err != nil {
			return err
		}
		c.waitForFanout(&t.Route, f)
		sends[i] = bridge.Send{Route: t.Route, Headers: f.Headers, Body: f.Body, Origin: c.senderConnID()}
		if t.Route.Pattern == router.Queues {
			if err := c.parseQueueSend(f, &sends[i], t.Destination); err != nil {
				return err
			}
		}
	}
	sends, targets, err := c.repeatSends(f, sends, expansion.Targets)
	if err != nil {
		return err
	}
	if tx, ok := f.Lookup("transaction"); ok {
		for i, s := range sends {
			targetFrame := withDestination(f, targets[i].Destination)
			if err := c.bufferSend(targetFrame, s, string(tx), expansion.IntermediateExchanges); err != nil {
				return err
			}
			// COMMIT rechecks the permissions for the exchanges that the message passed through. One check is enough,
			// so attach those exchanges only to the first of the buffered SENDs.
			expansion.IntermediateExchanges = nil
		}
		return c.confirmBufferedSend(f, string(tx))
	}
	return c.sendAll(f, sends, isComposite)
}

// withDestination returns a copy of f with the given destination header. A SEND in a transaction needs its real target
// in that header, because COMMIT reads the header when it rechecks the write permission.
func withDestination(f *frame.Frame, destination string) *frame.Frame {
	clone := *f
	clone.Headers = slices.Clone(f.Headers)
	for i := range clone.Headers {
		if string(clone.Headers[i].Name) == "destination" {
			clone.Headers[i].Value = []byte(destination)
			break
		}
	}
	return &clone
}

// authorizeTarget checks that the client may write to a destination that an exchange forwards to. If the policy denies
// access, the error names the destination of the SEND frame and does not reveal the target.
func (c *Conn) authorizeTarget(f *frame.Frame, t *exchange.Target) (err error) {
	if t.Route, err = access.ForUser(t.Route, c.identity.userName); err != nil {
		return err
	}
	if !c.identity.isAllowed(authz.Write, &t.Route) {
		destination, _ := f.Lookup("destination")
		return c.deny(authz.Write, &t.Route, destination)
	}
	if c.hooks.Allow != nil {
		return c.callAllowHook(authz.Write, &t.Route, []byte(t.Destination))
	}
	return nil
}

// sendAll sends one message to several destinations. The message is stored atomically in the queues and /store
// destinations. If that fails, it is not published to the remaining destinations. A composite SEND waits for the
// result. A SEND to an exchange waits only until its queue has reserved room, so that the client can have many SENDs in
// flight. The RECEIPT is sent when all destinations have the message.
func (c *Conn) sendAll(f *frame.Frame, sends []bridge.Send, isComposite bool) error {
	var storedSends, liveSends []bridge.Send
	for _, s := range sends {
		if s.Route.Pattern == router.Queues || s.Route.Pattern == router.Store {
			s.ReserveRoom = !isComposite && s.Route.Binding == nil
			storedSends = append(storedSends, s)
			continue
		}
		if len(sends) > 1 {
			if err := c.env.Backend.CheckSize(s); err != nil {
				return err
			}
		}
		liveSends = append(liveSends, s)
	}
	if err := c.env.Backend.CheckTopicRoom(liveSends); err != nil {
		return err
	}
	receiptID := c.receiptIDOf(f)
	receiptSlot := c.reserveReceipt(receiptID, len(f.Body), nil)
	completeSend := c.withSpanEnd(func(err error) { c.completeReceipt(receiptSlot, err) })
	// The RECEIPT is sent after operationCount calls of done: one from storeAll, one at the end of this function, and
	// one for each publish.
	operationCount, storeResult := 2+len(liveSends), make(chan error, 1)
	done := stream.CallAfterNResults(operationCount, completeSend)
	c.storeAll(f, storedSends, func(err error) {
		storeResult <- err
		done(err)
	})
	var err error
	// If the queue of an exchange is full, storeAll has already reported that, because the sends reserve their room.
	hasStoreResult := len(storeResult) > 0
	if len(liveSends) > 0 && (isComposite || hasStoreResult) {
		if err = <-storeResult; errors.Is(err, stream.ErrDuplicate) {
			err = nil
		}
	}
	for i := 0; i < len(liveSends) && err == nil; i++ {
		if route := liveSends[i].Route; receiptID != "" || c.env.Backend.IsStored(route) {
			err = c.publish(route, f, done)
		} else {
			err = c.publish(route, f, nil)
			done(nil)
		}
	}
	if err != nil {
		completeSend(err)
		return errAlreadyFailed
	}
	done(nil)
	return nil
}

// storeAll stores a message atomically in any number of queues and /store destinations, and calls done with the result.
func (c *Conn) storeAll(f *frame.Frame, sends []bridge.Send, done func(error)) {
	switch tx := (transaction.Transaction{Sends: sends}); {
	case len(sends) == 0:
		done(nil)
	case len(sends) == 1:
		c.env.Backend.SendQueue(sends[0], done)
	case tx.Check() != nil:
		done(clienterr.Newf("a SEND to several queues cannot include a destination listed in destinations.bindings; " +
			"no message was stored"))
	default:
		clone := f.Clone()
		for i := range sends {
			sends[i].Headers, sends[i].Body = clone.Headers, clone.Body
		}
		c.env.Backend.Gate().Wait()
		c.env.Backend.Commit(tx, done)
	}
}

// callExchangeHook asks an exchange of the host application for the targets of a message.
func (c *Conn) callExchangeHook(e *exchange.Exchange, source exchange.Target,
	f *frame.Frame,
) (targets []exchange.Target, err error) {
	m, _ := hookMessageOf(f)
	m.Destination = source.Destination
	var destinations []string
	if err := c.callHook("Exchanges", func() error {
		destinations = c.env.RouteExchange(c, e.Name, m)
		return nil
	}); err != nil {
		return nil, err
	}
	return e.ParseDynamicTargets(c.env.Router, destinations)
}
