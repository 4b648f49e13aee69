package pending

import (
	"context"
	"net"
	"net/http"
)

// Listen returns a listener that gives each socket of l a Ticket, and takes ownership of l. Closing a socket removes
// its Ticket. Apply Listen directly to the TCP listener, so that a socket counts from the moment it is accepted.
// Connections that are not TCP sockets are passed through without a Ticket.
func (p *Pool) Listen(l net.Listener) net.Listener { return &listener{l, p} }

type listener struct {
	net.Listener
	pool *Pool
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	tcp, ok := nc.(*net.TCPConn)
	if err != nil || !ok {
		return nc, err
	}
	client, _ := tcp.RemoteAddr().(*net.TCPAddr) // AddrPort accepts a nil address.
	return &socket{tcp, l.pool.Add(client.AddrPort().Addr(), func() { _ = tcp.Close() })}, nil
}

// socket is a TCP connection with a Ticket. It embeds *net.TCPConn instead of net.Conn, so that net.Buffers can still
// write to it with a single writev call.
type socket struct {
	*net.TCPConn
	ticket *Ticket
}

// Read implements net.Conn. It assumes that the bytes are part of an HTTP request header, which is the worst case.
func (s *socket) Read(p []byte) (int, error) {
	n, err := s.TCPConn.Read(p)
	s.ticket.AddMemory(n * httpExpansion)
	return n, err
}

// Close implements net.Conn.
func (s *socket) Close() error {
	s.ticket.Remove()
	return s.TCPConn.Close()
}

// NetConn returns the underlying connection. Use it only for socket options.
func (s *socket) NetConn() net.Conn { return s.TCPConn }

// Detach removes the Ticket of the socket under nc, if it has one, and returns the connection to use from now on. For a
// plain TCP socket, that is the *net.TCPConn itself.
func Detach(nc net.Conn) net.Conn {
	TicketOf(nc).Remove()
	if s, ok := nc.(*socket); ok {
		return s.TCPConn
	}
	return nc
}

// TicketOf returns the Ticket of the socket under nc, or nil if the socket did not come from Pool.Listen.
func TicketOf(nc net.Conn) *Ticket {
	for {
		switch c := nc.(type) {
		case *socket:
			return c.ticket
		case interface{ NetConn() net.Conn }:
			nc = c.NetConn()
		default:
			return nil
		}
	}
}

// ticketKey is the context key for the Ticket of a request's socket.
type ticketKey struct{}

// ConnContext is a function for http.Server.ConnContext. It makes the socket's Ticket available to FromContext. The
// context is canceled if the Pool closes the socket, because net/http does not notice that while a request has an
// unread body.
func ConnContext(ctx context.Context, nc net.Conn) context.Context {
	t := TicketOf(nc)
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
		TicketOf(nc).resetMemory()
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

// FromContext returns the Ticket of the socket that carries an HTTP request, or nil if it has none.
func FromContext(ctx context.Context) *Ticket {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
	return t
}
