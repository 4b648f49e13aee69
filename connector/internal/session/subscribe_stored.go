package session

import (
	"errors"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// storedScopes are the kinds of subscription that read the stored messages of a topic.
const storedScopes = compat.SubscribeDurable | compat.SubscribeReplay | compat.SubscribeBoundConsumer

// subscribeDurable attaches s to the durable subscription that f names, and creates that if necessary.
func (c *Conn) subscribeDurable(f *frame.Frame, s *consumerSubscription) error {
	start, err := c.replayStart(f, &s.route)
	if err != nil {
		return err
	}
	id, err := c.durableID(f)
	if err != nil {
		return err
	}
	s.durable = *id
	id.Owner = c.identity.shareOwner // Not part of s.durable, which is compared with ids that have no Owner.
	if id.Expires, err = headers.DurableExpiry(f, id, c.warnAboutHeader(f)); err != nil {
		return err
	}
	if err := c.chooseDeadLetterTarget(f, s); err != nil {
		return err
	}
	return c.subscribePull(f, s, func(pullReq queue.SubscribeRequest) (backend.Pull, error) {
		if !c.waitForEarlierFrames() {
			return nil, errAlreadyFailed
		}
		req := durableRequest(pullReq, *id)
		req.Start, req.ParentSubject = start, c.includeStoredParentTopic(s.stored)
		pull, err := c.env.Backend.SubscribeDurable(req)
		var existing *storedtopic.IdleDurableError
		if !errors.As(err, &existing) || !headers.MayReplaceDurable(f, c.namingClient()) {
			return pull, err
		}
		if err := c.authorizeDurableRoute(existing.Route); err != nil {
			return nil, err
		}
		if err := c.env.Backend.DeleteDurable(req.Route, *id); err != nil {
			return nil, err
		}
		c.warnAboutHeader(f)(compat.DurableReplaced, []byte(compat.DurableReplaced.Name))
		if pull, err = c.env.Backend.SubscribeDurable(req); err != nil {
			return nil, errors.Join(err, clienterr.ErrPartialEffect)
		}
		return pull, nil
	})
}

// chooseDeadLetterTarget applies the dead-letter headers of a SUBSCRIBE to a durable subscription or to the consumer
// queue of a virtual topic.
func (c *Conn) chooseDeadLetterTarget(f *frame.Frame, s *consumerSubscription) error {
	switch target, isPermitted, err := c.parseDeadLetterTarget(f, &s.route); {
	case err != nil:
		return err
	case target != "" && s.route.Pattern == router.Queues &&
		resolve.QueueSettingFor(&c.env.Queues, s.route.Channel).DeadLetterQueue != "":
		c.warnAboutHeader(f)(compat.ArgumentDiffers, []byte("x-dead-letter-exchange"))
	case isPermitted:
		s.deadLetterTarget = target
	case target != "":
		c.warnAboutHeader(f)(compat.ArgumentNotPermitted, []byte("x-dead-letter-exchange"))
	}
	return nil
}

// durableRequest converts the argument of a pullOpener to the request for a durable subscription.
func durableRequest(req queue.SubscribeRequest, id storedtopic.DurableID) storedtopic.DurableRequest {
	return storedtopic.DurableRequest{
		Route: req.Route, ID: id, DeliveryOptions: req.DeliveryOptions, MaxUnacked: req.MaxUnacked, AckTimeout: req.AckTimeout, Receiver: req.Receiver,
	}
}

// subscribeBrowser handles a SUBSCRIBE with browser:true. It delivers the queue's messages without consuming them,
// including those sent earlier on this connection, and ends with a MESSAGE that has browser:end. x-start and x-limit
// select a range, and x-limit counts only the messages that match the selector. ACK and NACK are accepted in the client
// ack modes, but have no effect.
func (c *Conn) subscribeBrowser(f *frame.Frame, s *storedSubscription) error {
	start, err := headers.BrowseStart(f)
	if err != nil {
		return err
	}
	end, err := headers.ReplayEnd(f)
	if err != nil {
		return err
	}
	s.awaitsReceipt = true
	receiptSlot := c.reserveReceipt(c.receiptIDOf(f), 0, s.startDelivery)
	if !c.waitForEarlierFrames() {
		return errAlreadyFailed
	}
	pull, err := c.env.Backend.BrowseQueue(queue.BrowseRequest{
		Route: s.route, Start: start, Limit: end.MaxMessages, DeliveryOptions: s.storedDeliveryOptions(f), Receiver: s,
	})
	if err != nil {
		return c.failReservedFrame(receiptSlot, err)
	}
	c.attachPull(s, pull)
	c.registerSubscription(&s.subscription)
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// subscribeOrdered starts an ephemeral subscription to a stored topic. ACK and NACK never reach JetStream. Their only
// effect is to let more messages through if the client has set prefetch-count.
func (c *Conn) subscribeOrdered(f *frame.Frame, s *storedSubscription) error {
	start, err := c.replayStart(f, &s.route)
	if err != nil {
		return err
	}
	end, err := headers.ReplayEnd(f)
	if err != nil {
		return err
	}
	if end.Destination = s.destination; s.destination == "" {
		end.Destination = s.rawDestination
	}
	if start == nil {
		start = &stream.StartPosition{}
		if end.AfterExistingMessages {
			// The client gave no start position, and asked to stop at the newest stored message. The usual default is
			// to start after that message, which would deliver no messages. Start at the first message instead.
			start.Kind = stream.StartFirst
		}
	}
	s.awaitsReceipt = true
	receiptSlot := c.reserveReceipt(c.receiptIDOf(f), 0, s.startDelivery)
	filterSubjects := []string(nil)
	if parentSubject := c.includeStoredParentTopic(s); parentSubject != "" {
		filterSubjects = []string{s.route.Subject, parentSubject}
	}
	if !c.waitForEarlierFrames() {
		return errAlreadyFailed
	}
	pull, err := c.env.Backend.Replay(storedtopic.ReplayRequest{
		Route: s.route, Filters: filterSubjects, Start: *start, End: end, DeliveryOptions: s.storedDeliveryOptions(f),
		Receiver: s,
	})
	if err != nil {
		return c.failReservedFrame(receiptSlot, err)
	}
	c.attachPull(s, pull)
	c.registerSubscription(&s.subscription)
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// virtualTopicOpener returns the pullOpener for the consumer queue of an ActiveMQ virtual topic, or nil if s has
// another destination. That queue is a durable subscription to the topic, shared by all of the queue's subscribers.
func (c *Conn) virtualTopicOpener(s *consumerSubscription) pullOpener {
	topic, isVirtual := c.env.Router.VirtualTopic(s.route)
	if !isVirtual {
		return nil
	}
	id := storedtopic.DurableID{Name: s.route.Channel, IsVirtualTopicQueue: true, Owner: c.identity.shareOwner}
	return func(pullReq queue.SubscribeRequest) (backend.Pull, error) {
		if !c.waitForEarlierFrames() {
			return nil, errAlreadyFailed
		}
		req := durableRequest(pullReq, id)
		req.Route = topic
		parent, hasParent := c.parentRoute(s.route)
		if parentTopic, ok := c.env.Router.VirtualTopic(parent); hasParent && ok && c.identity.isAllowed(authz.Read, &parent) {
			s.parentTopicRoute, req.ParentSubject = &parent, parentTopic.Subject
		}
		return c.env.Backend.SubscribeDurable(req)
	}
}
