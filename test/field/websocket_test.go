package field_test

import (
	"bufio"
	"bytes"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// wsClient is a WebSocket client that controls the type and the boundaries of its messages.
type wsClient struct {
	*websocket.Conn
	t *testing.T
}

func dialWebSocket(t *testing.T, srv *testserver.Server, subprotocols ...string) wsClient {
	t.Helper()
	ws, _, err := websocket.Dial(t.Context(), srv.WebSocketURL, &websocket.DialOptions{Subprotocols: subprotocols})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ws.CloseNow() }) // The connection may already be closed.
	ws.SetReadLimit(-1)
	return wsClient{ws, t}
}

func (s wsClient) sendText(messages ...string) {
	s.t.Helper()
	for _, m := range messages {
		if err := s.Write(s.t.Context(), websocket.MessageText, []byte(m)); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s wsClient) sendBinary(messages ...string) {
	s.t.Helper()
	for _, m := range messages {
		if err := s.Write(s.t.Context(), websocket.MessageBinary, []byte(m)); err != nil {
			s.t.Fatal(err)
		}
	}
}

// expectFrame reads one WebSocket message and checks that its type is wantType. The message must be a complete STOMP
// frame that starts with prefix.
func (s wsClient) expectFrame(wantType websocket.MessageType, prefix string) string {
	s.t.Helper()
	got, message, err := s.Read(s.t.Context())
	if err != nil || got != wantType || !strings.HasPrefix(string(message), prefix) || !bytes.HasSuffix(message, []byte("\x00\n")) {
		s.t.Fatalf("got %s %.200q, %v, want one whole frame that begins with %q", got, message, err, prefix)
	}
	return string(message)
}

// TestReportSubprotocols checks that the server selects the highest STOMP subprotocol that the client offers. The order
// of the offers and unknown names must not matter. The handshake must also succeed if no STOMP subprotocol is offered.
// The webstomp client offers the oldest WebSocket subprotocol first, so the server must pick the highest. Chromium
// closes the WebSocket unless the server selects exactly one of the offered subprotocols. Regression test for
// rabbitmq/rabbitmq-web-stomp#53, hornetq/hornetq#661 and stomp-js/stompjs#633.
func TestReportSubprotocols(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	for _, tt := range []struct {
		offeredProtocols []string // one element per Sec-WebSocket-Protocol header line
		want             []string
	}{
		{[]string{"v10.stomp, v11.stomp, v12.stomp"}, []string{"v12.stomp"}},
		{[]string{"v12.stomp, v10.stomp"}, []string{"v12.stomp"}},
		{[]string{"v10.stomp, v11.stomp"}, []string{"v11.stomp"}},
		{[]string{"v10.stomp", "v11.stomp"}, []string{"v11.stomp"}},
		{[]string{"v10.stomp"}, []string{"v10.stomp"}},
		{[]string{"mqtt, v9.stomp, v11.stomp, v13.stomp"}, []string{"v11.stomp"}},
		{[]string{"wss, ws, https, http"}, nil},
		{nil, nil},
		{[]string{"stomp"}, []string{"stomp"}}, // ActiveMQ's subprotocol
		{[]string{"stomp, v10.stomp"}, []string{"v10.stomp"}},
	} {
		conn, resp := doWebSocketHandshake(t, srv, tt.offeredProtocols)
		if got := resp.Header.Values("Sec-WebSocket-Protocol"); !slices.Equal(got, tt.want) {
			t.Errorf("offered %q: got %q, want %q", tt.offeredProtocols, got, tt.want)
		}
		if got := resp.Header.Values("Sec-WebSocket-Extensions"); len(got) > 0 {
			t.Errorf("offered %q: got the extensions %q, want none", tt.offeredProtocols, got)
		}
		_ = conn.Close()
	}
	// The server must take the STOMP version from the accept-version header, even if the WebSocket subprotocol names
	// another version.
	for offered, version := range map[string]string{"v10.stomp": "1.2", "v12.stomp": "1.0", "": "1.1"} {
		ws := dialWebSocket(t, srv, strings.Fields(offered)...)
		ws.sendText("CONNECT\naccept-version:" + version + "\n\n\x00")
		if got := ws.expectFrame(websocket.MessageText, "CONNECTED\n"); !strings.Contains(got, "\nversion:"+version+"\n") {
			t.Errorf("offered %q: got %q, want version %s", offered, got, version)
		}
	}
}

// doWebSocketHandshake performs a WebSocket handshake with one Sec-WebSocket-Protocol line for each element of
// offeredProtocols.
func doWebSocketHandshake(t *testing.T, srv *testserver.Server, offeredProtocols []string) (net.Conn, *http.Response) {
	t.Helper()
	endpoint, err := url.Parse(srv.WebSocketURL)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", endpoint.Host)
	if err != nil {
		t.Fatal(err)
	}
	request := "GET " + endpoint.Path + " HTTP/1.1\r\nHost: " + endpoint.Host + "\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" +
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Extensions: permessage-deflate\r\n"
	for _, line := range offeredProtocols {
		request += "Sec-WebSocket-Protocol: " + line + "\r\n"
	}
	if _, err := conn.Write([]byte(request + "\r\n")); err != nil {
		t.Fatal(err)
	}
	if err := conn.SetReadDeadline(time.Now().Add(poll.Timeout)); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close() // The response has no body.
	if resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("offered %q: got %s, want an open WebSocket", offeredProtocols, resp.Status)
	}
	return conn, resp
}

// TestReportWebSocketMessages checks that a client may mix text and binary messages, split a frame over several
// messages, and put several frames into one message. The server sends each frame as one message, which is text if the
// frame is valid UTF-8 and binary otherwise.
// The stompjs client mixes text and binary WebSocket messages on one connection. Regression test for
// stomp-js/stompjs#55 and jmesnil/stomp-websocket#55.
func TestReportWebSocketMessages(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	ws := dialWebSocket(t, srv, "v12.stomp")
	// Some clients cannot send a NUL in a text message, so the server must accept frames in binary messages.
	ws.sendBinary("CONNECT\naccept-version:1.2\n\n\x00")
	ws.expectFrame(websocket.MessageText, "CONNECTED\n")
	ws.sendText("SUBSCRIBE\nid:1\ndestination:/topic/ws\n\n\x00")
	ws.sendBinary("SEND\ndestination:/topic/ws\ncontent-length:3\n\n\xff\x00\xfe\x00")
	if got := ws.expectFrame(websocket.MessageBinary, "MESSAGE\n"); !strings.HasSuffix(got, "\n\n\xff\x00\xfe\x00\n") {
		t.Errorf("got %q", got)
	}
	ws.sendText("SEND\ndestination:/topic/ws\n\nü\x00")
	if got := ws.expectFrame(websocket.MessageText, "MESSAGE\n"); !strings.HasSuffix(got, "\n\nü\x00\n") {
		t.Errorf("got %q", got)
	}
	// Split one large frame over text, binary and empty WebSocket messages. A split may fall inside a multi-byte
	// character.
	largeBody := strings.Repeat("1 MiB of \u4e16\u754c\n", 1<<20/16)
	frame := "SEND\ndestination:/topic/ws\n\n" + largeBody + "\x00\n"
	ws.sendText(frame[:10])
	ws.sendBinary(frame[10:100_001], "")
	ws.sendBinary(frame[100_001:700_002], frame[700_002:])
	if got := ws.expectFrame(websocket.MessageText, "MESSAGE\n"); !strings.HasSuffix(got, "\n\n"+largeBody+"\x00\n") {
		t.Errorf("got %d bytes, want the body of %d in one message", len(got), len(largeBody))
	}
	ws.sendText(strings.Repeat("SEND\ndestination:/topic/ws\n\nx\x00", 50) + "\nSEND\ndestination:/topic/ws\n\nl")
	ws.sendText("ast\x00")
	for range 50 {
		ws.expectFrame(websocket.MessageText, "MESSAGE\n")
	}
	if got := ws.expectFrame(websocket.MessageText, "MESSAGE\n"); !strings.HasSuffix(got, "\n\nlast\x00\n") {
		t.Errorf("got %q", got)
	}
}

// TestReportCloseReason checks that an invalid ACK over WebSocket causes an ERROR that names the id, followed by a
// close frame with an error status and a reason.
// Regression test for kuraydev/StompClientLib#21.
func TestReportCloseReason(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	ws := dialWebSocket(t, srv, "v12.stomp")
	ws.sendText("CONNECT\naccept-version:1.2\n\n\x00", "ACK\nid:no-such\n\n\x00")
	ws.expectFrame(websocket.MessageText, "CONNECTED\n")
	if got := ws.expectFrame(websocket.MessageText, "ERROR\n"); !strings.Contains(got, "no-such") {
		t.Errorf("got %q, want the id named", got)
	}
	_, _, err := ws.Read(t.Context())
	if got := websocket.CloseStatus(err); got != websocket.StatusPolicyViolation || !strings.Contains(err.Error(), "ERROR") {
		t.Errorf("got %v, want a policy violation with a reason", err)
	}
}
