package session

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/router/exchange"
)

// maxCachedRoutes limits the size of a connection's route cache.
const maxCachedRoutes = 256

// routeCache holds the parsed destinations of a connection's earlier SENDs.
type routeCache map[string]router.Route

func (rc routeCache) add(destination []byte, route router.Route) {
	if len(rc) >= maxCachedRoutes {
		clear(rc)
	}
	rc[string(destination)] = route
}

// handleSend handles SEND. For a stored message, the RECEIPT means that JetStream has stored it. For any other message
// it means that NATS has received it.
func (c *Conn) handleSend(f *frame.Frame) error {
	destination, _ := f.Lookup("destination")
	if string(destination) == access.TokenRefreshDestination {
		if err := c.waitForBacklog(); err != nil {
			return err
		}
		return c.refreshToken(f)
	}
	if c.env.VerifyUserID && !c.isTrusted() {
		if err := headers.CheckUserID(f, c.identity.userName); err != nil {
			return err
		}
	}
	if c.env.Dialect.IsForeign() {
		message.KeepHeaders(f.Headers)
	}
	c.stamp(f)
	destination, err := headers.ApplyDestinationType(f, destination)
	if err != nil {
		return err
	}
	if names, ok := c.parseStatisticsRequest(f, destination); ok {
		return c.sendStatistics(f, names)
	}
	if bytes.IndexByte(destination, ',') >= 0 {
		err = c.sendComposite(f, destination)
	} else {
		err = c.sendToOneDestination(f)
	}
	if errors.Is(err, ErrHandled) {
		c.sendReceipt(c.receiptIDOf(f))
		return nil
	}
	return err
}

// stamp adds the stamps of headers.jms and headers.jmsx_user_id to the SEND f.
func (c *Conn) stamp(f *frame.Frame) {
	if c.env.IsJMS {
		headers.StampJMS(f)
	}
	if c.env.AddsUserID && !c.isTrusted() && c.identity.userName != "" {
		f.Headers = append(f.Headers, message.UserStamp(c.identity.userName))
	}
}

// sendToOneDestination handles a SEND with a single destination, which may be an exchange that forwards to several
// others.
func (c *Conn) sendToOneDestination(f *frame.Frame) error {
	route, err := c.prepareSend(f)
	if err != nil {
		return err
	}
	if c.nats != nil {
		c.stampNATSMessage(f, &route)
	}
	name, key, isExchange := router.ExchangeOf(route)
	isListedExchange := isExchange && c.env.Exchanges[name] != nil
	switch {
	case isListedExchange && c.env.Dialect == headers.RabbitMQ:
		f.Headers = append(f.Headers, message.ExchangeStamp(router.LocalName(name), key))
	case !isExchange && c.env.Dialect.IsForeign():
		if destination := headers.Destination(f.Headers); route.HasOwnSpelling(destination) {
			f.Headers = append(f.Headers, message.SpellingStamp(c.spell(route, string(destination))))
		}
	}
	if isListedExchange || route.Pattern == router.Queues && headers.HasSchedule(f) {
		return c.sendToTargets(f, []exchange.Target{{Destination: f.Get("destination"), Route: route}}, false)
	}
	if err := c.prepareHeaders(f, &route); err != nil {
		return err
	}
	c.waitForFanout(&route, f)
	s := bridge.Send{Route: route, Headers: f.Headers, Body: f.Body, Origin: c.senderConnID()}
	if route.Pattern == router.Queues {
		if err := c.parseQueueSend(f, &s, ""); err != nil {
			return err
		}
	}
	if tx, ok := f.Lookup("transaction"); ok {
		return c.sendInTransaction(f, s, string(tx))
	}
	receiptID := c.receiptIDOf(f)
	if c.nats != nil && receiptID == receiptPubAck {
		s.Sequence = &c.nats.pendingOperation().sequence
	}
	if c.backlog.isInUse() {
		if exchange.CanFanOut(route.Pattern) {
			return c.sendAll(f, []bridge.Send{s}, false)
		}
		if err := c.waitForBacklog(); err != nil {
			return err
		}
	}
	if c.env.Backend.IsStored(route) {
		if route.Pattern == router.Events {
			s.Options = c.storedTopicOptions(s)
		}
		c.store(s, receiptID)
		return nil
	}
	if receiptID == "" {
		return c.publish(route, f, nil)
	}
	receiptSlot := c.reserveReceipt(receiptID, len(f.Body), nil)
	completeSend := c.withSpanEnd(func(err error) { c.completeReceipt(receiptSlot, err) })
	if err := c.publish(route, f, completeSend); err != nil {
		defer completeSend(err) // This only ends the span, because the slot already has its result.
		return c.failReservedFrame(receiptSlot, err)
	}
	return nil
}

// waitForFanout slows down a client that sends to a topic faster than the node delivers. That includes a SEND in a
// transaction, so that the client waits for the messages of its previous COMMIT.
func (c *Conn) waitForFanout(route *router.Route, f *frame.Frame) {
	if route.Pattern == router.Events {
		c.sender.WaitForFanout(route.Subject, message.Size(f.Headers, f.Body))
	}
}

// spell returns the destination of a SEND as the subscribers in its virtual host see it.
func (c *Conn) spell(route router.Route, destination string) string {
	destination = c.env.Dialect.Spell(route, destination)
	if c.identity.host != route.Host() { // The sender has named the host.
		return route.Host().Trim(destination)
	}
	return destination
}

// store passes a message to JetStream. If a SEND to an ordinary queue asks for no receipt, its disk sync may be put
// off. That delay is not part of the publish duration in the metrics.
func (c *Conn) store(s bridge.Send, receiptID string) {
	mayDeferSync := receiptID == "" && s.Route.Pattern == router.Queues && !s.Route.IsSessionQueue
	slot := c.reserveSlot(receiptSlot{receiptID: receiptID, frameBytes: message.Size(s.Headers, s.Body)}, mayDeferSync)
	timing := &publishTiming{timer: c.env.storeTimers[s.Route.Pattern], start: time.Now()}
	if mayDeferSync {
		s.OnStored = func() { timing.end(nil) }
	}
	c.env.Backend.SendQueue(s, c.withSpanEnd(func(err error) {
		timing.end(err)
		c.completeReceipt(slot, err)
	}))
}

// publishTiming measures the duration of one publish.
type publishTiming struct {
	timer    *metrics.Timer
	start    time.Time
	hasEnded atomic.Bool
}

// end records the result. Only the first call has an effect.
func (t *publishTiming) end(err error) {
	if !t.hasEnded.Swap(true) {
		t.timer.ObservePublish(t.start, err)
	}
}

// publish sends a message to a topic, or sends a request or a reply. If it returns nil and done is not nil, done is
// called when NATS has the message or the send has failed.
func (c *Conn) publish(route router.Route, f *frame.Frame, done func(error)) error {
	c.needsNATSFlush = true
	switch route.Pattern {
	case router.Commands, router.Queries:
		err := c.sendRequest(route, f)
		if err == nil && done != nil {
			c.sender.Flush(done)
		}
		return err
	case router.Reply, router.TempQueue, router.TempTopic:
		return c.sendToReplyDest(route, f, done)
	}
	return c.publishToTopic(bridge.Send{Route: route, Headers: f.Headers, Body: f.Body, Origin: c.senderConnID()}, done)
}

// publishToTopic is like publish, for a topic or a user destination. The caller sets c.needsNATSFlush.
func (c *Conn) publishToTopic(s bridge.Send, done func(error)) error {
	if done != nil && c.env.Backend.IsStored(s.Route) {
		s.Options = c.storedTopicOptions(s)
		c.env.Backend.SendQueue(s, done)
		return nil
	}
	return c.sender.SendTopic(s.Route, s.Headers, s.Body, s.Origin, done)
}

// storedTopicOptions returns the options of a SEND to a stored topic. It applies the message's expiry, if its headers
// are valid. Invalid values are ignored, so that the SEND behaves the same whether or not the topic is stored.
func (c *Conn) storedTopicOptions(s bridge.Send) bridge.SendOptions {
	options, err := c.identity.sendOptions(frameOf(s))
	if err != nil {
		return bridge.SendOptions{}
	}
	return bridge.SendOptions{Owner: options.Owner, Expires: options.Expires, TTL: options.TTL}
}

// senderConnID returns the connection id with which to tag sent messages, or an empty string if no tag is needed. A
// no-local subscription uses the tag to skip its own connection's messages. The host application uses it to identify
// the sender.
func (c *Conn) senderConnID() string {
	if c.subs.hasNoLocal() || c.transport != InProcess && c.env.InProcessSubscriptionCount.Load() > 0 {
		return c.id
	}
	return ""
}

// checkUnstoredSend validates a request or a reply that is part of a transaction, without sending it.
func (c *Conn) checkUnstoredSend(route router.Route, f *frame.Frame) error {
	switch route.Pattern {
	case router.Commands, router.Queries:
		_, err := c.parseRequestOptions(f)
		return err
	case router.Reply, router.TempQueue, router.TempTopic:
		return c.checkSendToReplyDest(route)
	}
	return nil
}

// prepareSend parses the destination of a SEND, checks the write permission and calls the Send hook.
func (c *Conn) prepareSend(f *frame.Frame) (router.Route, error) {
	destination, err := headers.Required(f, "destination")
	if err != nil {
		return router.Route{}, err
	}
	route, isCached := c.routeCache[string(destination)]
	if !isCached {
		if route, err = c.parseDestination(destination, router.Send); err != nil {
			return route, err
		}
	}
	if err := c.authorizeWrite(&route, destination); err != nil {
		return route, err
	}
	if !isCached && route.Pattern != router.Reply { // Reply destinations are rarely reused, so they are not cached.
		if err := headers.CheckDestination(destination, &route, headers.SendScope(&route), c.warn); err != nil {
			return route, err
		}
		if err := c.parser().CheckDeclared(&route); err != nil {
			return route, err
		}
		if !c.env.Router.HasAutoType(destination) {
			c.routeCache.add(destination, route)
		}
		c.warnIfUnprefixed(destination)
		c.warnIfUndeclared(route, destination)
	}
	if c.hooks.Send != nil {
		if err := c.callSendHook(f, exchange.Target{Route: route}); err != nil {
			return route, err
		}
	}
	return route, nil
}

// prepareHeaders determines whether route is a session queue, checks the headers of a SEND for its kind of destination,
// and rewrites the reply-to header. It runs once for each target of a SEND.
func (c *Conn) prepareHeaders(f *frame.Frame, route *router.Route) error {
	if err := c.env.Backend.CheckDataFormat(*route); err != nil {
		return err
	}
	if route.Pattern == router.Queues {
		*route = c.env.Backend.ResolveQueue(*route)
	}
	scope := headers.SendScope(route)
	if err := headers.Check(f, scope, c.warnAboutHeader(f)); err != nil || scope == compat.SendRequest {
		return err
	}
	c.suggestSessionQueues(route, scope)
	if route.Pattern != router.Queues {
		if err := c.checkTopicRetention(f, route, scope); err != nil {
			return err
		}
	}
	if route.Pattern == router.Events {
		if err := c.env.Backend.WaitForStoredTopics(); err != nil {
			return err
		}
	}
	return c.rewriteReplyTo(f)
}

// parseDestination parses a destination for this connection's user.
func (c *Conn) parseDestination(destination []byte, use router.Use) (router.Route, error) {
	route, err := c.parser().Parse(destination, use, c.identity.userName)
	if err == nil && use == router.Subscribe {
		route = c.env.Backend.ResolveQueue(route) // For a SEND, prepareHeaders does this, because the route may be cached.
		err = c.env.Backend.CheckDataFormat(route)
	}
	return route, err
}
