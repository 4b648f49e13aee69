package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"unicode/utf8"

	"github.com/coder/websocket"
)

// dialWebSocket connects to a STOMP server whose URL begins with ws or wss, and returns the connection as a net.Conn as
// Upgrade does; frames must be written with one LF behind their NUL. Server certificates are checked as config says, nil
// for the system's authorities. ctx bounds the handshake only. The caller closes the connection.
func dialWebSocket(ctx context.Context, url string, config *tls.Config) (net.Conn, error) {
	if config == nil {
		config = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	var raw net.Conn // The last one, should the server redirect.
	dialer := &net.Dialer{}
	keep := func(conn net.Conn, err error) (net.Conn, error) {
		raw = conn
		return conn, err
	}
	transport := &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return keep(dialer.DialContext(ctx, network, address))
		},
		DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return keep((&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, network, address))
		},
	}
	ws, response, err := websocket.Dial(ctx, url, &websocket.DialOptions{ //nolint:bodyclose // it is the connection, or closed
		HTTPClient:      &http.Client{Transport: transport},
		Subprotocols:    []string{"v12.stomp", "v11.stomp", "v10.stomp"},
		CompressionMode: websocket.CompressionDisabled,
	})
	if err != nil {
		transport.CloseIdleConnections()
		if response != nil && response.StatusCode != http.StatusSwitchingProtocols {
			return nil, errors.New("the server refuses the WebSocket: " + response.Status)
		}
		return nil, err
	}
	ws.SetReadLimit(-1) // What a frame may have is for the caller to bound.
	return &webSocketConn{Conn: raw, ws: ws}, nil
}

// webSocketConn is a net.Conn on top of a WebSocket. Addresses and deadlines are those of the underlying connection.
type webSocketConn struct {
	net.Conn
	ws      *websocket.Conn
	message io.Reader // the message being read; nil between messages
}

// Read returns the bytes of all text and binary messages as one stream.
func (c *webSocketConn) Read(p []byte) (int, error) {
	for {
		if c.message == nil {
			_, message, err := c.ws.Reader(context.Background())
			if websocket.CloseStatus(err) != -1 || errors.Is(err, io.EOF) {
				return 0, io.EOF
			}
			if err != nil {
				return 0, err
			}
			c.message = message
		}
		n, err := c.message.Read(p)
		if err == io.EOF { //nolint:errorlint // A wrapped EOF means that the connection ended inside a message.
			c.message, err = nil, nil
		}
		if n > 0 || err != nil {
			return n, err
		}
	}
}

// Write sends p as one message: text if p is valid UTF-8, otherwise binary.
func (c *webSocketConn) Write(p []byte) (int, error) {
	kind := websocket.MessageBinary
	if utf8.Valid(p) {
		kind = websocket.MessageText
	}
	if err := c.ws.Write(context.Background(), kind, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close closes the WebSocket and the underlying connection.
func (c *webSocketConn) Close() error { return c.ws.CloseNow() }
