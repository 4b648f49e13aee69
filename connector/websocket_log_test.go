package connector_test

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// shakeHands sends a valid WebSocket handshake, in which the given headers replace the usual ones, and checks the
// status of the response. request is a method and a URL.
func shakeHands(t *testing.T, request string, wantStatus int, headerPairs ...string) {
	t.Helper()
	method, url, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	headerPairs = append([]string{
		"Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Version", "13",
		"Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==",
	}, headerPairs...)
	for i := 0; i < len(headerPairs); i += 2 {
		r.Header.Set(headerPairs[i], headerPairs[i+1])
	}
	transport := &http.Transport{DialContext: testnet.Dialer{}.DialContext}
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != wantStatus {
		t.Errorf("%s %q: got status %d, want %d", request, headerPairs[8:], response.StatusCode, wantStatus)
	}
}

// startWebSocketNode starts a node, and returns the URLs of its ws listener and of a host application's HTTP server
// with the same paths.
func startWebSocketNode(t *testing.T) (srv *node, listenerURL, hostURL string) {
	t.Helper()
	srv = startNode(t, func(cfg *connector.Config) { cfg.Listeners.WS.Address = "127.0.0.1:0" })
	mux := http.NewServeMux()
	mux.Handle("/stomp", srv.WebSocket())
	mux.Handle("/sockjs/", srv.SockJS("/sockjs"))
	host := httptest.NewServer(mux)
	t.Cleanup(host.Close)
	return srv, "http://" + srv.ListenerAddr("ws"), host.URL
}

func expectLogCounts(t *testing.T, log *rig.Log, want map[string]int) {
	t.Helper()
	for text, count := range want {
		if got := strings.Count(log.String(), text); got != count {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, got, count, log)
		}
	}
}

func TestFailedHandshakesAreLogged(t *testing.T) {
	t.Parallel()
	srv, listenerURL, hostURL := startWebSocketNode(t)
	for _, url := range []string{listenerURL, hostURL} {
		for _, path := range []string{"/stomp", "/sockjs/websocket", "/sockjs/0/a/websocket"} {
			shakeHands(t, "GET "+url+path, 403, "Origin", "https://other.example")
			shakeHands(t, "GET "+url+path, 426, "Sec-WebSocket-Version", "8")
			shakeHands(t, "POST "+url+path, 405)
			shakeHands(t, "GET "+url+path, 101, "Sec-WebSocket-Protocol", "mqtt, secret-token")
			shakeHands(t, "GET "+url+path, 101, "Sec-WebSocket-Protocol", "mqtt, stomp")
			shakeHands(t, "GET "+url+path, 101)
		}
		shakeHands(t, "GET "+url+"/sockjs/", 404)
	}
	shakeHands(t, "GET "+listenerURL+"/elsewhere?secret-token", 404)
	shakeHands(t, "GET "+listenerURL+"/favicon.ico", 404, "Upgrade", "")
	want := map[string]int{
		"rejected WebSocket handshake": 2*3 + 1, "rejected SockJS request": 2 * (2*3 + 1),
		"no common WebSocket subprotocol": 2 * 3, "origin not allowed": 2 * 3, "/elsewhere": 1, "secret-token": 0,
	}
	// A handler logs after its response, and Stop does not wait for one that has hijacked its connection.
	for text, count := range want {
		poll.True(t, "the log has "+text, func() bool { return strings.Count(srv.Log.String(), text) >= count })
	}
	srv.Stop() // This also flushes the log.
	expectLogCounts(t, srv.Log, want)
}

func TestHandshakeBeforeStartIsLogged(t *testing.T) {
	t.Parallel()
	log, cfg := &rig.Log{}, rig.Config(t.TempDir())
	cfg.Logger = log.Logger()
	srv, err := connector.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, handler := range []http.Handler{srv.WebSocket(), srv.SockJS("")} {
		host := httptest.NewServer(handler)
		shakeHands(t, "GET "+host.URL+"/websocket", 503)
		host.Close()
	}
	if err := srv.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	rig.Shutdown(t, srv)
	expectLogCounts(t, log, map[string]int{"server is not running": 2})
}

func TestHandshakesCannotFloodLog(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startNode(t, func(cfg *connector.Config) { cfg.Listeners.WS.Address = "127.0.0.1:0" })
		url := "http://" + srv.ListenerAddr("ws")
		for i := range 40 {
			shakeHands(t, "GET "+url+"/"+strconv.Itoa(i), 404)
			shakeHands(t, "GET "+url+"/stomp", 101,
				"Sec-WebSocket-Protocol", "mqtt", "Sec-WebSocket-Extensions", "permessage-deflate; client_max_window_bits")
		}
		bubble.Settle() // A handler logs after its response, and a stopped server no longer limits the log.
		srv.Stop()
		expectLogCounts(t, srv.Log, map[string]int{
			"unknown path": 30, "offer v12.stomp": 30, "WebSocket compression is not supported": 1, "compatibility warning": 0,
		})
	})
}
