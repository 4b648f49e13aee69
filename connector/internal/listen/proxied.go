package listen

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/pires/go-proxyproto"
)

// Proxied returns a listener for the clients that proxies in some networks pass on, and owns l. The connections of those must begin with
// a header of the PROXY protocol, version 1 or 2, and then have the client's address; without one, or with a fault in it, they are closed, and the log that
// about returns has the reason. Whoever comes from elsewhere is a client himself, and what he sends is not looked at. Nobody waits for the header of
// another.
func Proxied(l net.Listener, networks []netip.Prefix, about func(net.Conn) *slog.Logger) net.Listener {
	return prepare(l, func(ctx context.Context, nc net.Conn) (net.Conn, error) {
		tcp, ok := nc.(*net.TCPConn)
		from, err := netip.ParseAddrPort(nc.RemoteAddr().String())
		if !ok || err != nil || !slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(from.Addr().Unmap()) }) {
			return nc, nil
		}
		client, err := passedOn(ctx, tcp)
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed):
			about(nc).Debug("connection of a proxy given up", "remote", from.String()) // It only looks whether somebody listens.
		case err != nil:
			about(nc).Info("connection of a proxy refused", "remote", from.String(), "err", err)
		}
		return client, err
	})
}

// passedOn reads the header.
func passedOn(ctx context.Context, tcp *net.TCPConn) (net.Conn, error) {
	if end, ok := ctx.Deadline(); ok {
		if err := tcp.SetReadDeadline(end); err != nil {
			return nil, err
		}
	}
	r := bufio.NewReaderSize(tcp, 256) // A header of version 1 has at most 107 octets, and must come at once.
	if _, err := r.Peek(1); err != nil {
		return nil, err // Read below would say that there is no header.
	}
	header, err := proxyproto.Read(r)
	if err != nil {
		return nil, err
	}
	c := &proxied{TCPConn: tcp, client: tcp.RemoteAddr()}
	if c.rest, err = r.Peek(r.Buffered()); err != nil {
		return nil, err
	}
	if !header.Command.IsLocal() { // Else the proxy speaks for itself.
		client, ok := header.SourceAddr.(*net.TCPAddr)
		if !ok {
			return nil, errors.New("the PROXY header has no TCP address")
		}
		c.client = client
	}
	return c, tcp.SetReadDeadline(time.Time{})
}

// proxied is the connection of a client behind a proxy. What it has of *net.TCPConn lets it write many buffers at once.
type proxied struct {
	*net.TCPConn

	client net.Addr
	rest   []byte // what came with the header; the reader's
}

// RemoteAddr implements net.Conn.
func (c *proxied) RemoteAddr() net.Addr { return c.client }

// Read implements net.Conn.
func (c *proxied) Read(p []byte) (int, error) {
	if len(c.rest) == 0 {
		return c.TCPConn.Read(p)
	}
	n := copy(p, c.rest)
	if c.rest = c.rest[n:]; len(c.rest) == 0 {
		c.rest = nil // Its buffer is not needed any more.
	}
	return n, nil
}

// WriteTo implements io.WriterTo.
func (c *proxied) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(c.rest)
	c.rest = c.rest[n:]
	if err != nil {
		return int64(n), err
	}
	more, err := c.TCPConn.WriteTo(w)
	return int64(n) + more, err
}

// NetConn returns the connection below, for socket options only.
func (c *proxied) NetConn() net.Conn { return c.TCPConn }
