package connector_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// sockJSEndpoint sends individual HTTP requests to a SockJS endpoint. The tests with the real SockJS client are in
// test/interop.
type sockJSEndpoint struct {
	t      *testing.T
	client *http.Client
	url    string
}

const connectFrame = "CONNECT\naccept-version:1.2\n\n\x00"

// startSockJS starts a node with a ws listener, and returns the node and its SockJS endpoint.
func startSockJS(t *testing.T, configure func(*connector.Config)) (*node, sockJSEndpoint) {
	t.Helper()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address = "127.0.0.1:0"
		configure(cfg)
	})
	client := &http.Client{Transport: &http.Transport{DialContext: testnet.Dialer{}.DialContext}, Timeout: 6 * poll.Timeout}
	t.Cleanup(client.CloseIdleConnections)
	return srv, sockJSEndpoint{t, client, "http://" + srv.ListenerAddr("ws") + "/sockjs"}
}

// sockJSResponse is an HTTP response whose body may still be streaming.
type sockJSResponse struct {
	io.Closer
	t      *testing.T
	status int
	header http.Header
	lines  *bufio.Reader
}

// do sends a request, given as method and path such as "GET /info". The headers are alternating names and values.
func (s sockJSEndpoint) do(methodAndPath string, body io.Reader, headers ...string) sockJSResponse {
	s.t.Helper()
	method, path, _ := strings.Cut(methodAndPath, " ")
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := s.client.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = resp.Body.Close() })
	return sockJSResponse{resp.Body, s.t, resp.StatusCode, resp.Header, bufio.NewReader(resp.Body)}
}

func (s sockJSEndpoint) send(sessionID, frames string, headers ...string) {
	s.t.Helper()
	payload, _ := json.Marshal([]string{frames})
	if resp := s.do("POST /0/"+sessionID+"/xhr_send", strings.NewReader(string(payload)), headers...); resp.status != http.StatusNoContent {
		s.t.Fatalf("xhr_send: got %d", resp.status)
	}
}

// openStream opens an xhr_streaming session, and sends CONNECT followed by frames.
func (s sockJSEndpoint) openStream(sessionID, frames string) sockJSResponse {
	s.t.Helper()
	resp := s.do("POST /0/"+sessionID+"/xhr_streaming", nil).readUntil("o\n")
	s.send(sessionID, connectFrame+frames)
	return resp
}

// readUntil reads the body up to and including the first line that contains text.
func (resp sockJSResponse) readUntil(text string) sockJSResponse {
	resp.t.Helper()
	for textSoFar := ""; ; {
		line, err := resp.lines.ReadString('\n')
		if strings.Contains(line, text) {
			return resp
		}
		if textSoFar += line; err != nil {
			resp.t.Fatalf("got %d %.500q, %v, want %q", resp.status, textSoFar, err, text)
		}
	}
}

// drain reads and discards the remaining body.
func (resp sockJSResponse) drain() { _, _ = io.Copy(io.Discard, resp.lines) }

func TestSockJSRequests(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const allowedOrigin = "https://app.example"
		_, endpoint := startSockJS(t, func(cfg *connector.Config) { cfg.Listeners.WS.Origins = []string{allowedOrigin} })
		endpoint.do("GET ", nil).readUntil("Welcome to SockJS!")
		for request, want := range map[string]int{
			"GET /": 200, "GET /info?t=1": 200, "OPTIONS /info": 204, "OPTIONS /0/a/xhr_send": 204, "POST /info": 405, "GET /0/a/xhr": 405, "GET /0/a/xhr_send": 405,
			"POST /0/a/xhr_send": 404, "POST /0/b/xhr": 200, "POST /0/c/xhr_streaming": 200, "GET /0/d/eventsource": 200, "GET /0/e/websocket": 426, "GET /websocket": 426,
		} {
			for _, crossOriginHeader := range [][]string{{"Origin", "https://evil.example"}, {"Origin", "null"}, {"Sec-Fetch-Site", "cross-site"}} {
				if resp := endpoint.do(request, nil, crossOriginHeader...); resp.status != http.StatusForbidden || resp.header.Get("Access-Control-Allow-Origin") != "" {
					t.Errorf("%s with %q: got %d %v", request, crossOriginHeader, resp.status, resp.header)
				}
			}
			resp := endpoint.do(request, nil, "Origin", allowedOrigin)
			if resp.status != want || resp.header.Get("Access-Control-Allow-Origin") != allowedOrigin || resp.header.Get("Access-Control-Allow-Credentials") != "true" {
				t.Errorf("%s: got %d %v, want %d", request, resp.status, resp.header, want)
			}
		}
		for _, path := range []string{"x/info", "/iframe.html", "/0/a/jsonp", "/0/a.b/xhr", "/a/xhr", "/0/a/xhr/x", "/0/" + strings.Repeat("a", 129) + "/xhr"} {
			if resp := endpoint.do("POST "+path, nil); resp.status != http.StatusNotFound {
				t.Errorf("%s: got %d", path, resp.status)
			}
		}
	})
}

func TestSockJSSetting(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]int{"off": 404, "/ws": 200} {
		srv, endpoint := startSockJS(t, func(cfg *connector.Config) { cfg.Listeners.WS.SockJS = path })
		endpoint.url = "http://" + srv.ListenerAddr("ws")
		if got, defaultPathStatus := endpoint.do("GET /ws/info", nil).status, endpoint.do("GET /sockjs/info", nil).status; got != want || defaultPathStatus != http.StatusNotFound {
			t.Errorf("%s: got %d, and %d at the default path", path, got, defaultPathStatus)
		}
	}
	for _, path := range []string{"/", "sockjs", "/a/", "/{a}", "/all"} {
		cfg := connector.DefaultConfig()
		cfg.Listeners.WS.Paths, cfg.Listeners.WS.SockJS = []string{"/all/"}, path
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "listeners.ws.sockjs") {
			t.Errorf("%s: got %v", path, err)
		}
	}
}

// TestSockJSSessionFixation simulates an attacker who makes a victim's browser open a SockJS session and then sends
// CONNECT on that session. The attacker must not be logged in with the victim's cookie. The server must take the
// credentials from the request that carries CONNECT, and not from the request that opened the session.
//
// The test also covers mounting the SockJS handler in a host application's HTTP/2 server.
func TestSockJSSessionFixation(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(_ context.Context, l *connector.Login) (*connector.User, error) {
			cookie, err := l.Request.Cookie("session")
			if err != nil || l.TLS == nil {
				return nil, connector.Refuse("log in first")
			}
			return &connector.User{Name: cookie.Value}, nil
		}
	})
	httpServer := httptest.NewUnstartedServer(srv.SockJS("/chat/"))
	httpServer.EnableHTTP2 = true
	httpServer.StartTLS()
	t.Cleanup(httpServer.Close)
	endpoint := sockJSEndpoint{t, httpServer.Client(), httpServer.URL + "/chat"}
	victimStream := endpoint.do("GET /0/a/eventsource", nil, "Cookie", "session=ann").readUntil("data: o\r\n")
	endpoint.send("a", connectFrame)
	victimStream.readUntil("log in first").readUntil("c[1008,")

	legitimateStream := endpoint.do("GET /0/b/eventsource", nil).readUntil("data: o\r\n")
	endpoint.send("b", connectFrame, "Cookie", "session=ann")
	legitimateStream.readUntil("session:ann")
	if connections := srv.Connections(); len(connections) != 1 || connections[0].Transport != "sockjs" || !strings.HasPrefix(connections[0].Remote, "127.0.0.1:") {
		t.Errorf("got %+v", connections)
	}
}

// TestSockJSBehindMiddleware checks that SockJS streaming works behind HTTP middleware whose ResponseWriter does not
// support Flush. Each response must then end after a single frame.
func TestSockJSBehindMiddleware(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, nil)
	httpServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		srv.SockJS("").ServeHTTP(struct{ http.ResponseWriter }{w}, r)
	}))
	t.Cleanup(httpServer.Close)
	endpoint := sockJSEndpoint{t, httpServer.Client(), httpServer.URL}
	endpoint.openStream("a", "").drain()
	endpoint.do("POST /0/a/xhr_streaming", nil).readUntil("CONNECTED")
}

func TestSockJSLimits(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		_, endpoint := startSockJS(t, func(cfg *connector.Config) { cfg.Limits.Connections, cfg.Limits.Body = 1, 1<<10 })
		firstStream := endpoint.openStream("a", "").readUntil("CONNECTED")
		endpoint.openStream("b", "").readUntil("connection limit reached").readUntil("c[1008,")
		endpoint.send("a", "SEND\ndestination:/topic/a\n\n"+strings.Repeat("x", 20<<10))
		firstStream.readUntil("limits.body").readUntil("c[1008,")

		endpoint.do("GET /0/c/eventsource", nil).readUntil("limits.connect_timeout").drain()
	})
}

// TestSockJSRequeuesOnClose checks that closing a SockJS session requeues its unacked messages. It also checks that an
// ack:auto message is requeued if the client has not yet fetched it with a polling request.
func TestSockJSRequeuesOnClose(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, endpoint := startSockJS(t, func(*connector.Config) {})
		otherConsumer := srv.dial()
		otherConsumer.sendConfirmed("/queue/a", []byte("held"))
		_ = endpoint.openStream("a", "SUBSCRIBE\nid:1\ndestination:/queue/a\nack:client\n\n\x00").readUntil("held").Close()
		otherConsumer.Subscribe("1", "/queue/a")
		otherConsumer.ExpectMessage("held")

		endpoint.do("POST /0/b/xhr", nil).drain()
		endpoint.send("b", connectFrame)
		endpoint.do("POST /0/b/xhr", nil).readUntil("CONNECTED").drain()
		endpoint.send("b", "SUBSCRIBE\nid:1\ndestination:/queue/b\n\n\x00")
		otherConsumer.sendConfirmed("/queue/b", []byte("not fetched"))
		poll.Until(t, func() error {
			for _, c := range srv.Connections() {
				if c.Transport == "sockjs" && c.Unacked == 1 && c.Subscriptions[0].Channel == "b" {
					_, err := srv.Disconnect(t.Context(), c.ID, "")
					return err
				}
			}
			return errors.New("the message is not pending for the client yet")
		})
		otherConsumer.Subscribe("2", "/queue/b")
		otherConsumer.ExpectMessage("not fetched")
	})
}

// TestSockJSShutdown checks that a shutdown sends a SockJS close frame to streaming clients and ends all HTTP requests.
// That includes a request whose client has stopped reading the response, and a POST whose body is never completed.
func TestSockJSShutdown(t *testing.T) {
	t.Parallel()
	bubble.Run(t, testSockJSShutdown)
}

func testSockJSShutdown(t *testing.T) {
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) { cfg.Limits.WriteStall = time.Hour })
	var activeRequests atomic.Int32
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		activeRequests.Add(1)
		defer activeRequests.Add(-1)
		srv.SockJS("").ServeHTTP(w, r)
	})
	l, err := testnet.Listen()
	if err != nil {
		t.Fatal(err)
	}
	httpServer := &httptest.Server{Listener: l, Config: &http.Server{ReadHeaderTimeout: time.Hour, Handler: handler}}
	httpServer.Start()
	t.Cleanup(httpServer.Close)
	endpoint := sockJSEndpoint{t, &http.Client{Timeout: 6 * poll.Timeout}, httpServer.URL}
	readingStream := endpoint.openStream("a", "").readUntil("CONNECTED")
	stalledStream := endpoint.openStream("b", "SUBSCRIBE\nid:1\ndestination:/topic/a\nreceipt:r\n\n\x00").readUntil("RECEIPT")
	// SockJS encodes each zero byte as a six-byte JSON escape, so this 1 MiB body becomes 6 MiB on the stream.
	srv.dial().sendConfirmed("/topic/a", make([]byte, 1<<20))
	if _, err := stalledStream.lines.Peek(1); err != nil {
		t.Fatal(err)
	}
	unfinishedPost, err := testnet.Dial(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer unfinishedPost.Close()
	if _, err := io.WriteString(unfinishedPost, "POST /0/a/xhr_send HTTP/1.1\r\nHost: a\r\nContent-Length: 99999\r\n\r\n"+
		`["BEGIN\ntransaction:t\nreceipt:r\n\n\u0000`+strings.Repeat(`\n`, 5_000)); err != nil {
		t.Fatal(err)
	}
	readingStream.readUntil("RECEIPT")
	bubble.Settle()
	srv.Stop()
	readingStream.readUntil(`c[1001,"server shutting down"]`)
	poll.True(t, "all requests have ended", func() bool { return activeRequests.Load() == 0 })
	for _, request := range []string{"GET /info", "POST /0/c/xhr", "GET /0/c/websocket"} {
		if resp := endpoint.do(request, nil); resp.status != http.StatusServiceUnavailable {
			t.Errorf("%s: got %d", request, resp.status)
		}
	}
}
