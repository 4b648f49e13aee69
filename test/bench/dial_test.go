package bench_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/stompws"
	"github.com/natstomp/natstomp/test/fixture/load"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// A dialFunc opens a connection to the server, without sending CONNECT.
type dialFunc func() (net.Conn, error)

func overTCP(addr string) dialFunc {
	return func() (net.Conn, error) { return net.DialTimeout("tcp", addr, waitTimeout) }
}

func overTLS(addr string) dialFunc {
	return func() (net.Conn, error) {
		return tls.DialWithDialer(&net.Dialer{Timeout: waitTimeout}, "tcp", addr, rig.Authority().ClientConfig())
	}
}

func overWebSocket(url string) dialFunc {
	return func() (net.Conn, error) {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		return load.DialWebSocket(ctx, url, rig.Authority().ClientConfig())
	}
}

// newSockJSURL returns the URL of a new SockJS session on the listener of webSocketURL.
func newSockJSURL(webSocketURL string) string {
	return strings.TrimSuffix(webSocketURL, "/stomp") + "/sockjs/0/" + rand.Text()
}

// overSockJS uses the SockJS transport websocket.
func overSockJS(webSocketURL string) dialFunc {
	return func() (net.Conn, error) {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		c, err := stompws.Dial(ctx, newSockJSURL(webSocketURL)+"/websocket", nil)
		if err != nil {
			return nil, err
		}
		send := func(payload []byte) error {
			if !c.QueueText(string(payload)) {
				return net.ErrClosed
			}
			return nil
		}
		return newSockJSConn(c, send, func() error { return errors.Join(c.Abort(), c.Close()) }), nil
	}
}

// overXHR uses the SockJS transport xhr-streaming.
func overXHR(webSocketURL string) dialFunc {
	return func() (net.Conn, error) {
		ctx, cancel := context.WithCancel(context.Background())
		s := &xhrSession{ctx: ctx, url: "http" + strings.TrimPrefix(newSockJSURL(webSocketURL), "ws")}
		c := newSockJSConn(s, s.send, func() error {
			cancel()
			s.transport.CloseIdleConnections()
			return nil
		})
		_, err := c.input.ReadSlice('o') // The open frame follows a line of heartbeats.
		return c, err
	}
}

// xhrSession makes the HTTP requests of a SockJS session.
type xhrSession struct {
	ctx       context.Context
	url       string
	transport http.Transport
	stream    io.ReadCloser // the current streaming response, or nil
}

func (s *xhrSession) post(path string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(s.ctx, http.MethodPost, s.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusBadRequest {
		return nil, errors.Join(fmt.Errorf("%s: %s", path, response.Status), response.Body.Close())
	}
	return response.Body, nil
}

func (s *xhrSession) send(payload []byte) error {
	body, err := s.post("/xhr_send", payload)
	if err != nil {
		return err
	}
	return body.Close()
}

// Read returns the streaming responses as one stream.
func (s *xhrSession) Read(p []byte) (n int, err error) {
	if s.stream == nil {
		if s.stream, err = s.post("/xhr_streaming", nil); err != nil {
			return 0, err
		}
	}
	if n, err = s.stream.Read(p); errors.Is(err, io.EOF) {
		err = s.stream.Close()
		s.stream = nil
	}
	return n, err
}

// sockJSConn carries STOMP frames in the JSON strings of SockJS. It must be cheaper than the server that it measures,
// so it knows only the escapes of LF and NUL.
type sockJSConn struct {
	net.Conn // nil; the benchmarks need no addresses
	input    *bufio.Reader
	send     func(payload []byte) error
	close    func() error

	payload []byte // reused by Write
	unread  bytes.Buffer
}

func newSockJSConn(input io.Reader, send func([]byte) error, close func() error) *sockJSConn {
	return &sockJSConn{input: bufio.NewReaderSize(input, max(readBufferSize, 2**largeSize)), send: send, close: close}
}

// Read waits for one string, and also decodes those that have begun to arrive.
func (c *sockJSConn) Read(p []byte) (int, error) {
	for c.unread.Len() == 0 || c.unread.Len() < len(p) && c.hasBufferedString() {
		if _, err := c.input.ReadSlice('"'); errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		text, err := c.input.ReadSlice('"')
		if err != nil {
			return 0, err
		}
		for i := bytes.IndexByte(text, '\\'); i >= 0; i = bytes.IndexByte(text, '\\') {
			c.unread.Write(text[:i])
			if text[i+1] == 'n' {
				c.unread.WriteByte('\n')
				text = text[i+len(`\n`):]
			} else {
				c.unread.WriteByte(0)
				text = text[i+len(`\u0000`):]
			}
		}
		c.unread.Write(text[:len(text)-1])
	}
	return c.unread.Read(p)
}

func (c *sockJSConn) hasBufferedString() bool {
	buffered, _ := c.input.Peek(c.input.Buffered()) // Cannot fail, because the bytes are buffered.
	return bytes.IndexByte(buffered, '"') >= 0
}

// Write sends whole frames as one payload, with a string for each.
func (c *sockJSConn) Write(p []byte) (int, error) {
	c.payload = append(c.payload[:0], '[')
	for frame := range bytes.SplitSeq(p[:bytes.LastIndexByte(p, 0)], []byte{0}) {
		c.payload = append(c.payload, '"')
		for line := range bytes.SplitSeq(frame, []byte{'\n'}) {
			c.payload = append(append(c.payload, line...), `\n`...)
		}
		c.payload = append(c.payload[:len(c.payload)-len(`\n`)], `\u0000",`...)
	}
	c.payload[len(c.payload)-1] = ']'
	return len(p), c.send(c.payload)
}

func (c *sockJSConn) Close() error                   { return c.close() }
func (*sockJSConn) SetDeadline(time.Time) error      { return nil }
func (*sockJSConn) SetReadDeadline(time.Time) error  { return nil }
func (*sockJSConn) SetWriteDeadline(time.Time) error { return nil }
