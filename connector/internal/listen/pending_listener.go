package listen

import (
	"context"
	"net"
	"net/http"
)

// Listen returns a listener that gives each socket of l a Ticket, and takes ownership of l. Closing a socket removes
// its Ticket. Apply Listen directly to the TCP listener, so that a socket counts from the moment it is accepted.
// Connections that are not TCP sockets are passed through without a Ticket.
func (p *PendingPool) Listen(l net.Listener) net.Listener { return &pendingListener{l, p} }

type pendingListener struct {
	net.Listener
	pool *PendingPool
}

// Accept implements net.Listener.
func (l *pendingListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	tcp, ok := nc.(*net.TCPConn)
	if err != nil || !ok {
		return nc, err
	}
	client, _ := tcp.RemoteAddr().(*net.TCPAddr) // AddrPort accepts a nil address.
	return &pendingSocket{tcp, l.pool.Add(client.AddrPort().Addr(), func() { _ = tcp.Close() })}, nil
}

// pendingSocket is a TCP connection with a Ticket. It embeds *net.TCPConn instead of net.Conn, so that net.Buffers can
// still write to it with a single writev call.
type pendingSocket struct {
	*net.TCPConn
	ticket *Ticket
}

// Read implements net.Conn. It assumes that the bytes are part of an HTTP request header, which is the worst case.
func (s *pendingSocket) Read(p []byte) (int, error) {
	n, err := s.TCPConn.Read(p)
	s.ticket.AddMemory(n * httpExpansion)
	return n, err
}

// Close implements net.Conn.
func (s *pendingSocket) Close() error {
	s.ticket.Remove()
	return s.TCPConn.Close()
}

// NetConn returns the underlying connection. Use it only for socket options.
func (s *pendingSocket) NetConn() net.Conn { return s.TCPConn }

// DetachTicket removes the Ticket of the socket under nc, if it has one, and returns the connection to use from now on.
// For a plain TCP socket, that is the *net.TCPConn itself.
func DetachTicket(nc net.Conn) net.Conn {
	ticketOf(nc).Remove()
	if s, ok := nc.(*pendingSocket); ok {
		return s.TCPConn
	}
	return nc
}

// ticketOf returns the Ticket of the socket under nc, or nil if the socket did not come from PendingPool.Listen.
func ticketOf(nc net.Conn) *Ticket {
	if s, ok := findLayer[*pendingSocket](nc); ok {
		return s.ticket
	}
	return nil
}

// ticketKey is the context key for the Ticket of a request's socket.
type ticketKey struct{}

// ConnContext is a function for http.Server.ConnContext. It makes the socket's Ticket available to TicketFromContext.
// The context is canceled if the PendingPool closes the socket, because net/http does not notice that while a request
// has an unread body.
func ConnContext(ctx context.Context, nc net.Conn) context.Context {
	t := ticketOf(nc)
	if t == nil {
		return ctx
	}
	ctx, cancel := context.WithCancel(context.WithValue(ctx, ticketKey{}, t))
	t.update(func() {
		closeSocket := t.closeConn
		t.closeConn = func() {
			closeSocket()
			cancel()
		}
	})
	return ctx
}

// ConnState is a function for http.Server.ConnState. It stops counting the bytes of a request that has ended.
func ConnState(nc net.Conn, state http.ConnState) {
	if state == http.StateIdle {
		ticketOf(nc).resetMemory()
	}
}

// RequestMemory returns the approximate memory of the header of r, which may be nil. Pass it to [Ticket.AddMemory] if a
// session retains the request.
func RequestMemory(r *http.Request) int {
	const bytesPerLine = 96
	if r == nil {
		return 0
	}
	size := len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value) + bytesPerLine
		}
	}
	return size
}

// TicketFromContext returns the Ticket of the socket that carries an HTTP request, or nil if it has none.
func TicketFromContext(ctx context.Context) *Ticket {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
	return t
}
