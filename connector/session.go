package connector

import (
	"net"
	"slices"
)

// Session is the connection of a client that has had its login accepted. It is always the same pointer for the same connection.
// Its methods are safe for concurrent use, also when the session has ended.
type Session struct{ c *conn }

// ID names the session: the Connection.ID, which no other one, on any node, has.
func (s *Session) ID() string { return s.c.id }

// User returns who the client is. Metadata is the session's own copy of what Hooks.Login returned, the same map each time. Its hooks may
// change it, since they are called one after the other; where they do, nobody else may even read it, a Handler neither.
func (s *Session) User() User {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	who := s.c.who
	return User{Name: who.Name, Roles: slices.Clone(who.Roles), Expires: who.Expires, Metadata: s.c.metadata}
}

// Remote returns the client's address.
func (s *Session) Remote() net.Addr { return s.c.net.RemoteAddr() }

// Version returns the STOMP version: "1.0", "1.1" or "1.2".
func (s *Session) Version() string { return s.c.version.String() }

// Transport returns "tcp", "tls", "ws", "wss" or "sockjs".
func (s *Session) Transport() string { return s.c.via.String() }
