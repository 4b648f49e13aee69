package connector

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// PublishToUser sends a message to all connections of a user, on all nodes. The user receives it by subscribing to
// "/user" followed by destination. For example, a message for /queue/events arrives on /user/queue/events. If
// destination is a topic, the user's subscriptions to that topic receive the message too. The message is not stored, so
// a user who is not connected misses it. Native NATS clients can receive it on the subject stomp.user.<name>.<channel>.
//
// Only the connections in the virtual host of destination receive the message. /queue/@shop/events is for the host
// shop.
//
// If destination is an exchange, these rules apply to each destination that the exchange forwards to. For example, a
// binding to /queue/events delivers the message on /user/queue/events. It never enters the shared queue.
//
// PublishToUser returns once the NATS server has received the message for the other nodes. The result is the number of
// subscriptions on this node that received the message. Headers and errors are as for [Server.Publish].
func (s *Server) PublishToUser(
	ctx context.Context, user, destination string, headers map[string]string, body []byte,
) (int, error) {
	return s.publishToRecipient(ctx, user, false, destination, headers, body)
}

// PublishToSession is like [Server.PublishToUser], but sends the message only to the session with the given
// [Session.ID], on whichever node it is. Native NATS clients do not receive the message.
func (s *Server) PublishToSession(
	ctx context.Context, id, destination string, headers map[string]string, body []byte,
) (int, error) {
	return s.publishToRecipient(ctx, id, true, destination, headers, body)
}

// publishToRecipient implements PublishToUser and PublishToSession. The recipient is a session ID if isSessionID is
// set, and otherwise a user name.
func (s *Server) publishToRecipient(
	ctx context.Context, recipient string, isSessionID bool, destination string, headers map[string]string, body []byte,
) (deliveryCount int, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("publishing to %s for %s: %w", destination, recipient, s.mapShutdownError(clienterr.ForHostApp(err)))
		}
	}()
	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case !s.isRunning():
		return 0, ErrStopped
	case recipient == "":
		return 0, errors.New("the user name or session ID is empty")
	}
	f, err := s.newSendFrame(headers, body)
	if err != nil {
		return 0, err
	}
	targets, err := s.resolveExchanges(destination, headers, body)
	if err != nil {
		return 0, err
	}
	messages, err := s.newUserMessages(recipient, isSessionID, targets, f)
	for i := 0; i < len(messages) && err == nil; i++ {
		count, isConnectedLocally := s.sessions.DeliverToUser(messages[i])
		deliveryCount += count
		if !isSessionID || !isConnectedLocally { // If the session is on this node, no other node needs the message.
			err = s.userRelay.Send(ctx, messages[i])
		}
	}
	return deliveryCount, err
}

// resolveExchanges returns the destinations that a message for destination reaches after it has passed all exchanges.
func (s *Server) resolveExchanges(destination string, headers map[string]string, body []byte) ([]exchange.Target, error) {
	route, err := s.env.Router.Parse(destination, router.Send)
	if err != nil {
		return nil, err
	}
	if err := s.env.Parser().CheckDeclared(&route); err != nil {
		return nil, err
	}
	resolver := exchange.TargetResolver{
		Exchanges: s.env.Exchanges,
		Authorize: func(t *exchange.Target) error {
			// Convert queue://a to /queue/a, so that /user can be prepended.
			t.Destination = t.Route.MessageDestination(t.Destination)
			return nil
		},
		DynamicTargets: func(e *exchange.Exchange, t exchange.Target) (_ []exchange.Target, err error) {
			defer s.recoverAsError("panic in an exchange function", &err)
			m := &Message{Destination: t.Destination, Headers: map[string]string{}, Body: slices.Clone(body)}
			maps.Copy(m.Headers, headers)
			return e.ParseDynamicTargets(s.env.Router, s.cfg.Exchanges[e.Name](m))
		},
	}
	err = resolver.Add(exchange.Target{Destination: route.Host().Trim(destination), Route: route})
	return resolver.Targets, err
}

// newUserMessages maps targets to destinations under /user, and returns one message for each distinct destination.
func (s *Server) newUserMessages(
	recipient string, isSessionID bool, targets []exchange.Target, f *frame.Frame,
) (messages []*topic.UserMessage, err error) {
	for _, t := range targets {
		route, topicSubject := t.Route, ""
		if route.Pattern == router.Events {
			topicSubject = route.Subject
		}
		if route.Pattern != router.User {
			route, err = s.env.Router.ForHost(route.Host()).Parse("/user/"+strings.TrimPrefix(strings.Trim(t.Destination, " "), "/"), router.Send)
			if err != nil {
				return nil, err
			}
		}
		m, err := s.userRelay.NewMessage(recipient, isSessionID, route, topicSubject, f.Headers, f.Body)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(messages, func(other *topic.UserMessage) bool { return other.Channel == m.Channel }); i < 0 {
			messages = append(messages, m)
		} else if m.Topic != "" {
			messages[i] = m // A message for /topic/a also reaches /user/topic/a.
		}
	}
	return messages, nil
}
