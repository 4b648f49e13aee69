package session

import (
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/router"
)

// parentSub makes a subscription to a.> also match a, as ActiveMQ and RabbitMQ do. In NATS, > needs at least one token,
// so the parent channel a gets a NATS subscription of its own. Whether the client may read the parent is decided at
// SUBSCRIBE. A parentSub is immutable once its subscription is registered.
type parentSub struct {
	route    router.Route
	view     message.View
	topicSub backend.TopicSubscription
}

// subscribeParent adds the parent channel to a topic subscription that ends in a wildcard, if the client may read it.
// It calls done when NATS has confirmed or refused the subscription, or at once if there is nothing to subscribe to. A
// refusal by NATS does not affect the rest of the subscription.
func (c *Conn) subscribeParent(s *subscription, group string, done func()) {
	route, ok := c.env.Router.ParentRoute(s.route)
	if !ok || route.Pattern != router.Events || !c.isAllowed(authz.Read, &route) {
		done()
		return
	}
	p := &parentSub{route: route, view: s.view()}
	if _, _, isExchange := router.ExchangeOf(route); s.destination == "" && !route.Wildcard && !isExchange {
		p.view.Destination = route.Prefix() + route.Channel
		if !p.view.UseDots {
			p.view.Destination = route.Prefix() + strings.ReplaceAll(route.Channel, ".", "/")
		}
	}
	s.parent, s.parentRoute = p, &p.route
	p.topicSub = c.env.Backend.SubscribeTopic(route, group, p.view, s, func(err error) {
		if err != nil {
			c.log.Debug("the channel above a wildcard tail is not heard", "channel", route.Channel, "err", err)
		}
		done()
	})
}

// includeStoredParent adds the parent channel to a stored-topic subscription that ends in a wildcard, and returns the
// parent's subject. It returns an empty string if the parent is in another stream or the client may not read it. If the
// client later loses that permission, the connection is closed.
func (c *Conn) includeStoredParent(s *subscription) string {
	route, ok := c.env.Router.ParentRoute(s.route)
	sameStream := route.Pattern == router.Events || bridge.SameStream(s.route, route)
	if !ok || !sameStream || route.Subject == "" || !c.isAllowed(authz.Read, &route) {
		return ""
	}
	s.parentRoute = &route
	return route.Subject
}

// isOrdered reports whether a SEND that follows the SUBSCRIBE reaches the NATS server after it, even if the
// subscription has not been confirmed yet.
func (s *subscription) isOrdered() bool {
	return s.topicSub.IsOrdered() && (s.parent == nil || s.parent.topicSub.IsOrdered())
}
