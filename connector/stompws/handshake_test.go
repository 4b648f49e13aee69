package stompws_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/natstomp/natstomp/connector/stompws"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// handshakeRequest has the key of the example in RFC 6455, 1.3.
const handshakeRequest = "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" +
	"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"

// sendRequest writes request to the server at url. It returns the response and a reader for the rest of the socket.
func sendRequest(t *testing.T, url, request string) (*http.Response, *bufio.Reader) {
	t.Helper()
	nc, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(poll.Timeout))
	if _, err := io.WriteString(nc, request); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(nc)
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatal(err)
	}
	return resp, in
}

func TestHandshake(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", "a=b")
		if conn, err := stompws.Upgrade(w, r, stompws.Options{}); err == nil {
			_ = conn.Abort()
			_ = conn.Close()
		}
	}))
	defer server.Close()
	for _, tt := range []struct {
		old, new   string // a change to the valid request
		wantStatus int
	}{
		{"", "", 101},
		{"Connection: Upgrade", "Connection: keep-alive, upgrade", 101},
		{"Connection: Upgrade", "Connection: keep-alive\r\nConnection: Upgrade", 101},
		{"websocket", "h2c, WebSocket", 101},
		{"Host: x", "Host: x\r\nSec-WebSocket-Protocol: not/a=token", 101},
		{"Host: x", "Host: x\r\nSec-WebSocket-Extensions: permessage-deflate", 101},
		{"Connection: Upgrade", "Connection: close", 426},
		{"Upgrade: websocket", "Connection: close", 426},
		{"Version: 13", "Version: 8", 426},
		{"Sec-WebSocket-Version", "X", 400},
		{"Sec-WebSocket-Key", "X", 400},
		{"ZQ==", "", 400},
		{"Host: x", "Host: x\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==", 400},
		{"GET", "POST", 405},
		{"HTTP/1.1", "HTTP/1.0", 505},
	} {
		resp, in := sendRequest(t, server.URL, strings.Replace(handshakeRequest, tt.old, tt.new, 1))
		h := resp.Header
		isAccepted := h.Get("Sec-WebSocket-Accept") == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
		if resp.StatusCode != tt.wantStatus || isAccepted != (tt.wantStatus == 101) || h.Get("Set-Cookie") != "a=b" ||
			h.Get("Sec-WebSocket-Extensions") != "" || h.Get("Sec-WebSocket-Protocol") != "" {
			t.Errorf("%q instead of %q: got %s with %v, want %d", tt.new, tt.old, resp.Status, h, tt.wantStatus)
		}
		if _, err := io.Copy(io.Discard, in); err != nil {
			t.Errorf("%q instead of %q: the server did not close the socket: %v", tt.new, tt.old, err)
		}
	}
}

func TestFramesSentWithHandshake(t *testing.T) {
	t.Parallel()
	url, conns := serveWebSocket(t, 0)
	sendRequest(t, url, handshakeRequest+clientFrame(fin|opText, "CONNECT")+clientFrame(fin|opText, "\n"))
	server := <-conns
	_ = server.SetReadDeadline(time.Now().Add(poll.Timeout))
	expectBytes(t, server, "CONNECT\n")
}

// hijackRecorder records weak pointers to the buffers of a hijacked connection.
type hijackRecorder struct {
	http.ResponseWriter
	reader weak.Pointer[bufio.Reader]
	writer weak.Pointer[bufio.Writer]
}

func (h *hijackRecorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	nc, buffers, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err == nil {
		h.reader, h.writer = weak.Make(buffers.Reader), weak.Make(buffers.Writer)
	}
	return nc, buffers, err
}

func TestUpgradeRetainsNothingOfHTTP(t *testing.T) {
	t.Parallel()
	type upgraded struct {
		conn    *stompws.Conn
		isFreed func() bool
	}
	result := make(chan upgraded, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		recorder := &hijackRecorder{ResponseWriter: w}
		conn, err := stompws.Upgrade(recorder, r, stompws.Options{})
		if err != nil {
			t.Error(err)
		}
		request, reader, writer := weak.Make(r), recorder.reader, recorder.writer
		result <- upgraded{conn, func() bool { return request.Value() == nil && reader.Value() == nil && writer.Value() == nil }}
	}))
	defer server.Close()
	sendRequest(t, server.URL, handshakeRequest+clientFrame(fin|opText, "unread"))
	u := <-result
	poll.True(t, "the request and its buffers are freed", func() bool {
		runtime.GC()
		return u.isFreed()
	})
	_ = u.conn.Abort()
	_ = u.conn.Close()
}
