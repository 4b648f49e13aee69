package connector_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// sockJSSite is where SockJS is served, for a test that makes each request itself. test/interop has the real client.
type sockJSSite struct {
	t      *testing.T
	client *http.Client
	url    string
}

const connectFrame = "CONNECT\naccept-version:1.2\n\n\x00"

// startSockJS starts a server with the listener ws.
func startSockJS(t *testing.T, change func(*connector.Config)) (*node, sockJSSite) {
	t.Helper()
	g, _ := natives(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address = "127.0.0.1:0"
		change(cfg)
	})
	client := &http.Client{Transport: &http.Transport{}, Timeout: 6 * poll.Timeout}
	t.Cleanup(client.CloseIdleConnections)
	return g, sockJSSite{t, client, "http://" + g.ListenerAddr("ws") + "/sockjs"}
}

// sockJSAnswer is an answer whose body may still be coming.
type sockJSAnswer struct {
	io.Closer
	t      *testing.T
	status int
	header http.Header
	lines  *bufio.Reader
}

// ask makes a request such as "GET /info".
func (s sockJSSite) ask(request string, body io.Reader, nameValue ...string) sockJSAnswer {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(nameValue); i += 2 {
		r.Header.Set(nameValue[i], nameValue[i+1])
	}
	a, err := s.client.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = a.Body.Close() })
	return sockJSAnswer{a.Body, s.t, a.StatusCode, a.Header, bufio.NewReader(a.Body)}
}

func (s sockJSSite) send(session, frames string, nameValue ...string) {
	s.t.Helper()
	payload, _ := json.Marshal([]string{frames})
	if a := s.ask("POST /0/"+session+"/xhr_send", strings.NewReader(string(payload)), nameValue...); a.status != http.StatusNoContent {
		s.t.Fatalf("xhr_send: got %d", a.status)
	}
}

// stream begins a session, and sends CONNECT and more.
func (s sockJSSite) stream(session, frames string) sockJSAnswer {
	s.t.Helper()
	a := s.ask("POST /0/"+session+"/xhr_streaming", nil).until("o\n")
	s.send(session, connectFrame+frames)
	return a
}

// until reads up to a line that has the text.
func (a sockJSAnswer) until(text string) sockJSAnswer {
	a.t.Helper()
	for all := ""; ; {
		line, err := a.lines.ReadString('\n')
		if strings.Contains(line, text) {
			return a
		}
		if all += line; err != nil {
			a.t.Fatalf("got %d %.500q, %v, want %q", a.status, all, err, text)
		}
	}
}

// end reads the rest.
func (a sockJSAnswer) end() { _, _ = io.Copy(io.Discard, a.lines) }

func TestSockJSRequests(t *testing.T) {
	tier.Full(t) // Shutdown waits one second for clients that are still connected.
	t.Parallel()
	const page = "https://app.example"
	_, site := startSockJS(t, func(cfg *connector.Config) { cfg.Listeners.WS.Origins = []string{page} })
	site.ask("GET ", nil).until("Welcome to SockJS!")
	for request, want := range map[string]int{
		"GET /": 200, "GET /info?t=1": 200, "OPTIONS /info": 204, "OPTIONS /0/a/xhr_send": 204, "POST /info": 405, "GET /0/a/xhr": 405, "GET /0/a/xhr_send": 405,
		"POST /0/a/xhr_send": 404, "POST /0/b/xhr": 200, "POST /0/c/xhr_streaming": 200, "GET /0/d/eventsource": 200, "GET /0/e/websocket": 426, "GET /websocket": 426,
	} {
		for _, foreign := range [][]string{{"Origin", "https://evil.example"}, {"Origin", "null"}, {"Sec-Fetch-Site", "cross-site"}} {
			if a := site.ask(request, nil, foreign...); a.status != http.StatusForbidden || a.header.Get("Access-Control-Allow-Origin") != "" {
				t.Errorf("%s with %q: got %d %v", request, foreign, a.status, a.header)
			}
		}
		a := site.ask(request, nil, "Origin", page)
		if a.status != want || a.header.Get("Access-Control-Allow-Origin") != page || a.header.Get("Access-Control-Allow-Credentials") != "true" {
			t.Errorf("%s: got %d %v, want %d", request, a.status, a.header, want)
		}
	}
	for _, path := range []string{"x/info", "/iframe.html", "/0/a/jsonp", "/0/a.b/xhr", "/a/xhr", "/0/a/xhr/x", "/0/" + strings.Repeat("a", 129) + "/xhr"} {
		if a := site.ask("POST "+path, nil); a.status != http.StatusNotFound {
			t.Errorf("%s: got %d", path, a.status)
		}
	}
}

func TestSockJSSetting(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]int{"off": 404, "/ws": 200} {
		g, site := startSockJS(t, func(cfg *connector.Config) { cfg.Listeners.WS.SockJS = path })
		site.url = "http://" + g.ListenerAddr("ws")
		if got, usual := site.ask("GET /ws/info", nil).status, site.ask("GET /sockjs/info", nil).status; got != want || usual != http.StatusNotFound {
			t.Errorf("%s: got %d, and %d at the usual path", path, got, usual)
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

// TestSockJSSessionOfAnotherBrowser: who has ann's browser begin a session does not become ann. It is on a program's mux, over HTTP/2.
func TestSockJSSessionOfAnotherBrowser(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(_ context.Context, l *connector.Login) (*connector.User, error) {
			cookie, err := l.Request.Cookie("session")
			if err != nil || l.TLS == nil {
				return nil, connector.Refuse("log in first")
			}
			return &connector.User{Name: cookie.Value}, nil
		}
	})
	host := httptest.NewUnstartedServer(g.SockJS("/chat/"))
	host.EnableHTTP2 = true
	host.StartTLS()
	t.Cleanup(host.Close)
	site := sockJSSite{t, host.Client(), host.URL + "/chat"}
	lured := site.ask("GET /0/a/eventsource", nil, "Cookie", "session=ann").until("data: o\r\n")
	site.send("a", connectFrame)
	lured.until("log in first").until("c[1008,")

	own := site.ask("GET /0/b/eventsource", nil).until("data: o\r\n")
	site.send("b", connectFrame, "Cookie", "session=ann")
	own.until("session:ann")
	if list := g.Connections(); len(list) != 1 || list[0].Transport != "sockjs" || !strings.HasPrefix(list[0].Remote, "127.0.0.1:") {
		t.Errorf("got %+v", list)
	}
}

// TestSockJSBehindMiddleware that cannot flush: each answer has one frame.
func TestSockJSBehindMiddleware(t *testing.T) {
	tier.Full(t) // Shutdown waits one second for clients that are still connected.
	t.Parallel()
	g, _ := natives(t, nil)
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.SockJS("").ServeHTTP(struct{ http.ResponseWriter }{w}, r)
	}))
	t.Cleanup(host.Close)
	site := sockJSSite{t, host.Client(), host.URL}
	site.stream("a", "").end()
	site.ask("POST /0/a/xhr_streaming", nil).until("CONNECTED")
}

func TestSockJSLimits(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	_, site := startSockJS(t, func(cfg *connector.Config) { cfg.Limits.Connections, cfg.Limits.Body = 1, 1<<10 })
	first := site.stream("a", "").until("CONNECTED")
	site.stream("b", "").until("connection limit reached").until("c[1008,")
	site.send("a", "SEND\ndestination:/topic/a\n\n"+strings.Repeat("x", 20<<10))
	first.until("limits.body").until("c[1008,")

	_, site = startSockJS(t, func(cfg *connector.Config) { cfg.Limits.ConnectTimeout = time.Second })
	poll.Until(t, func() error { // The limit is that of a request's headers too, which a busy machine may miss.
		a, err := site.client.Get(site.url + "/0/a/eventsource")
		if err != nil {
			return err
		}
		defer a.Body.Close()
		if all, _ := io.ReadAll(a.Body); !strings.Contains(string(all), "limits.connect_timeout") {
			return fmt.Errorf("without CONNECT: got %q", all)
		}
		return nil
	})
}

// TestSockJSGivesBack what a client held that has gone, and what with ack:auto no request has fetched.
func TestSockJSGivesBack(t *testing.T) {
	tier.Full(t) // Shutdown waits one second for clients that are still connected.
	t.Parallel()
	g, site := startSockJS(t, func(*connector.Config) {})
	other := g.dial()
	other.store("/queue/a", []byte("held"))
	_ = site.stream("a", "SUBSCRIBE\nid:1\ndestination:/queue/a\nack:client\n\n\x00").until("held").Close()
	other.Subscribe("1", "/queue/a")
	other.ExpectMessage("held")

	site.ask("POST /0/b/xhr", nil).end()
	site.send("b", connectFrame)
	site.ask("POST /0/b/xhr", nil).until("CONNECTED").end()
	site.send("b", "SUBSCRIBE\nid:1\ndestination:/queue/b\n\n\x00")
	other.store("/queue/b", []byte("not fetched"))
	poll.Until(t, func() error {
		for _, c := range g.Connections() {
			if c.Transport == "sockjs" && c.Unacked == 1 && c.Subscriptions[0].Channel == "b" {
				_, err := g.Disconnect(t.Context(), c.ID, "")
				return err
			}
		}
		return errors.New("the message does not wait for the client")
	})
	other.Subscribe("2", "/queue/b")
	other.ExpectMessage("not fetched")
}

// TestSockJSShutdown tells who listens, and leaves no request behind: neither one that does not read nor one that sends without end.
func TestSockJSShutdown(t *testing.T) {
	tier.Full(t) // Shutdown waits one second for clients that are still connected.
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) { cfg.Limits.WriteStall = time.Hour })
	var requests atomic.Int32
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		defer requests.Add(-1)
		g.SockJS("").ServeHTTP(w, r)
	}))
	t.Cleanup(host.Close)
	site := sockJSSite{t, host.Client(), host.URL}
	listening := site.stream("a", "").until("CONNECTED")
	deaf := site.stream("b", "SUBSCRIBE\nid:1\ndestination:/topic/a\nreceipt:r\n\n\x00").until("RECEIPT")
	g.dial().store("/topic/a", make([]byte, 3<<20)) // Six times as much in JSON.
	if _, err := deaf.lines.Peek(1); err != nil {
		t.Fatal(err)
	}
	endless, err := net.Dial("tcp", host.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer endless.Close()
	if _, err := io.WriteString(endless, "POST /0/a/xhr_send HTTP/1.1\r\nHost: a\r\nContent-Length: 99999\r\n\r\n"+
		`["BEGIN\ntransaction:t\nreceipt:r\n\n\u0000`+strings.Repeat(`\n`, 5_000)); err != nil {
		t.Fatal(err)
	}
	listening.until("RECEIPT")
	g.stop()
	listening.until(`c[1001,"server shutting down"]`)
	poll.True(t, "all requests have ended", func() bool { return requests.Load() == 0 })
	for _, request := range []string{"GET /info", "POST /0/c/xhr", "GET /0/c/websocket"} {
		if a := site.ask(request, nil); a.status != http.StatusServiceUnavailable {
			t.Errorf("%s: got %d", request, a.status)
		}
	}
}
