package security_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	// fileLimit is the open-file limit of the servers in this file. It gives them room for maxPending connections that
	// have not logged in, and one address may have half of those.
	fileLimit  = 256
	maxPending = fileLimit / 4
)

// rawSocket is a TCP connection on which a test writes HTTP requests by hand, so that it knows which socket they use.
type rawSocket struct {
	net.Conn
	t      *testing.T
	reader *bufio.Reader
}

// dialRaw connects to address from localAddr, which may be nil. The socket is closed when the test ends.
func dialRaw(t *testing.T, localAddr net.Addr, address string) *rawSocket {
	t.Helper()
	nc, err := (&net.Dialer{LocalAddr: localAddr, Timeout: poll.Timeout}).Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return &rawSocket{nc, t, bufio.NewReader(nc)}
}

// request sends an HTTP request and returns the body of the response, which may still be streaming.
func (s *rawSocket) request(methodAndPath, body string) (io.Reader, error) {
	_ = s.SetDeadline(time.Now().Add(poll.Timeout))
	if _, err := fmt.Fprintf(s, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", methodAndPath, len(body), body); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(s.reader, nil) // The test closes the socket.
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		return nil, errors.New(resp.Status)
	}
	return resp.Body, nil
}

// expectResponse sends a request and reads the response up to and including text. It returns the rest of the body.
func (s *rawSocket) expectResponse(methodAndPath, body, text string) io.Reader {
	s.t.Helper()
	responseBody, err := s.request(methodAndPath, body)
	if err != nil {
		s.t.Fatalf("%s: %v", methodAndPath, err)
	}
	s.expectText(responseBody, text)
	return responseBody
}

// expectText reads a response body of this socket up to and including text.
func (s *rawSocket) expectText(body io.Reader, text string) {
	s.t.Helper()
	_ = s.SetDeadline(time.Now().Add(poll.Timeout))
	var got []byte
	for b := make([]byte, 1); !strings.HasSuffix(string(got), text); got = append(got, b[0]) {
		if _, err := io.ReadFull(body, b); err != nil {
			s.t.Fatalf("got %.200q, %v, want %q", got, err, text)
		}
	}
}

// expectClosed checks that the server closes the socket.
func (s *rawSocket) expectClosed() {
	s.t.Helper()
	_ = s.SetDeadline(time.Now().Add(poll.Timeout))
	if _, err := io.Copy(io.Discard, s.reader); errors.Is(err, os.ErrDeadlineExceeded) {
		s.t.Fatal("the server did not close the socket")
	}
}

// closeAndWait closes the sockets, and waits until the server has closed its side of each.
func closeAndWait(sockets []*rawSocket) {
	for _, s := range sockets {
		_ = s.Conn.(*net.TCPConn).CloseWrite() // This fails if the server has already reset the connection.
	}
	for _, s := range sockets {
		s.expectClosed()
		_ = s.Close()
	}
}

// listenerAddr returns the address of a listener from the server's startup banner.
func listenerAddr(t *testing.T, srv *testserver.Server, name string) string {
	t.Helper()
	m := regexp.MustCompile(`(?m)^\s*` + name + `\b.*?(127\.0\.0\.1:\d+)`).FindStringSubmatch(srv.Log())
	if m == nil {
		t.Fatalf("there is no listener %s", name)
	}
	return m[1]
}

// TestSockJSSessionsTakeNoConnectionSlots opens many SockJS sessions over one socket without logging in. Other clients
// must still get all of limits.connections, and the number of sessions must stay limited.
func TestSockJSSessionsTakeNoConnectionSlots(t *testing.T) {
	t.Parallel()
	srv := testserver.StartWithFileLimit(t, fileLimit, "--limits-connections", "3", "--limits-connect-timeout", "5m", "--limits-write-stall", "5m")
	attackerAddr := newLoopbackAddr()
	for session := 0; session < 4*maxPending; {
		// The server closes the attacker's socket too, once that socket is the oldest connection of its address.
		for s := dialRaw(t, attackerAddr, listenerAddr(t, srv, "ws")); session < 4*maxPending; {
			session++
			body, err := s.request(fmt.Sprintf("POST /sockjs/0/s%d/xhr", session), "")
			if err != nil {
				break
			}
			_, _ = io.Copy(io.Discard, body)
		}
	}
	for range 3 {
		rig.Connect(t, srv.TCPAddr)
	}
	if _, err := rig.Open(srv.TCPAddr); err == nil || !strings.Contains(err.Error(), "connection limit reached") {
		t.Errorf("the fourth client: got %v", err)
	}
	poll.Until(t, func() error {
		var sessionCount int
		_, _ = fmt.Sscan(rig.Metric(t, srv.AdminAddr, `natstomp_connections{transport="sockjs",version="none"}`), &sessionCount)
		if sessionCount == 0 || sessionCount > maxPending/2 {
			return fmt.Errorf("got %d sessions, want 1 to %d", sessionCount, maxPending/2)
		}
		return nil
	})
	srv.Kill() // A shutdown would wait a second for the sessions to fetch their close frames.
}

// TestIdleSocketsCannotExhaustFileDescriptors opens more idle sockets on each kind of listener than the server may open
// files. It tries this from the address of the well-behaved clients, and also from a different address for each socket.
// Clients that have logged in must keep their sockets, and new clients must be able to log in.
func TestIdleSocketsCannotExhaustFileDescriptors(t *testing.T) {
	t.Parallel()
	cert, key := rig.Authority().ServerCertFiles(t)
	srv := testserver.StartWithFileLimit(t, fileLimit, "--limits-connect-timeout", "5m",
		"--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert, "--listeners-tls-key-file", key,
		"--listeners-wss-address", "127.0.0.1:0", "--listeners-wss-cert-file", cert, "--listeners-wss-key-file", key,
		"--listeners-wss-proxy-protocol", "127.0.0.0/8")
	conn, err := stompclient.DialWebSocket(srv.WebSocketURL)
	if err != nil {
		t.Fatal(err)
	}
	webSocketClient := rig.NewClient(t, conn)
	webSocketClient.Login()
	webSocketClient.Subscribe("1", "/topic/alive")
	receiver, sender := dialRaw(t, nil, listenerAddr(t, srv, "ws")), dialRaw(t, nil, listenerAddr(t, srv, "ws"))
	stream := receiver.expectResponse("POST /sockjs/0/a/xhr_streaming", "", "o\n")
	sender.expectResponse("POST /sockjs/0/a/xhr_send", `["CONNECT\n\n\u0000SUBSCRIBE\ndestination:/topic/alive\nreceipt:r\n\n\u0000"]`, "")
	receiver.expectText(stream, "RECEIPT")
	operator := dialRaw(t, nil, srv.AdminAddr)
	tail := operator.expectResponse("GET /api/v1/tail?destination=/topic/alive", "", "")

	floods := []struct {
		name     string
		nextAddr func() net.Addr
		maxOpen  int // how many of the sockets the server leaves open
	}{
		{"one-address", func() net.Addr { return nil }, maxPending / 2},
		{"many-addresses", newLoopbackAddr, maxPending},
	}
	for _, listener := range []string{"ws", "admin", "tcp", "tls", "wss"} {
		for _, flood := range floods {
			address, sockets := listenerAddr(t, srv, listener), make([]*rawSocket, fileLimit+maxPending)
			for i := range sockets {
				sockets[i] = dialRaw(t, flood.nextAddr(), address)
			}
			// The server closes the last of these sockets when it has accepted the whole flood. The new client must
			// wait for that, because sockets from the listen backlog would count as newer and could displace it.
			for _, s := range sockets[:len(sockets)-flood.maxOpen] {
				s.expectClosed()
			}
			if n := srv.OpenFileCount(t); n > fileLimit/2 {
				t.Fatalf("%s, %s: the server has %d open files", listener, flood.name, n)
			}
			newClient := rig.Connect(t, srv.TCPAddr)
			text := listener + "-" + flood.name
			sender.expectResponse("POST /sockjs/0/a/xhr_send", `["SEND\ndestination:/topic/alive\n\n`+text+`\u0000"]`, "")
			webSocketClient.ExpectMessage(text)
			receiver.expectText(stream, text)
			operator.expectText(tail, text)
			_ = newClient.Close()
			closeAndWait(sockets)
		}
	}
	if got := rig.Metric(t, srv.AdminAddr, `natstomp_connections_rejected_total{reason="connection_flood"}`); got == "0" {
		t.Error("the closed connections were not counted")
	}
	if n := strings.Count(srv.Log(), `"remote":"127.0.0.1","limit":64`); n == 0 || n > 30 {
		t.Errorf("got %d log records about the address, want 1 to 30", n)
	}
}

// TestPendingLimitUsesAddressFromProxyHeader checks that one client behind a proxy cannot displace another.
func TestPendingLimitUsesAddressFromProxyHeader(t *testing.T) {
	t.Parallel()
	srv := testserver.StartWithFileLimit(t, fileLimit, "--limits-connect-timeout", "5m", "--listeners-ws-proxy-protocol", "127.0.0.0/8")
	dialAs := func(clientIP string) *rawSocket {
		s := dialRaw(t, nil, listenerAddr(t, srv, "ws"))
		_, _ = fmt.Fprintf(s, "PROXY TCP6 %s 2001:db8::1 4711 15674\r\n", clientIP) // If this fails, so does the request.
		s.expectResponse("GET /sockjs", "", "SockJS!\n")
		return s
	}
	bystander, firstOfAttacker := dialAs("2001:db8:0:1::1"), dialAs("2001:db8:0:2::")
	for i := range maxPending / 2 {
		dialAs(fmt.Sprint("2001:db8:0:2::", i+1))
	}
	firstOfAttacker.expectClosed()
	bystander.expectResponse("GET /sockjs", "", "SockJS!\n")
}

// TestLargeRequestsCountAsSeveralPendingConnections sends HTTP headers that need much memory, on far fewer connections
// than one address may have.
func TestLargeRequestsCountAsSeveralPendingConnections(t *testing.T) {
	t.Parallel()
	srv := testserver.StartWithFileLimit(t, fileLimit, "--limits-connect-timeout", "5m", "--limits-write-stall", "5m")
	// net/http refuses a request with more than 500 lines.
	address, headerLines := listenerAddr(t, srv, "ws"), strings.Repeat("X:"+strings.Repeat("1", 122)+"\n", 480)
	write := func(s *rawSocket, text string) { _, _ = io.WriteString(s, text) } // If this fails, so does the next check.

	t.Run("unfinished headers", func(t *testing.T) {
		attackerAddr := newLoopbackAddr()
		first := dialRaw(t, attackerAddr, address)
		first.expectResponse("GET /sockjs", "", "SockJS!\n")
		for range 3 {
			write(dialRaw(t, attackerAddr, address), "GET /sockjs HTTP/1.1\r\n"+headerLines)
		}
		first.expectClosed()
	})
	t.Run("finished requests no longer count", func(t *testing.T) {
		clientAddr := newLoopbackAddr()
		sockets := make([]*rawSocket, 4)
		for i := range sockets {
			sockets[i] = dialRaw(t, clientAddr, address)
			sockets[i].expectResponse("GET /sockjs?"+strings.Repeat("x", 60_000), "", "SockJS!\n")
			sockets[i].expectResponse("GET /sockjs", "", "SockJS!\n")
		}
		sockets[0].expectResponse("GET /sockjs", "", "SockJS!\n")
	})
	t.Run("requests that SockJS sessions retain", func(t *testing.T) {
		attackerAddr := newLoopbackAddr()
		first := dialRaw(t, attackerAddr, address)
		first.expectResponse("GET /sockjs", "", "SockJS!\n")
		for i := range 12 {
			s := dialRaw(t, attackerAddr, address)
			s.expectResponse(fmt.Sprintf("POST /sockjs/0/s%d/xhr", i), "", "o\n")
			write(s, fmt.Sprintf("POST /sockjs/0/s%d/xhr_send HTTP/1.1\nHost: h\nConnection: close\nContent-Length: 5\n%s\n[\"C\"]", i, headerLines))
			s.expectClosed()
		}
		first.expectClosed()
	})
	srv.Kill() // A shutdown would wait a second for the sessions to fetch their close frames.
}

// TestPendingConnectionsFitIntoMemoryLimit sends most of a large CONNECT frame on fewer connections than one address
// may have. Together they need more than a quarter of memory_limit.
func TestPendingConnectionsFitIntoMemoryLimit(t *testing.T) {
	t.Parallel()
	srv := testserver.StartWithFileLimit(t, 4_096, "--memory-limit", "64MiB", "--limits-connect-timeout", "5m")
	first, frameStart := dialRaw(t, nil, srv.TCPAddr), "CONNECT\n"+strings.Repeat("a:"+strings.Repeat("x", 15_000)+"\n", 2)
	for range 300 {
		_, _ = io.WriteString(dialRaw(t, nil, srv.TCPAddr), frameStart) // The server may close any of these connections.
	}
	first.expectClosed()
}

// TestReconnectBurstFromOneAddress opens 2,000 connections from one address before any of them logs in, as clients
// behind a NAT do after a restart. All of them must be able to log in.
func TestReconnectBurstFromOneAddress(t *testing.T) {
	t.Parallel()
	srv := testserver.StartWithFileLimit(t, 16_384, "--limits-connect-timeout", "5m", "--log-level", "warn")
	sockets := make([]*rawSocket, 2_000)
	for i := range sockets {
		sockets[i] = dialRaw(t, nil, srv.TCPAddr)
	}
	for i := len(sockets) - 1; i >= 0; i-- {
		if _, err := stompclient.NewConn(sockets[i].Conn).Connect("1.2"); err != nil {
			t.Fatalf("client %d: %v", i, err)
		}
	}
}
