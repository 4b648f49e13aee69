package listen_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// The paths of a SockJS server's WebSocket endpoints.
const plainPath, sockJSPath = "/websocket", "/0/a/websocket"

// writeCounter is a listener that counts the writes to its connections.
type writeCounter struct {
	net.Listener
	count atomic.Int32
}

func (l *writeCounter) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return countedConn{nc, &l.count}, err
}

type countedConn struct {
	net.Conn
	count *atomic.Int32
}

func (c countedConn) Write(p []byte) (int, error) {
	c.count.Add(1)
	return c.Conn.Write(p)
}

// webSocketPair is a WebSocket connection to a SockJS server.
type webSocketPair struct {
	t      *testing.T
	server net.Conn
	client *websocket.Conn
	writes *writeCounter // counts the writes to the server's TCP socket
}

// newWebSocketPair connects to path. On the SockJS transport, it also reads the open frame.
func newWebSocketPair(t *testing.T, path string, useTLS bool, maxFrameSize int) webSocketPair {
	t.Helper()
	sessions := make(chan net.Conn, 1)
	sockJS := listen.NewSockJS(listen.SockJSConfig{
		MaxWebSocketFrameBytes: maxFrameSize, StallTimeout: poll.Timeout, IsAccepting: func() bool { return true },
		OnNewSession: func(nc net.Conn, _ *http.Request) { sessions <- nc },
	})
	httpServer := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := sockJS.Serve(w, r, r.URL.Path); err != nil {
			t.Error(err)
		}
	}))
	writes := &writeCounter{Listener: httpServer.Listener}
	httpServer.Listener = writes
	if useTLS {
		httpServer.StartTLS()
	} else {
		httpServer.Start()
	}
	t.Cleanup(httpServer.Close)
	client, _, err := websocket.Dial(t.Context(), httpServer.URL+path, &websocket.DialOptions{HTTPClient: httpServer.Client()})
	if err != nil {
		t.Fatal(err)
	}
	client.SetReadLimit(-1)
	p := webSocketPair{t, <-sessions, client, writes}
	t.Cleanup(func() {
		_ = client.CloseNow()
		_ = p.server.Close()
	})
	if path == sockJSPath {
		p.expectMessage("o")
	}
	return p
}

func (p webSocketPair) expectMessage(want string) {
	p.t.Helper()
	if kind, got, err := p.client.Read(p.t.Context()); err != nil || kind != websocket.MessageText || string(got) != want {
		p.t.Fatalf("got %v %.100q, %v, want the text %.100q", kind, got, err, want)
	}
}

func (p webSocketPair) send(messages ...string) {
	p.t.Helper()
	for _, m := range messages {
		if err := p.client.Write(p.t.Context(), websocket.MessageText, []byte(m)); err != nil {
			p.t.Fatal(err)
		}
	}
}

// TestBurstTakesOneWrite writes a burst as a session does. One of its frames spans two buffers.
func TestBurstTakesOneWrite(t *testing.T) {
	t.Parallel()
	for path, want := range map[string][]string{
		plainPath:  {"A\n\n1\x00\n", "B\nx:y\n\n2\x00\n", "\n", "C\n\n3\x00\n"},
		sockJSPath: {`a["A\n\n1\u0000\n"]`, `a["B\nx:y\n\n2\u0000\n"]`, `a["\n"]`, `a["C\n\n3\u0000\n"]`},
	} {
		for _, useTLS := range []bool{false, true} {
			p := newWebSocketPair(t, path, useTLS, 0)
			p.writes.count.Store(0)
			guard := socket.NewStallGuard(p.server)
			if err := guard.Write(p.server, net.Buffers{[]byte("A\n\n1\x00\nB\n"), []byte("x:y\n\n2\x00\n"), []byte("\nC\n\n3\x00\n")}); err != nil {
				t.Fatal(err)
			}
			if got := p.writes.count.Load(); got != 1 {
				t.Errorf("%s, TLS %t: got %d writes, want 1", path, useTLS, got)
			}
			for _, message := range want {
				p.expectMessage(message)
			}
		}
	}
}

func TestSockJSWebSocketSendsLargeFrameAsOneMessage(t *testing.T) {
	t.Parallel()
	const size = 100_000
	for _, maxFrameSize := range []int{0, 1_000} {
		p := newWebSocketPair(t, sockJSPath, false, maxFrameSize)
		go func() { _, _ = fmt.Fprintf(p.server, "A\n\n%s\x00\n", strings.Repeat("\x01", size)) }() // After an error, the read fails.
		p.expectMessage(`a["A\n\n` + strings.Repeat(`\u0001`, size) + `\u0000\n"]`)
	}
}

// TestSockJSWebSocketInput checks that Read returns the decoded messages up to the first that is not valid JSON.
func TestSockJSWebSocketInput(t *testing.T) {
	t.Parallel()
	for _, wrap := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader} {
		p := newWebSocketPair(t, sockJSPath, false, 0)
		p.send(`["a\u0000","\u4e16"]`, "", `[]`, `"\ud83d"`, "[\"\\ude00\u00e4\"]", `[`, `["ignored"]`)
		if got, err := io.ReadAll(wrap(p.server)); err != nil || string(got) != "a\x00\u4e16\U0001f600\u00e4" {
			t.Errorf("got %q, %v", got, err)
		}
		if _, _, err := p.client.Read(t.Context()); websocket.CloseStatus(err) != websocket.StatusInvalidFramePayloadData {
			t.Errorf("got %v, want close code 1007", err)
		}
	}
}

func TestSockJSWebSocketSendsBothCloseFrames(t *testing.T) {
	t.Parallel()
	p := newWebSocketPair(t, sockJSPath, false, 0)
	p.server.(interface{ SendCloseFrame(code int, text string) }).SendCloseFrame(1008, "why")
	p.expectMessage(`c[1008,"why"]`)
	if _, _, err := p.client.Read(t.Context()); websocket.CloseStatus(err) != websocket.StatusPolicyViolation {
		t.Errorf("got %v, want close code 1008", err)
	}
}
