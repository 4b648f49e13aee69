package listen

import (
	"net"
	"net/http"
	"sync"
)

// The two kinds of request of a SockJS session, as indexes into sessionSockets.tickets.
const (
	receivingSocket = iota
	sendingSocket
)

// sessionSockets keeps the HTTP sockets of a logged-in SockJS session from being closed as pending connections. It
// protects the sockets of the latest receiving request and the latest sending request, also between requests. A session
// can therefore protect at most two sockets. The zero value is ready to use, and it is safe for concurrent use.
//
// Releasing a socket can make the pool abort another session, so do not call the methods with httpSession.mu held.
type sessionSockets struct {
	mu         sync.Mutex
	tickets    [2]*Ticket // guarded by mu; held if isLoggedIn is true
	isLoggedIn bool       // guarded by mu
	// sessionTicket counts the session itself. sendHeaderBytes is the memory used by the first sending request's
	// header, which the session retains until the login. The two fields may be set in either order. Both are guarded by
	// mu.
	sessionTicket   *Ticket
	sendHeaderBytes int
}

// use records that r is the session's latest request of the given kind.
func (s *sessionSockets) use(kind int, r *http.Request) {
	ticket := TicketFromContext(r.Context())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isLoggedIn && ticket != s.tickets[kind] {
		ticket.Hold()
		s.tickets[kind].Release()
	}
	s.tickets[kind] = ticket
	if kind == sendingSocket && s.sendHeaderBytes == 0 {
		s.sendHeaderBytes = RequestMemory(r)
		s.sessionTicket.AddMemory(s.sendHeaderBytes)
	}
}

// setLoggedIn starts or stops protecting the sockets.
func (s *sessionSockets) setLoggedIn(isLoggedIn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isLoggedIn == isLoggedIn {
		return
	}
	s.isLoggedIn = isLoggedIn
	for _, ticket := range s.tickets {
		if isLoggedIn {
			ticket.Hold()
		} else {
			ticket.Release()
		}
	}
}

// SetTicket tells the transport which Ticket counts the session of nc. A SockJS session on an HTTP transport retains a
// request, and charges that request's memory to the Ticket.
func SetTicket(nc net.Conn, ticket *Ticket) {
	if c, ok := nc.(*httpSession); ok {
		c.sockets.mu.Lock()
		c.sockets.sessionTicket = ticket
		sendHeaderBytes := c.sockets.sendHeaderBytes
		c.sockets.mu.Unlock()
		ticket.AddMemory(sendHeaderBytes)
	}
}

// MarkLoggedIn tells the transport that the client of nc has logged in. If nc is a SockJS session on an HTTP transport,
// its sockets no longer count as pending connections until nc is closed. Do not call it after Close.
func MarkLoggedIn(nc net.Conn) {
	if c, ok := nc.(*httpSession); ok {
		c.sockets.setLoggedIn(true)
	}
}
