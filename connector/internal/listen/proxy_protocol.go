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

// Proxied returns a listener that supports the PROXY protocol, versions 1 and 2, and takes ownership of l.
//
// A connection from one of the trusted networks must start with a PROXY header, and its RemoteAddr is then the client's
// address from that header. If the header is missing or invalid, the connection is closed and the reason is logged to
// connLogger(nc). Connections from other addresses are passed through unread. Headers are read concurrently, so a slow
// proxy does not delay other connections.
func Proxied(l net.Listener, trusted []netip.Prefix, connLogger func(net.Conn) *slog.Logger) net.Listener {
	return newHandshakeListener(l, func(ctx context.Context, nc net.Conn) (net.Conn, error) {
		tcp, ok := nc.(*net.TCPConn)
		from, err := netip.ParseAddrPort(nc.RemoteAddr().String())
		if !ok || err != nil || !slices.ContainsFunc(trusted, func(n netip.Prefix) bool { return n.Contains(from.Addr().Unmap()) }) {
			return nc, nil
		}
		client, err := readProxyHeader(ctx, tcp)
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed):
			connLogger(nc).Debug("connection of a proxy given up", "remote", from.String()) // Probably a health check.
		case err != nil:
			connLogger(nc).Info("connection of a proxy refused", "remote", from.String(), "err", err)
		}
		return client, err
	})
}

// readProxyHeader reads the PROXY header and returns a connection that reports the client's address.
func readProxyHeader(ctx context.Context, tcp *net.TCPConn) (net.Conn, error) {
	if deadline, ok := ctx.Deadline(); ok {
		if err := tcp.SetReadDeadline(deadline); err != nil {
			return nil, err
		}
	}
	r := bufio.NewReaderSize(tcp, 256) // A version 1 header has at most 107 bytes and must arrive in one read.
	if _, err := r.Peek(1); err != nil {
		return nil, err // proxyproto.Read would report an EOF as a missing header.
	}
	header, err := proxyproto.Read(r)
	if err != nil {
		return nil, err
	}
	c := &proxiedConn{TCPConn: tcp, clientAddr: tcp.RemoteAddr()}
	if c.buffered, err = r.Peek(r.Buffered()); err != nil {
		return nil, err
	}
	if !header.Command.IsLocal() { // LOCAL means that the proxy connected for itself, not for a client.
		client, ok := header.SourceAddr.(*net.TCPAddr)
		if !ok {
			return nil, errors.New("the PROXY header has no TCP address")
		}
		c.clientAddr = client
	}
	return c, tcp.SetReadDeadline(time.Time{})
}

// proxiedConn is the connection of a client behind a proxy. It embeds *net.TCPConn to keep vectored writes working.
type proxiedConn struct {
	*net.TCPConn

	clientAddr net.Addr
	buffered   []byte // bytes that followed the header; only the reading goroutine uses them
}

// RemoteAddr implements net.Conn.
func (c *proxiedConn) RemoteAddr() net.Addr { return c.clientAddr }

// Read implements net.Conn.
func (c *proxiedConn) Read(p []byte) (int, error) {
	if len(c.buffered) == 0 {
		return c.TCPConn.Read(p)
	}
	n := copy(p, c.buffered)
	if c.buffered = c.buffered[n:]; len(c.buffered) == 0 {
		c.buffered = nil // Release the buffer.
	}
	return n, nil
}

// WriteTo implements io.WriterTo.
func (c *proxiedConn) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(c.buffered)
	c.buffered = c.buffered[n:]
	if err != nil {
		return int64(n), err
	}
	copied, err := c.TCPConn.WriteTo(w)
	return int64(n) + copied, err
}

// NetConn returns the underlying connection. Use it only for socket options.
func (c *proxiedConn) NetConn() net.Conn { return c.TCPConn }
