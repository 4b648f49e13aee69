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

// WithProxyProtocol returns a listener that supports the PROXY protocol, versions 1 and 2, and takes ownership of l.
//
// A connection from one of the trusted networks must start with a PROXY header, and its RemoteAddr is then the client's
// address from that header. If the header is missing or invalid, the connection is closed and the reason is logged to
// connLogger(nc). Connections from other addresses are passed through unread. Headers are read concurrently, so a slow
// proxy does not delay other connections. Once the header is read, a Ticket counts toward the client's address.
func WithProxyProtocol(l net.Listener, trustedNetworks []netip.Prefix, connLogger func(net.Conn) *slog.Logger) net.Listener {
	return newHandshakeListener(l, func(ctx context.Context, nc net.Conn) (net.Conn, error) {
		tcp, ok := TCPSocket(nc)
		peerAddr, err := netip.ParseAddrPort(nc.RemoteAddr().String())
		if !ok || err != nil || !slices.ContainsFunc(trustedNetworks, func(n netip.Prefix) bool { return n.Contains(peerAddr.Addr().Unmap()) }) {
			return nc, nil
		}
		clientConn, err := readProxyHeader(ctx, nc, tcp)
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed):
			// A proxy that disconnects without a header is probably running a health check, so log at debug level only.
			connLogger(nc).Debug("proxy disconnected before sending a PROXY header", "remote", peerAddr.String())
		case err != nil:
			connLogger(nc).Info("rejected proxy connection without a valid PROXY header", "remote", peerAddr.String(), "err", err)
		}
		return clientConn, err
	})
}

// readProxyHeader reads the PROXY header and returns a connection that reports the client's address. tcp is the socket
// under nc.
func readProxyHeader(ctx context.Context, nc net.Conn, tcp *net.TCPConn) (net.Conn, error) {
	if deadline, ok := ctx.Deadline(); ok {
		if err := tcp.SetReadDeadline(deadline); err != nil {
			return nil, err
		}
	}
	// The buffer must hold a whole version 1 PROXY header, which has at most 107 bytes and must arrive in one read.
	r := bufio.NewReaderSize(tcp, 256)
	// Peek first to detect a closed connection, because proxyproto.Read would report EOF as a missing header.
	if _, err := r.Peek(1); err != nil {
		return nil, err
	}
	header, err := proxyproto.Read(r)
	if err != nil {
		return nil, err
	}
	c := &proxiedConn{TCPConn: tcp, inner: nc, clientAddr: tcp.RemoteAddr()}
	if c.bytesAfterHeader, err = r.Peek(r.Buffered()); err != nil {
		return nil, err
	}
	if !header.Command.IsLocal() { // LOCAL means that the proxy connected for itself, not for a client.
		clientAddr, ok := header.SourceAddr.(*net.TCPAddr)
		if !ok {
			return nil, errors.New("the PROXY header has no TCP address")
		}
		c.clientAddr = clientAddr
		ticketOf(nc).setClient(clientAddr.AddrPort().Addr())
	}
	return c, tcp.SetReadDeadline(time.Time{})
}

// proxiedConn is the connection of a client behind a proxy. It embeds *net.TCPConn instead of net.Conn, so that
// net.Buffers can still write to it with a single writev call.
type proxiedConn struct {
	*net.TCPConn

	inner            net.Conn // the accepted connection: TCPConn, or a wrapper around it
	clientAddr       net.Addr
	bytesAfterHeader []byte // client data that was read along with the PROXY header; used only by the reading goroutine
}

// RemoteAddr implements net.Conn.
func (c *proxiedConn) RemoteAddr() net.Addr { return c.clientAddr }

// Close implements net.Conn.
func (c *proxiedConn) Close() error { return c.inner.Close() }

// Read implements net.Conn.
func (c *proxiedConn) Read(p []byte) (int, error) {
	if len(c.bytesAfterHeader) == 0 {
		return c.TCPConn.Read(p)
	}
	n := copy(p, c.bytesAfterHeader)
	if c.bytesAfterHeader = c.bytesAfterHeader[n:]; len(c.bytesAfterHeader) == 0 {
		c.bytesAfterHeader = nil // Release the buffer.
	}
	return n, nil
}

// WriteTo implements io.WriterTo.
func (c *proxiedConn) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(c.bytesAfterHeader)
	c.bytesAfterHeader = c.bytesAfterHeader[n:]
	if err != nil {
		return int64(n), err
	}
	copiedBytes, err := c.TCPConn.WriteTo(w)
	return int64(n) + copiedBytes, err
}

// NetConn returns the underlying connection. Use it only for socket options.
func (c *proxiedConn) NetConn() net.Conn { return c.inner }

// IsProxied reports whether nc started with a PROXY header. Its RemoteAddr is then only what the proxy claims.
func IsProxied(nc net.Conn) bool {
	_, ok := findLayer[*proxiedConn](nc)
	return ok
}

// TCPSocket returns the TCP socket under nc, if there is one.
func TCPSocket(nc net.Conn) (*net.TCPConn, bool) { return findLayer[*net.TCPConn](nc) }

// findLayer returns the first connection of type T among nc and the connections that it wraps.
func findLayer[T any](nc net.Conn) (T, bool) {
	for {
		layer, isFound := nc.(T)
		wrapper, isWrapper := nc.(interface{ NetConn() net.Conn })
		if isFound || !isWrapper {
			return layer, isFound
		}
		nc = wrapper.NetConn()
	}
}
