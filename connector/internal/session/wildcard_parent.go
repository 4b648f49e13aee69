package session

import (
	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/router"
)

// parentTopicSubscription makes a subscription to the wildcard "a.>" also match the parent channel "a", as ActiveMQ and
// RabbitMQ do. In NATS, "a.>" does not match "a", so the parent needs a second NATS subscription. That subscription is
// created only if the client may read "a" at the time of SUBSCRIBE. A parentTopicSubscription is immutable once its
// subscription is registered.
type parentTopicSubscription struct {
	route        router.Route
	deliveryOpts message.DeliveryOptions
	topicSub     backend.TopicSubscription
}

// parentRoute is like router.Router.ParentRoute. The wildcards of a NATS client have no parent.
func (c *Conn) parentRoute(route router.Route) (router.Route, bool) {
	parent, ok := c.env.Router.ParentRoute(route)
	return parent, ok && c.nats == nil
}

// skipsParent reports whether the client does not receive channel, which wildcard matches by the rules of STOMP.
func (c *Conn) skipsParent(wildcard *router.Route, channel string) bool {
	return c.nats != nil && !router.Covers(wildcard.Channel, channel)
}

// subscribeParentTopic adds the parent channel "a" to a topic subscription to the wildcard "a.>", if the client may
// read "a". It calls done when NATS has confirmed or refused the extra subscription, or at once if none is needed. If
// NATS refuses it, the subscription to "a.>" still works.
func (c *Conn) subscribeParentTopic(s *liveSubscription, group string, done func()) {
	route, ok := c.parentRoute(s.route)
	if !ok || route.Pattern != router.Events || !c.identity.isAllowed(authz.Read, &route) {
		done()
		return
	}
	p := &parentTopicSubscription{route: route, deliveryOpts: s.deliveryOptions()}
	if _, _, isExchange := router.ExchangeOf(route); s.destination == "" && !route.Wildcard && !isExchange {
		p.deliveryOpts.Destination = route.Prefix() + route.Channel
		if !p.deliveryOpts.UseDotSeparator {
			p.deliveryOpts.Destination = route.CanonicalDestination()
		}
		p.deliveryOpts.Destination = c.identity.host.Trim(p.deliveryOpts.Destination)
	}
	s.parentTopicSub, s.parentTopicRoute = p, &p.route
	p.topicSub = c.env.Backend.SubscribeTopic(topic.SubscribeRequest{
		Route: route, Group: group, DeliveryOptions: p.deliveryOpts, Receiver: s,
		OnSubscribed: func(err error) {
			if err != nil {
				c.log.Debug("failed to subscribe to the parent topic of a trailing wildcard", "channel", route.Channel, "err", err)
			}
			done()
		},
	})
}

// includeStoredParentTopic adds the parent channel "a" to a subscription to the stored topics "a.>". It returns the
// parent's NATS subject. The result is empty if the parent is in another stream or the client may not read it. If the
// client later loses its permission for the parent, the connection is closed.
func (c *Conn) includeStoredParentTopic(s *storedSubscription) string {
	route, ok := c.parentRoute(s.route)
	isSameStream := route.Pattern == router.Events || bridge.SameStream(s.route, route)
	if !ok || !isSameStream || route.Subject == "" || !c.identity.isAllowed(authz.Read, &route) {
		return ""
	}
	s.parentTopicRoute = &route
	return route.Subject
}

// reachesNATSBeforeLaterSends reports whether the subscription is certain to reach the NATS server before the client's
// later SENDs. If so, the reader need not wait for NATS to confirm the subscription.
func (s *liveSubscription) reachesNATSBeforeLaterSends() bool {
	return s.topicSub.IsOrderedBeforeSends() && (s.parentTopicSub == nil || s.parentTopicSub.topicSub.IsOrderedBeforeSends())
}
