// Package wsload is the WebSocket client of the benchmarks. Unlike the one in package stompclient, it needs no
// goroutine and reads many messages at once, so that it keeps up with the server.
package wsload

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/natstomp/natstomp/connector/stompws"
)

// Dial connects to a ws or wss URL without sending CONNECT. config is needed only for wss. The connection sends each
// STOMP frame as a message of its own, as a browser does. Each frame must contain exactly one NUL, at its end.
func Dial(ctx context.Context, url string, config *tls.Config) (net.Conn, error) {
	c, err := stompws.Dial(ctx, url, config)
	if err != nil {
		return nil, err
	}
	return conn{c}, nil
}

type conn struct{ *stompws.Conn }

// Write implements net.Conn. It adds the line feed that package stompws expects after each frame.
func (c conn) Write(p []byte) (int, error) {
	if _, err := c.Conn.Write(bytes.ReplaceAll(p, []byte("\x00"), []byte("\x00\n"))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close implements net.Conn. It skips the closing handshake, which takes too long with thousands of connections.
func (c conn) Close() error { return errors.Join(c.Abort(), c.Conn.Close()) }
