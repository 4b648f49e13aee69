package session

import (
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// subscribeUser subscribes to /user. It needs no NATS subscription, because the node receives the messages for all
// users and passes them to DeliverToUser.
func (c *Conn) subscribeUser(f *frame.Frame, s *liveSubscription) (err error) {
	if s.noLocal, err = c.parseNoLocal(f); err != nil {
		return err
	}
	receiptID := c.receiptIDOf(f)
	s.awaitsReceipt = receiptID != ""
	receiptSlot := c.reserveReceipt(receiptID, 0, s.startDelivery)
	c.registerSubscription(&s.subscription)
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// userRecipient is a subscription that matches a message for a user.
type userRecipient struct {
	sub          *liveSubscription
	deliveryOpts message.DeliveryOptions
	viaTopic     bool // the subscription matches the topic that the message was sent to, rather than /user
}

// recipientsOf returns the connection's subscriptions that match m.
func (c *Conn) recipientsOf(m *topic.UserMessage) (recipients []userRecipient) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for sub := range c.subs.all() {
		switch s := sub.live; {
		case s == nil:
		case s.route.Pattern == router.User && c.identity.matchesUserChannel(&s.route, m.Channel) && !c.skipsParent(&s.route, m.Channel):
			recipients = append(recipients, userRecipient{s, s.deliveryOptions().ForRoute(s.route), false})
		case m.Topic == "" || s.topicSub == nil || s.route.LeadingWildcard && c.env.Router.IsReserved(m.Topic):
		case router.Covers(s.route.Subject, m.Topic):
			recipients = append(recipients, userRecipient{s, s.deliveryOptions().ForRoute(s.route), true})
		case s.parentTopicSub != nil && s.parentTopicSub.route.Subject == m.Topic:
			recipients = append(recipients, userRecipient{s, s.parentTopicSub.deliveryOpts.ForRoute(s.parentTopicSub.route), true})
		}
	}
	return recipients
}

// DeliverToUser passes m to the matching subscriptions of the connection and returns how many accepted it.
func (c *Conn) DeliverToUser(m *topic.UserMessage) (acceptedCount int) {
	for _, r := range c.recipientsOf(m) {
		if r.deliveryOpts.Selector != nil && r.sub.IsClosed() {
			continue // Do not spend time on the selectors of a connection that is closing.
		}
		headersAndBody, shared := m.EncodeFrameTail(r.deliveryOpts, r.viaTopic)
		if headersAndBody != nil && r.sub.DeliverExpiring(headersAndBody, shared, m.Origin, m.ExpiresAtMillis()) {
			acceptedCount++
		}
	}
	return acceptedCount
}

// NotifyUserGap is called when m is dropped because the queue of the connection's WorkAccount is full. It applies
// the slow-consumer policy to the subscriptions that would have received m.
func (c *Conn) NotifyUserGap(m *topic.UserMessage) {
	for _, r := range c.recipientsOf(m) {
		r.sub.NotifyGap(1, topic.AccountQueueFull)
	}
}
