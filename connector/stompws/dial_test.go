package stompws_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/stompws"
)

func header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// dialServer returns a connection from Dial and the server's end of it.
func dialServer(t *testing.T) (net.Conn, *websocket.Conn) {
	t.Helper()
	acceptedConns := make(chan *websocket.Conn, 1)
	httpServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"v12.stomp"}})
		if err != nil {
			t.Error(err)
			return
		}
		acceptedConns <- ws
	}))
	t.Cleanup(httpServer.Close)
	conn, err := stompws.Dial(t.Context(), "ws"+strings.TrimPrefix(httpServer.URL, "http"), nil)
	if err != nil {
		t.Fatal(err)
	}
	serverConn := <-acceptedConns
	t.Cleanup(func() {
		_ = serverConn.CloseNow()
		_ = conn.Close()
	})
	if got := serverConn.Subprotocol(); got != "v12.stomp" {
		t.Errorf("subprotocol: got %q, want v12.stomp", got)
	}
	return conn, serverConn
}

// TestClientSendsOneFramePerMessage checks that each STOMP frame is sent as one WebSocket message, however the bytes
// are split into Write calls. This matters for the bench command, whose buffered writer both joins and splits frames.
func TestClientSendsOneFramePerMessage(t *testing.T) {
	t.Parallel()
	encode := func(command frame.Command, body string, headers ...frame.Header) string {
		return string(frame.Append(nil, frame.V12, &frame.Frame{Command: command, Headers: headers, Body: []byte(body)}))
	}
	messages := []struct {
		messageType websocket.MessageType
		data        string
	}{
		{websocket.MessageText, encode(frame.Connect, "", header("host", "h"))},
		{websocket.MessageText, "\n"},
		{websocket.MessageBinary, encode(frame.Send, "\xff\x00\n\n\x00\n", header("destination", "/topic/x"))},
		{websocket.MessageText, encode(frame.Send, "\ncontent-length:99\n\n\u00e4", header("x-content-length", "7"))},
		{websocket.MessageText, encode(frame.Send, "", header("x", "\ncontent-length:5"))},
		{websocket.MessageText, encode(frame.Disconnect, "")},
	}
	var stream []byte
	for _, m := range messages {
		stream = append(stream, m.data...)
	}
	conn, server := dialServer(t)
	for _, writeSize := range []int{1, 7, 50, len(stream)} {
		for chunk := range slices.Chunk(stream, writeSize) {
			if n, err := conn.Write(chunk); n != len(chunk) || err != nil {
				t.Fatalf("Write of %d bytes: got %d, %v", len(chunk), n, err)
			}
		}
		for _, want := range messages {
			messageType, data, err := server.Read(t.Context())
			if err != nil || messageType != want.messageType || string(data) != want.data {
				t.Fatalf("writes of %d bytes: got %v %q, %v, want %v %q",
					writeSize, messageType, data, err, want.messageType, want.data)
			}
		}
	}
}

// TestClientReadsMessagesAsStream checks that Read joins text, binary, empty and large messages into one byte stream.
// Read must return io.EOF at the end, no matter how the server closes the connection. The last text message is not
// valid UTF-8, like those in which RabbitMQ sends binary bodies.
func TestClientReadsMessagesAsStream(t *testing.T) {
	t.Parallel()
	for name, closeServer := range map[string]func(*websocket.Conn) error{
		"normal closure": func(ws *websocket.Conn) error { return ws.Close(websocket.StatusNormalClosure, "") },
		"error status":   func(ws *websocket.Conn) error { return ws.Close(websocket.StatusPolicyViolation, "no") },
		"no handshake":   (*websocket.Conn).CloseNow,
	} {
		conn, server := dialServer(t)
		parts := []string{"MESS", "AGE\n\n\xff", "", strings.Repeat("x", 100<<10), "\xff"}
		// The server's write errors are ignored. If a write fails, the client reads too little and the test fails.
		go func() {
			for i, part := range parts {
				messageType := []websocket.MessageType{websocket.MessageText, websocket.MessageBinary}[i%2]
				_ = server.Write(t.Context(), messageType, []byte(part))
			}
			_ = closeServer(server)
		}()
		got, err := io.ReadAll(conn)
		if want := strings.Join(parts, ""); err != nil || string(got) != want {
			t.Errorf("%s: got %d bytes, %v, want %d bytes and EOF", name, len(got), err, len(want))
		}
	}
}

// TestClientSurvivesReadDeadline checks that an expired read deadline fails the read but not the connection.
func TestClientSurvivesReadDeadline(t *testing.T) {
	t.Parallel()
	conn, server := dialServer(t)
	buf := make([]byte, 1)
	if err := conn.SetReadDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %v, want %v", err, os.ErrDeadlineExceeded)
	}
	if err := errors.Join(conn.SetDeadline(time.Time{}), server.Write(t.Context(), websocket.MessageText, []byte("\n"))); err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Read(buf); n != 1 || err != nil {
		t.Errorf("after the deadline was cleared: got %d, %v, want one byte", n, err)
	}
}

// TestClientClosesNormally checks that another WebSocket implementation understands the close frame.
func TestClientClosesNormally(t *testing.T) {
	t.Parallel()
	conn, server := dialServer(t)
	go func() { _ = conn.Close() }()
	if _, _, err := server.Read(t.Context()); websocket.CloseStatus(err) != websocket.StatusNormalClosure {
		t.Errorf("got %v, want a normal closure", err)
	}
}

// TestClientCloseHandshake checks that Close sends a close frame with status 1000, even if unread data is pending.
func TestClientCloseHandshake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		socket, server := net.Pipe()
		conn := stompws.NewClientConn(socket)
		go func() { _, _ = io.WriteString(server, "\x81\x06unread") }()
		closeResult := make(chan error, 1)
		go func() { closeResult <- conn.Close() }()
		expectBytes(t, server, "\x88\x82") // A masked close frame with two bytes of payload.
		var b [6]byte                      // The mask and the payload.
		if _, err := io.ReadFull(server, b[:]); err != nil || int(b[0]^b[4])<<8|int(b[1]^b[5]) != 1000 {
			t.Errorf("server: got %x, %v, want a normal closure", b, err)
		}
		synctest.Wait()
		if _, err := io.WriteString(server, "\x88\x02\x03\xe8"); err != nil {
			t.Errorf("Close did not wait for the server's close frame: %v", err)
		}
		if err := <-closeResult; err != nil {
			t.Error(err)
		}
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Read after Close: got %v, want %v", err, net.ErrClosed)
		}
	})
}

// TestClientCloseWithUnresponsiveServer checks that Close gives up if the server ignores the close frame.
func TestClientCloseWithUnresponsiveServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		socket, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, server) }()
		expectCloseTimeout(t, stompws.NewClientConn(socket))
	})
}

func TestDialErrors(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	url := "ws" + strings.TrimPrefix(server.URL, "http")
	if _, err := stompws.Dial(t.Context(), url, nil); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("got %v, want an error with status 404", err)
	}
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := stompws.Dial(canceledCtx, url, nil); err == nil {
		t.Error("canceled context: got no error")
	}
}
