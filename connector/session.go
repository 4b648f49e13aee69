package connector

import (
	"bytes"
	"context"
	"net"
	"net/http"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// Session is the connection of an authenticated client. A connection is always represented by the same pointer, so a
// *Session can be used as a map key. Its methods are safe for concurrent use and remain valid after the session has
// ended.
type Session struct{ conn *session.Conn }

// ID returns the session's identifier, which is unique across all nodes. It equals the ID of the session's
// [Connection].
func (s *Session) ID() string { return s.conn.ID() }

// User returns the identity of the client.
//
// The Metadata field is the session's copy of the map that the Login hook returned, and every call returns the same
// map. The session's hooks may modify the map, because they are called one at a time. If a hook modifies the map, code
// outside the session's hooks, such as a [Handler], must not read or write it.
func (s *Session) User() User { return User(s.conn.User()) }

// Host returns the name of the session's virtual host, or "" for the default host.
func (s *Session) Host() string { return s.conn.Host().Name() }

// Remote returns the client's network address.
func (s *Session) Remote() net.Addr { return s.conn.RemoteAddr() }

// Version returns the negotiated STOMP version: "1.0", "1.1" or "1.2". It returns "nats" for a client of
// listeners.nats.
func (s *Session) Version() string { return s.conn.Version() }

// Transport returns "tcp", "tls", "ws", "wss" or "sockjs".
func (s *Session) Transport() string { return s.conn.Transport().String() }

// sessionOf returns the Session of a client connection. It returns nil if c is nil or belongs to the host application.
func sessionOf(c *session.Conn) *Session {
	if c == nil || c.Transport() == session.InProcess {
		return nil
	}
	return c.PublicSession().(*Session)
}

// toSessionHooks converts the hooks to the callbacks of package session. A nil hook stays nil, so that sessions can
// skip the call.
func (h Hooks) toSessionHooks(checker *exchange.OverlapChecker) (sessionHooks session.Hooks) {
	if h.Login != nil {
		sessionHooks.Login = h.callLogin
	}
	if h.Frame != nil {
		sessionHooks.Frame = func(ctx context.Context, c *session.Conn, f *frame.Frame) error {
			return h.Frame(ctx, sessionOf(c), Frame{Command: f.Command.String(), Headers: session.HookHeaders(f), Body: bytes.Clone(f.Body)})
		}
	}
	if h.Allow != nil {
		sessionHooks.Allow = func(ctx context.Context, c *session.Conn, action authz.Action, route router.Route, headers map[string]string) error {
			return h.Allow(ctx, sessionOf(c), Access{
				Action: Action(action.String()), Pattern: route.Pattern.String(), Host: route.Host().Name(), Channel: route.Channel,
				Destination: route.CanonicalDestination(), Headers: headers, route: route, checker: checker,
			})
		}
	}
	if h.Send != nil {
		sessionHooks.Send = h.callSend
	}
	if h.Connected != nil {
		sessionHooks.Connected = func(c *session.Conn) { h.Connected(sessionOf(c)) }
	}
	if h.Disconnected != nil {
		sessionHooks.Disconnected = func(c *session.Conn, cause error) { h.Disconnected(sessionOf(c), cause) }
	}
	if h.Subscribed != nil {
		sessionHooks.Subscribed = func(c *session.Conn, sub adminapi.Subscription) {
			h.Subscribed(sessionOf(c), newConnectionSubscription(sub))
		}
	}
	if h.Unsubscribed != nil {
		sessionHooks.Unsubscribed = func(c *session.Conn, sub adminapi.Subscription) {
			h.Unsubscribed(sessionOf(c), newConnectionSubscription(sub))
		}
	}
	if h.Settled != nil {
		sessionHooks.AckedOrNacked = func(c *session.Conn, sub adminapi.Subscription, messageID string, ack bool) {
			h.Settled(sessionOf(c), newConnectionSubscription(sub), messageID, ack)
		}
	}
	if h.Dropped != nil {
		sessionHooks.Dropped = func(c *session.Conn, sub adminapi.Subscription, droppedCount int) {
			h.Dropped(sessionOf(c), newConnectionSubscription(sub), droppedCount)
		}
	}
	return sessionHooks
}

// callLogin calls the Login hook for a CONNECT frame.
func (h Hooks) callLogin(ctx context.Context, f *frame.Frame, nc net.Conn, httpRequest *http.Request) (*session.User, error) {
	login := &Login{
		Name: f.Get("login"), Passcode: Secret(f.Get("passcode")), Host: f.Get("host"),
		Headers: session.HookHeaders(f),
		Remote:  nc.RemoteAddr(), TLS: listen.TLSState(nc), Request: httpRequest,
	}
	delete(login.Headers, "passcode")
	user, err := h.Login(ctx, login)
	return (*session.User)(user), err
}

// callSend calls the Send hook and copies its changes back to m.
func (h Hooks) callSend(ctx context.Context, c *session.Conn, m *session.HookMessage) error {
	hostAppMessage := newHostAppMessage(c, m)
	err := h.Send(ctx, hostAppMessage.Session, hostAppMessage)
	m.Destination, m.Headers, m.Body = hostAppMessage.Destination, hostAppMessage.Headers, hostAppMessage.Body
	return err
}

// callExchangeRouteFunc calls the host application's function for an exchange and returns the destinations that it
// names.
func (s *Server) callExchangeRouteFunc(c *session.Conn, name string, m *session.HookMessage) []string {
	return s.cfg.Exchanges[name](newHostAppMessage(c, m))
}

func newHostAppMessage(c *session.Conn, m *session.HookMessage) *Message {
	return &Message{Destination: m.Destination, Headers: m.Headers, Body: m.Body, Transaction: m.Transaction, Session: sessionOf(c)}
}
