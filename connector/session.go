package connector

import (
	"context"
	"net"
	"net/http"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// Session is the connection of a client that has had its login accepted. It is always the same pointer for the same connection.
// Its methods are safe for concurrent use, also when the session has ended.
type Session struct{ c *session.Conn }

// ID names the session: the Connection.ID, which no other one, on any node, has.
func (s *Session) ID() string { return s.c.ID() }

// User returns who the client is. Metadata is the session's own copy of what Hooks.Login returned, the same map each time. Its hooks may
// change it, since they are called one after the other; where they do, nobody else may even read it, a Handler neither.
func (s *Session) User() User { return User(s.c.User()) }

// Remote returns the client's address.
func (s *Session) Remote() net.Addr { return s.c.RemoteAddr() }

// Version returns the STOMP version: "1.0", "1.1" or "1.2".
func (s *Session) Version() string { return s.c.Version().String() }

// Transport returns "tcp", "tls", "ws", "wss" or "sockjs".
func (s *Session) Transport() string { return s.c.Transport().String() }

// sessionOf returns the Session of a client connection. It returns nil for nil and for the host application's own
// connections.
func sessionOf(c *session.Conn) *Session {
	if c == nil || c.Transport() == traffic.Local {
		return nil
	}
	return c.Handle().(*Session)
}

// adapt converts the hooks to the callbacks of package session. A nil hook stays nil, so that it costs nothing.
func (h Hooks) adapt() (a session.Hooks) {
	if h.Login != nil {
		a.Login = h.callLogin
	}
	if h.Allow != nil {
		a.Allow = func(ctx context.Context, c *session.Conn, action authz.Action, destination string) error {
			return h.Allow(ctx, sessionOf(c), action, destination)
		}
	}
	if h.Send != nil {
		a.Send = h.callSend
	}
	if h.Connected != nil {
		a.Connected = func(c *session.Conn) { h.Connected(sessionOf(c)) }
	}
	if h.Disconnected != nil {
		a.Disconnected = func(c *session.Conn, cause error) { h.Disconnected(sessionOf(c), cause) }
	}
	if h.Subscribed != nil {
		a.Subscribed = func(c *session.Conn, sub admin.Subscription) {
			h.Subscribed(sessionOf(c), newConnectionSubscription(sub))
		}
	}
	if h.Unsubscribed != nil {
		a.Unsubscribed = func(c *session.Conn, sub admin.Subscription) {
			h.Unsubscribed(sessionOf(c), newConnectionSubscription(sub))
		}
	}
	if h.Settled != nil {
		a.Settled = func(c *session.Conn, sub admin.Subscription, messageID string, ack bool) {
			h.Settled(sessionOf(c), newConnectionSubscription(sub), messageID, ack)
		}
	}
	if h.Dropped != nil {
		a.Dropped = func(c *session.Conn, sub admin.Subscription, messages int) {
			h.Dropped(sessionOf(c), newConnectionSubscription(sub), messages)
		}
	}
	return a
}

// callLogin calls the Login hook for a CONNECT frame.
func (h Hooks) callLogin(ctx context.Context, f *frame.Frame, nc net.Conn, upgrade *http.Request) (*session.User, error) {
	l := &Login{
		Name: f.Get("login"), Passcode: Secret(f.Get("passcode")), Host: f.Get("host"), Headers: make(map[string]string, len(f.Headers)),
		Remote: nc.RemoteAddr(), TLS: listen.TLSState(nc), Request: upgrade,
	}
	for _, field := range f.Headers {
		if _, repeated := l.Headers[string(field.Name)]; !repeated && string(field.Name) != "passcode" {
			l.Headers[string(field.Name)] = string(field.Value)
		}
	}
	user, err := h.Login(ctx, l)
	return (*session.User)(user), err
}

// callSend calls the Send hook and copies its changes back to m.
func (h Hooks) callSend(ctx context.Context, c *session.Conn, m *session.Message) error {
	hostMessage := newHostMessage(c, m)
	err := h.Send(ctx, hostMessage.Session, hostMessage)
	m.Destination, m.Headers, m.Body = hostMessage.Destination, hostMessage.Headers, hostMessage.Body
	return err
}

// routeExchange calls the host application's function for an exchange and returns the destinations that it names.
func (s *Server) routeExchange(c *session.Conn, name string, m *session.Message) []string {
	return s.cfg.Exchanges[name](newHostMessage(c, m))
}

func newHostMessage(c *session.Conn, m *session.Message) *Message {
	return &Message{Destination: m.Destination, Headers: m.Headers, Body: m.Body, Session: sessionOf(c)}
}
