package connector

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// PublishToUser sends a message to all connections of a user, on whatever node: to their subscriptions on /user followed by the
// destination, such as /user/queue/events for /queue/events, and, if that is a topic, to those on the topic itself. Nothing is kept for
// who is not there. It returns how many subscriptions on this node got it, once the NATS server has it for the other nodes. Native clients
// see it at stomp.user.<name>.<channel>. Headers and errors are those of Publish.
func (s *Server) PublishToUser(ctx context.Context, user, destination string, headers map[string]string, body []byte) (int, error) {
	return s.publishTo(ctx, user, false, destination, headers, body)
}

// PublishToSession is PublishToUser for the one session of that Session.ID, on whatever node. Native clients do not see it.
func (s *Server) PublishToSession(ctx context.Context, id, destination string, headers map[string]string, body []byte) (int, error) {
	return s.publishTo(ctx, id, true, destination, headers, body)
}

func (s *Server) publishTo(ctx context.Context, name string, session bool, destination string, headers map[string]string, body []byte) (taken int, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("publishing to %s of %s: %w", destination, name, s.why(clienterr.ForHost(err)))
		}
	}()
	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case !s.running():
		return 0, ErrStopped
	case name == "":
		return 0, errors.New("there is no name")
	}
	own, topic, err := s.routesTo(destination)
	if err != nil {
		return 0, err
	}
	f, err := programFrame(frame.Send, nil, headers, body)
	if err != nil {
		return 0, err
	}
	if most := int(s.env.MaxBody.Load()); len(body) > most {
		return 0, clienterr.Newf("body too large, limits.body is %d (got %d)", most, len(body))
	}
	m, err := s.relay.NewMessage(name, session, own, topic, f.Headers, body)
	if err != nil {
		return 0, err
	}
	taken, connected := s.sessions.DeliverToUser(m)
	if session && connected {
		return taken, nil // It is on no other node.
	}
	return taken, s.relay.Send(ctx, m)
}

// routesTo returns the route below /user that stands for a destination, and its subject if it is a topic.
func (s *Server) routesTo(destination string) (own router.Route, topic string, err error) {
	route, err := s.env.Router.Parse(destination, router.Send)
	if err != nil || route.Pattern == router.User {
		return route, "", err
	}
	if route.Pattern == router.Events {
		topic = route.Subject
	}
	own, err = s.env.Router.Parse("/user/"+strings.TrimPrefix(strings.Trim(destination, " "), "/"), router.Send)
	return own, topic, err
}
