package session

import (
	"bytes"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/router/compat"

	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// replySubscription is a subscription to /reply, /temp-queue or /temp-topic. Only the reader goroutine uses its own
// fields.
type replySubscription struct {
	liveSubscription
	isFromReplyTo bool                 // created by a reply-to header, not by SUBSCRIBE
	address       backend.ReplyAddress // where other connections send replies; nil until replyAddress is called
}

// subscribeReplyDest subscribes to /reply, /temp-queue or /temp-topic. These destinations need no NATS subscription, so
// the SUBSCRIBE takes effect at once. If an earlier reply-to header created a subscription to the same destination, s
// replaces it, and gets the replies that have waited for the SUBSCRIBE.
func (c *Conn) subscribeReplyDest(f *frame.Frame, s *replySubscription) error {
	if existingSub := c.subs.findReply(s.route); existingSub != nil {
		if !existingSub.isFromReplyTo {
			return clienterr.Newf("this connection is already subscribed to destination %s", clienterr.Sanitize(s.destination))
		}
		c.removeSubscription(&existingSub.subscription)
		c.mu.Lock()
		existingSub.replacedBy, s.awaitsReceipt = s.live, existingSub.awaitsSubscribe
		s.backlog, existingSub.backlog = existingSub.backlog, liveBacklog{}
		s.releaseBacklog()
		c.mu.Unlock()
		if s.address = existingSub.address; s.address != nil {
			s.address.Redirect(s.deliveryOptions(), s)
		}
	}
	c.registerSubscription(&s.subscription)
	if c.env.RPC.HoldEarlyReplies {
		c.completeReceipt(c.reserveReceipt(c.receiptIDOf(f), 0, s.startDelivery), nil)
	} else {
		c.sendReceipt(c.receiptIDOf(f))
	}
	return nil
}

// isReplyDestination reports whether the prefix of an unparsed destination means /reply, /temp-queue or /temp-topic,
// and a name follows it.
func isReplyDestination(destination []byte) bool {
	pattern, _ := router.PrefixPattern(string(destination))
	return pattern.IsPrivate() && bytes.LastIndexByte(bytes.TrimLeft(destination, " "), '/') > 0
}

// rewriteReplyTo makes the reply-to header usable by other clients. /reply, /temp-queue and /temp-topic exist only on
// this connection, so it replaces them with an address that works on every node. In RabbitMQ's dialect, the name of a
// queue gets the prefix /reply-queue/. Other destinations are not changed.
func (c *Conn) rewriteReplyTo(f *frame.Frame) error {
	h := headers.ReplyTo(f)
	if h != nil && c.env.Dialect == headers.RabbitMQ && c.nats == nil && c.env.Router.IsBareQueue(string(h.Value)) {
		h.Value = append([]byte("/reply-queue/"), h.Value...)
	}
	if h == nil || rpc.IsAddressDestination(h.Value) {
		return nil
	}
	if !isReplyDestination(h.Value) {
		if err := c.env.Router.CheckNearMiss(string(h.Value)); err != nil { // Otherwise the responder would get the ERROR.
			return clienterr.Newf("in header reply-to, %v", err)
		}
		return nil
	}
	route, err := c.env.Router.Parse(string(h.Value), router.Send)
	if err != nil {
		return err
	}
	if route.Pattern == router.Reply && rpc.IsAddress(route.Channel) {
		// The client is forwarding a reply address, which it may have received in RabbitMQ's form.
		h.Value = []byte(route.Prefix() + route.Channel)
		return nil
	}
	s, err := c.subscriptionForReplyTo(h.Value, route)
	if err != nil {
		return err
	}
	h.Value = []byte(s.replyAddress().String())
	return nil
}

// subscriptionForReplyTo returns the subscription that a reply-to header names. If a /temp-queue or /temp-topic has no
// subscription yet, it creates an implicit subscription whose id is the destination, as RabbitMQ does. With
// rpc.hold_early_replies, that subscription only collects the messages for a later SUBSCRIBE.
func (c *Conn) subscriptionForReplyTo(destination []byte, route router.Route) (*replySubscription, error) {
	if c.nats != nil {
		return nil, clienterr.Newf("header reply-to is %s, which is not a reply address; use the subject of an inbox",
			clienterr.Sanitize(destination))
	}
	if s := c.subs.findReply(route); s != nil {
		return s, nil
	}
	if route.Pattern == router.Reply {
		return nil, clienterr.Newf("header reply-to is %s, but this connection is not subscribed to that destination",
			clienterr.Sanitize(destination))
	}
	// The host application sends all its messages over one shared connection. A reply to that connection could not be
	// matched with the Publish call that asked for it, so a temporary reply-to destination is rejected.
	if c.transport == InProcess {
		return nil, clienterr.Newf("header reply-to is %s, but Publish cannot receive replies there; "+
			"use a topic or a queue, and call Subscribe on it", clienterr.Sanitize(destination))
	}
	key := string(destination)
	if c.subs.find(key) != nil {
		return nil, clienterr.Newf("header reply-to is %s, which is already the id of another subscription on this connection",
			clienterr.Sanitize(key))
	}
	if err := c.checkSubscriptionLimit(1); err != nil {
		return nil, err
	}
	s := c.newSubscription(compat.SubscribeTemporary, key, route, key).reply
	s.isFromReplyTo, s.awaitsSubscribe = true, c.env.RPC.HoldEarlyReplies
	if err := s.reserveMemory(nil, false, ""); err != nil {
		return nil, err
	}
	s.initFramePrefix()
	c.registerSubscription(&s.subscription)
	return s, nil
}

// replyAddress returns the address at which other connections can reach this subscription to /reply, /temp-queue or
// /temp-topic. It creates the address on first use.
func (s *replySubscription) replyAddress() backend.ReplyAddress {
	if s.address == nil {
		s.address = s.conn.env.Backend.OpenAddress(s.deliveryOptions(), s)
		if c := s.conn; c.env.Dialect == headers.ActiveMQ && s.route.Pattern != router.Reply && c.transport != InProcess {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.subs.tempNamesByAddress == nil {
				c.subs.tempNamesByAddress = make(map[string]string)
			}
			c.subs.tempNamesByAddress[s.address.String()] = s.destination
		}
	}
	return s.address
}

// restoreOwnReplyTo undoes rewriteReplyTo for an encoded message that returns to the requester's connection, as
// ActiveMQ does. It returns a copy in that case, and otherwise its argument. The caller holds c.mu.
func (c *Conn) restoreOwnReplyTo(headersAndBody []byte) []byte {
	if len(c.subs.tempNamesByAddress) == 0 {
		return headersAndBody
	}
	head, _, _ := bytes.Cut(headersAndBody, []byte("\n\n"))
	const prefix = "\nreply-to:"
	before, after, _ := bytes.Cut(head, []byte(prefix))
	address, _, _ := bytes.Cut(after, []byte("\n"))
	name, isOwn := c.subs.tempNamesByAddress[string(address)]
	if !isOwn {
		return headersAndBody
	}
	start, end := len(before)+1, len(before)+len(prefix)+len(address)+1
	return slices.Concat(headersAndBody[:start], frame.AppendHeader(nil, c.encoding, "reply-to", name), headersAndBody[end:])
}

func (s *replySubscription) closeAddress() {
	if s.address != nil {
		s.address.Close()
		s.conn.mu.Lock()
		defer s.conn.mu.Unlock()
		delete(s.conn.subs.tempNamesByAddress, s.address.String())
	}
}

// acceptReply queues the reply to a request, and returns false if it could not. The slow-consumer policy "drop" does
// not apply to replies: if a reply exceeds limits.pending_bytes, the connection is closed.
func (s *liveSubscription) acceptReply(headersAndBody []byte) bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.replacedBy != nil {
		s = s.replacedBy
	}
	if s.isClosedLocked() {
		return false
	}
	if s.exceedsPendingLimit(len(headersAndBody)) {
		c.failSlowConsumer(errSlowConsumer, "limits.pending_bytes")
		return false
	}
	s.enqueueOrHold(&liveMessage{headersAndBody: headersAndBody})
	return true
}

// sendToReplyDest handles a SEND to /reply, /temp-queue or /temp-topic. That is either the reply to an incoming request
// or a message to a reply address.
func (c *Conn) sendToReplyDest(route router.Route, f *frame.Frame, done func(error)) error {
	channel, err := c.replyChannelOf(route)
	if err != nil {
		return err
	}
	if channel == "" {
		return c.sendReply(route, f, done)
	}
	return c.sender.SendToReplyAddress(channel, f.Headers, f.Body, done)
}

// checkSendToReplyDest validates a SEND to /reply, /temp-queue or /temp-topic without sending it.
func (c *Conn) checkSendToReplyDest(route router.Route) error {
	channel, err := c.replyChannelOf(route)
	if err == nil && channel == "" {
		err = c.incomingRequests.check(route)
	}
	return err
}

// replyChannelOf resolves the destination of a SEND to /reply, /temp-queue or /temp-topic, and returns the name of the
// reply address to publish to. It returns an empty string if the SEND replies to a /command or /query request.
func (c *Conn) replyChannelOf(route router.Route) (string, error) {
	switch {
	case route.Pattern == router.Reply && rpc.IsAddress(route.Channel):
		return route.Channel, nil
	case route.Pattern == router.Reply && strings.HasPrefix(route.Channel, requestChannelMarker):
		return "", nil
	case route.Pattern == router.Reply:
		return "", clienterr.Newf("destination %q is not a valid reply destination; send replies to the reply-to header of a MESSAGE",
			printableDestination(route))
	}
	if c.subs.findReply(route) == nil && (!c.env.RPC.HoldEarlyReplies || c.transport == InProcess) {
		return "", clienterr.Newf("this connection is not subscribed to destination %q; send replies to the reply-to header of a MESSAGE",
			printableDestination(route))
	}
	s, err := c.subscriptionForReplyTo([]byte(route.Prefix()+route.Channel), route)
	if err != nil {
		return "", err
	}
	return s.replyAddress().Channel(), nil
}

// printableDestination formats route for an error message.
func printableDestination(route router.Route) string {
	return clienterr.Sanitize(route.Prefix() + route.Channel)
}
