package session

import (
	"errors"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router/compat"
)

// storedScopes are the kinds of subscription that read the stored messages of a topic.
const storedScopes = compat.SubscribeDurable | compat.SubscribeReplay | compat.SubscribeBoundConsumer

// subscribeStored subscribes to a stored topic. The subscription is durable if the frame gives a durable name.
// Otherwise it is ephemeral and ends with the connection.
func (c *Conn) subscribeStored(f *frame.Frame, s *subscription) error {
	start, err := headers.ReplayStart(f)
	if err != nil {
		return err
	}
	id, err := c.durableID(f)
	if err != nil {
		return err
	}
	if id == nil {
		return c.subscribeOrdered(f, s, start)
	}
	s.durable = *id
	id.Owner = c.shareOwner // Not part of s.durable, which is compared with ids that have no Owner.
	if id.Expires, err = headers.DurableExpiry(f, id, c.warnAboutHeader(f)); err != nil {
		return err
	}
	return c.subscribePull(f, s, func(pullReq queue.SubscribeRequest) (backend.Pull, error) {
		if !c.waitForEarlierFrames() {
			return nil, errAlreadyFailed
		}
		req := durableRequest(pullReq, *id)
		req.Start, req.ParentSubject = start, c.includeStoredParentTopic(s)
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

// durableRequest converts the argument of a pullOpener to the request for a durable subscription.
func durableRequest(req queue.SubscribeRequest, id storedtopic.DurableID) storedtopic.DurableRequest {
	return storedtopic.DurableRequest{
		Route: req.Route, ID: id, DeliveryOptions: req.DeliveryOptions, MaxUnacked: req.MaxUnacked, AckTimeout: req.AckTimeout, Receiver: req.Receiver,
	}
}

// subscribeOrdered starts an ephemeral subscription to a stored topic. ACK and NACK never reach JetStream. Their only
// effect is to let more messages through if the client has set prefetch-count.
func (c *Conn) subscribeOrdered(f *frame.Frame, s *subscription, start *stream.StartPosition) error {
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
	c.registerSubscription(s)
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// subscribeVirtualTopic subscribes to the consumer queue of an ActiveMQ virtual topic. That queue is a durable
// subscription to the topic, shared by all of the queue's subscribers.
func (c *Conn) subscribeVirtualTopic(f *frame.Frame, s *subscription) error {
	topic, _ := c.env.Router.VirtualTopic(s.route)
	id := storedtopic.DurableID{Name: s.route.Channel, IsVirtualTopicQueue: true, Owner: c.shareOwner}
	return c.subscribePull(f, s, func(pullReq queue.SubscribeRequest) (backend.Pull, error) {
		if !c.waitForEarlierFrames() {
			return nil, errAlreadyFailed
		}
		pullReq.Route = topic
		return c.env.Backend.SubscribeDurable(durableRequest(pullReq, id))
	})
}

// DeliverStored implements stream.OrderedReceiver.
func (s *subscription) DeliverStored(headersAndBody []byte, isReplay bool) bool {
	defer s.recoverPanic()
	c := s.conn
	c.mu.Lock()
	accepted := !s.closed && !c.closing.Load() && !c.outbox.closed && (!isReplay || c.chargeReplay(len(headersAndBody)))
	if accepted {
		if s.mode != ackAuto {
			s.ackWindow.add(s.lastMsgNum + 1)
		}
		c.outbox.commitPulled(append(s.appendDeliveryHeaders(c.outbox.buffer(s.maxDeliveryHeadersSize()+len(headersAndBody)), ""), headersAndBody...))
	}
	c.mu.Unlock()
	if accepted {
		c.wakeWriter()
		c.traceDelivery(headersAndBody)
	}
	return accepted
}

// chargeReplay counts a message of size bytes against limits.replay_bytes. If the message does not fit, chargeReplay
// closes the connection and returns false. The caller holds c.mu.
func (c *Conn) chargeReplay(size int) bool {
	if c.env.Limits.ReplayBytes > 0 && c.transport != InProcess {
		c.replayedBytes += int64(size)
	}
	if c.replayedBytes <= int64(c.env.Limits.ReplayBytes) {
		return true
	}
	c.failLocked(clienterr.ErrReplayLimit, "")
	c.wakeWriter()
	return false
}
