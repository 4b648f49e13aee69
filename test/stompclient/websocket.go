package stompclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"
)

// DialWebSocket opens a WebSocket to a ws: URL without sending CONNECT. It offers all three STOMP subprotocols and
// expects the server to choose v12.stomp.
//
// Each Write sends one WebSocket message, as text if it is valid UTF-8 and as binary otherwise. Read checks that the
// server follows the same rule, and that each message holds a complete frame or a heart-beat.
func DialWebSocket(url string) (*Conn, error) { return DialWebSocketWithClient(nil, url, nil) }

// DialWebSocketWithClient is like [DialWebSocket], but performs the handshake with the given HTTP client and extra
// headers. Use it for wss: URLs. A nil client means the default client.
func DialWebSocketWithClient(client *http.Client, url string, header http.Header) (*Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	ws, _, err := websocket.Dial(ctx, url, &websocket.DialOptions{ //nolint:bodyclose // There is none to close after the handshake.
		HTTPClient: client, HTTPHeader: header,
		Subprotocols: []string{"v10.stomp", "v11.stomp", "v12.stomp"},
	})
	if err != nil {
		return nil, err
	}
	if got := ws.Subprotocol(); got != "v12.stomp" {
		_ = ws.CloseNow()
		return nil, fmt.Errorf("subprotocol %q was chosen, want the highest", got)
	}
	ws.SetReadLimit(-1)
	return NewConn(newWebSocketConn(ws)), nil
}

// webSocketConn adapts a WebSocket to net.Conn. A goroutine copies the incoming messages into a pipe.
type webSocketConn struct {
	net.Conn      // The reading end of the pipe.
	pipeWriter    net.Conn
	ws            *websocket.Conn
	receiveLoopWG sync.WaitGroup

	mu                sync.Mutex
	invalidMessageErr error // Guarded by mu. Set when the server sends an invalid message.
}

func newWebSocketConn(ws *websocket.Conn) *webSocketConn {
	s := &webSocketConn{ws: ws}
	s.Conn, s.pipeWriter = net.Pipe()
	s.receiveLoopWG.Go(s.receiveLoop)
	return s
}

func (s *webSocketConn) receiveLoop() {
	defer s.pipeWriter.Close()
	for {
		kind, message, err := s.ws.Read(context.Background())
		if err != nil {
			return
		}
		if err := checkMessage(kind, message); err != nil {
			s.mu.Lock()
			s.invalidMessageErr = err
			s.mu.Unlock()
			return
		}
		if _, err := s.pipeWriter.Write(message); err != nil {
			return
		}
	}
}

func checkMessage(kind websocket.MessageType, message []byte) error {
	if !bytes.Equal(message, []byte("\n")) && !bytes.HasSuffix(message, []byte("\x00\n")) {
		return invalidFrameErrorf("a message is neither a frame nor a heart-beat: %q", message)
	}
	if isText := kind == websocket.MessageText; isText != utf8.Valid(message) {
		return invalidFrameErrorf("message %q has the wrong type %v", message, kind)
	}
	return nil
}

// Read implements net.Conn.
func (s *webSocketConn) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if errors.Is(err, io.EOF) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.invalidMessageErr != nil {
			return n, s.invalidMessageErr
		}
	}
	return n, err
}

// Write implements net.Conn.
func (s *webSocketConn) Write(p []byte) (int, error) {
	kind := websocket.MessageBinary
	if utf8.Valid(p) {
		kind = websocket.MessageText
	}
	if err := s.send(kind, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (s *webSocketConn) send(kind websocket.MessageType, p []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return s.ws.Write(ctx, kind, p)
}

// SetReadDeadline implements net.Conn. It succeeds on a closed connection, so that the following Read reports why it
// closed.
func (s *webSocketConn) SetReadDeadline(t time.Time) error {
	if err := s.Conn.SetReadDeadline(t); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil
}

// SetWriteDeadline implements net.Conn. It has no effect, because Write has its own timeout.
func (s *webSocketConn) SetWriteDeadline(time.Time) error { return nil }

// Close implements net.Conn. It skips the WebSocket closing handshake.
func (s *webSocketConn) Close() error {
	err := s.ws.CloseNow()
	_ = s.Conn.Close()
	s.receiveLoopWG.Wait()
	return err
}

// WriteWebSocketMessage sends p as one binary or text WebSocket message, even if p is not valid UTF-8. On other
// transports it is the same as Write.
func (c *Conn) WriteWebSocketMessage(isBinary bool, p []byte) error {
	s, ok := c.nc.(*webSocketConn)
	if !ok {
		return c.Write(p)
	}
	kind := websocket.MessageText
	if isBinary {
		kind = websocket.MessageBinary
	}
	return s.send(kind, p)
}
