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

// copyOverheadBytes is about the memory that a pendingSend needs for each destination.
const copyOverheadBytes = 512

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

// pendingSend is a SEND that has passed its checks and has a receipt slot.
type pendingSend struct {
	stored, live []bridge.Send // the copies for queues and /topic-store, and those for other destinations
	sizeBytes    int           // the size of one copy
	hasReceipt   bool
	isComposite  bool
	complete     func(error) // completes the receipt slot
	// done calls complete when it has the result of storing, that of each live copy, and one call from publishCopies.
	done func(error)

	storeDone chan struct{}
	storeErr  error // the result of storing; set before storeDone is closed
}

func (s *pendingSend) setStoreResult(err error) {
	s.storeErr = err
	close(s.storeDone)
	s.done(err)
}

func (s *pendingSend) isStoreResultKnown() bool {
	select {
	case <-s.storeDone:
		return true
	default:
		return false
	}
}

// sendAll sends one message to any number of destinations. The message is stored atomically in the queues and /store
// destinations. If that fails, it is not published to the remaining destinations. The RECEIPT is sent when all
// destinations have the message. A SEND that would make the reader wait for the disk goes to the backlog.
func (c *Conn) sendAll(f *frame.Frame, sends []bridge.Send, isComposite bool) error {
	s := &pendingSend{sizeBytes: message.Size(f.Headers, f.Body), isComposite: isComposite, storeDone: make(chan struct{})}
	isBehindBacklog := c.backlog.isInUse()
	for _, m := range sends {
		if m.Route.Pattern == router.Queues || m.Route.Pattern == router.Store {
			m.ReserveRoom = len(sends) > 1 && !isComposite && m.Route.Binding == nil
			s.stored = append(s.stored, m)
			continue
		}
		if len(sends) > 1 || isBehindBacklog {
			if err := c.env.Backend.CheckSize(m); err != nil {
				return err
			}
		}
		s.live = append(s.live, m)
		c.needsNATSFlush = true
	}
	if err := c.env.Backend.CheckTopicRoom(s.live); err != nil {
		return err
	}
	receiptID := c.receiptIDOf(f)
	receiptSlot := c.reserveReceipt(receiptID, s.sizeBytes+len(sends)*copyOverheadBytes, nil)
	s.hasReceipt = receiptID != ""
	s.complete = c.withSpanEnd(func(err error) { c.completeReceipt(receiptSlot, err) })
	s.done = stream.CallAfterNResults(2+len(s.live), s.complete)
	if isBehindBacklog || len(s.stored) > 1 || isComposite && len(s.stored) > 0 && len(s.live) > 0 {
		clone := f.Clone()
		s.setContent(&clone)
		for _, m := range s.stored {
			_ = c.createQueueEarly(m) // Storing the message tries again, and reports the error.
		}
		c.addToBacklog(s)
		return nil
	}
	s.setContent(f)
	c.storeCopies(s)
	if c.publishCopies(s) != nil {
		return errAlreadyFailed
	}
	return nil
}

// setContent gives all copies the headers and the body of f.
func (s *pendingSend) setContent(f *frame.Frame) {
	for _, copies := range [][]bridge.Send{s.stored, s.live} {
		for i := range copies {
			copies[i].Headers, copies[i].Body = f.Headers, f.Body
		}
	}
}

// storeCopies begins to store a message atomically in its queues and /store destinations.
func (c *Conn) storeCopies(s *pendingSend) {
	switch tx := (transaction.Transaction{Sends: s.stored}); {
	case len(s.stored) == 0:
		s.setStoreResult(nil)
	case len(s.stored) == 1:
		c.env.Backend.SendQueue(s.stored[0], s.setStoreResult)
	case tx.Check() != nil:
		s.setStoreResult(clienterr.Newf("a SEND to several queues cannot include a destination listed in destinations.bindings; " +
			"no message was stored"))
	default:
		c.env.Backend.Gate().Wait()
		c.env.Backend.Commit(tx, s.setStoreResult)
	}
}

// publishCopies follows storeCopies, and publishes the message to its other destinations. If it returns an error, it
// has completed the receipt slot with it.
//
// A composite SEND waits for the result of storing. A SEND to an exchange does not: if its queue is full, the result is
// already known, because the SEND has reserved its room.
func (c *Conn) publishCopies(s *pendingSend) (err error) {
	if len(s.live) > 0 && (s.isComposite || s.isStoreResultKnown()) {
		<-s.storeDone
		if !errors.Is(s.storeErr, stream.ErrDuplicate) {
			err = s.storeErr
		}
	}
	for i := 0; i < len(s.live) && err == nil; i++ {
		if m := s.live[i]; s.hasReceipt || c.env.Backend.IsStored(m.Route) {
			err = c.publishToTopic(m, s.done)
		} else {
			err = c.publishToTopic(m, nil)
			s.done(nil)
		}
	}
	if err != nil {
		s.complete(err)
		return err
	}
	s.done(nil)
	return nil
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
