package admin_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// requestCase describes a request to the admin listener and the expected status.
type requestCase struct {
	name                     string
	method, path             string
	listenerAddr, clientAddr string
	host                     string
	headers                  string // space-separated name:value pairs
	wantStatus               int
}

// stubServer implements the methods of admin.Server that these tests call.
type stubServer struct{ admin.Server }

func (stubServer) CheckReady() error                        { return nil }
func (stubServer) ReadinessChecks() []adminapi.CheckResult  { return nil }
func (stubServer) LocalConnections() []adminapi.Connection  { return nil }
func (stubServer) Disconnect(context.Context, string) error { return nil }

// TestGuard checks which requests the AccessGuard admits when no tokens are configured. It covers local clients, remote
// clients, requests from other web sites and DNS rebinding.
func TestGuard(t *testing.T) {
	const (
		loopbackListener, localClient = "127.0.0.1:8161", "127.0.0.1:40000"
		publicListener, remoteClient  = "10.0.0.5:8161", "10.0.0.9:40000"
		listPath, probePath           = "/api/stomp/connections", "/readyz"
		disconnectPath                = "/api/v1/connections/c1"
	)
	unguardedHandler := admin.Handler(stubServer{}, http.NotFoundHandler(), http.NotFoundHandler())
	for _, tt := range []requestCase{
		{"the command line", "DELETE", disconnectPath, loopbackListener, localClient, "127.0.0.1:8161", "", 200},
		{"curl", "GET", listPath, loopbackListener, localClient, "localhost:8161", "", 200},
		{"a subdomain of localhost", "GET", listPath, loopbackListener, localClient, "natstomp.localhost", "", 200},
		{"IPv6", "DELETE", disconnectPath, "[::1]:8161", "[::1]:4", "[::1]:8161", "", 200},
		{"IPv6 without port", "GET", listPath, "[::1]:8161", "[::1]:4", "[::1]", "", 200},
		{"the configured host name", "GET", listPath, loopbackListener, localClient, "Admin.example:8161", "", 200},
		{"a page of this listener", "DELETE", disconnectPath, loopbackListener, localClient, "localhost:8161", "Origin:http://localhost:8161 Sec-Fetch-Site:same-origin", 200},
		{"the address bar", "GET", listPath, loopbackListener, localClient, "localhost:8161", "Sec-Fetch-Site:none", 200},
		// Attacks.
		{"a proxy on this machine", "GET", listPath, loopbackListener, localClient, "localhost", "X-Forwarded-For:127.0.0.1", 401},
		{"a proxy that sends Forwarded", "GET", listPath, loopbackListener, localClient, "localhost", "Forwarded:for=10.0.0.9", 401},
		{"a proxy that sends only the scheme", "GET", listPath, loopbackListener, localClient, "localhost", "X-Forwarded-Proto:https", 401},
		{"a proxy with an empty header", "GET", listPath, loopbackListener, localClient, "localhost", "X-Real-Ip:", 401},
		{"rebinding reads", "GET", listPath, loopbackListener, localClient, "evil.example:8161", "", 403},
		{"rebinding reads metrics", "GET", "/metrics", loopbackListener, localClient, "evil.example:8161", "", 403},
		{"rebinding changes", "DELETE", disconnectPath, loopbackListener, localClient, "evil.example:8161", "Origin:http://evil.example:8161", 403},
		{"rebinding, by a name like ours", "GET", listPath, loopbackListener, localClient, "localhost.evil.example", "", 403},
		{"rebinding, by a name like an address", "GET", listPath, loopbackListener, localClient, "127.0.0.1.evil.example", "", 403},
		{"rebinding over IPv4 in IPv6", "GET", listPath, "[::ffff:127.0.0.1]:8161", localClient, "evil.example", "", 403},
		{"no host", "GET", listPath, loopbackListener, localClient, "", "", 403},
		{"a page of another site", "DELETE", disconnectPath, loopbackListener, localClient, "localhost:8161", "Origin:https://evil.example", 403},
		{"Sec-Fetch-Site is cross-site", "DELETE", disconnectPath, loopbackListener, localClient, "localhost:8161", "Sec-Fetch-Site:cross-site", 403},
		{"another port is another site", "DELETE", disconnectPath, loopbackListener, localClient, "localhost:8161", "Origin:http://localhost:3000", 403},
		{"a sandboxed page", "DELETE", disconnectPath, loopbackListener, localClient, "localhost:8161", "Origin:null", 403},
		{"a form", "POST", disconnectPath, loopbackListener, localClient, "localhost:8161", "Origin:https://evil.example Content-Type:text/plain", 403},
		{"a malformed origin", "DELETE", disconnectPath, loopbackListener, localClient, "localhost:8161", "Origin:: Sec-Fetch-Site:same-site", 403},
		// Most of the following cases use a listener on a public address, which accepts any Host header. The
		// AccessGuard admits the request for /metrics. Its status is 404 only because this test has no metrics handler.
		{"Prometheus", "GET", "/metrics", publicListener, remoteClient, "natstomp-1:8161", "", 404},
		{"remote read", "GET", listPath, publicListener, remoteClient, "natstomp-1:8161", "", 401},
		{"remote change", "DELETE", disconnectPath, publicListener, remoteClient, "natstomp-1:8161", "", 401},
		{"a token although none are configured", "GET", listPath, publicListener, remoteClient, "natstomp-1:8161", "Authorization:Bearer.reader", 401},
		{"remote request for the index", "GET", "/", publicListener, remoteClient, "natstomp-1:8161", "", 401},
		{"remote browser at the index", "GET", "/", publicListener, remoteClient, "natstomp-1:8161", "Accept:text/html", 401},
		{"local browser at the index", "GET", "/", loopbackListener, localClient, "localhost:8161", "Accept:text/html", 302},
		{"browser at the index under a foreign host name", "GET", "/", loopbackListener, localClient, "evil.example:8161", "Accept:text/html", 403},
		{"remote request for the web UI", "GET", "/stomp", publicListener, remoteClient, "natstomp-1:8161", "", 401},
		{"local request for the web UI", "GET", "/stomp", loopbackListener, localClient, "localhost:8161", "", 200},
		{"the web UI under a foreign host name", "GET", "/stomp", loopbackListener, localClient, "evil.example:8161", "", 403},
		{"local change on a public listener", "DELETE", disconnectPath, publicListener, localClient, "10.0.0.5:8161", "", 200},
		{"rebinding to the network", "DELETE", disconnectPath, publicListener, localClient, "evil.example:8161", "Origin:http://evil.example:8161", 403},
		{"rebinding with an unchecked token", "DELETE", disconnectPath, publicListener, localClient, "evil.example:8161", "Origin:http://evil.example:8161 Authorization:Bearer.x", 403},
		// The health probes are open to all clients.
		{"a probe by any name", "GET", probePath, loopbackListener, localClient, "node-7.cluster", "", 200},
		{"a remote probe", "GET", "/livez", publicListener, remoteClient, "10.0.0.5:8161", "", 200},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got, text := tt.send(admin.AccessGuard{ListenerHost: "admin.example"}.Handler(unguardedHandler)); got != tt.wantStatus {
				t.Errorf("got %d %s, want %d", got, text, tt.wantStatus)
			}
		})
	}
}

// TestGuardTokens checks the access with a read-only token, a read-write token, an invalid token and no token.
func TestGuardTokens(t *testing.T) {
	const (
		loopbackListener, localClient = "127.0.0.1:8161", "127.0.0.1:40000"
		publicListener, remoteClient  = "10.0.0.5:8161", "10.0.0.9:40000"
		listPath, disconnectPath      = "/api/stomp/connections", "/api/v1/connections/c1"
		host                          = "natstomp-1:8161"
		readToken, writeToken         = "Authorization:Bearer.reader", "Authorization:Bearer.writer"
	)
	g := admin.AccessGuard{
		Authenticate: func(_ context.Context, token string, _ netip.Addr) (string, bool, error) {
			if token != "reader" && token != "writer" {
				return "", false, errors.New("unknown")
			}
			return token, token == "writer", nil
		},
		AuthFailureDelay: func(netip.Addr) time.Duration { return 0 },
	}
	okHandler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	unguardedHandler := admin.Handler(stubServer{}, okHandler, okHandler)
	for _, tt := range []requestCase{
		{"a read", "GET", listPath, publicListener, remoteClient, host, readToken, 200},
		{"a read with Basic credentials", "GET", listPath, publicListener, remoteClient, host, "Authorization:Basic." + base64.StdEncoding.EncodeToString([]byte(":reader")), 200},
		{"a change with a read-only token", "DELETE", disconnectPath, publicListener, remoteClient, host, readToken, 403},
		{"a change", "DELETE", disconnectPath, publicListener, remoteClient, host, writeToken, 200},
		{"no token", "GET", listPath, publicListener, remoteClient, host, "", 401},
		{"an invalid token", "GET", listPath, publicListener, remoteClient, host, "Authorization:Bearer.eve", 401},
		{"another scheme", "GET", listPath, publicListener, remoteClient, host, "Authorization:Digest.writer", 401},
		{"metrics", "GET", "/metrics", publicListener, remoteClient, host, "", 200},
		{"a probe", "GET", "/livez", publicListener, remoteClient, host, "", 200},
		{"the web UI, which prompts for a token", "GET", "/stomp", publicListener, remoteClient, host, "", 200},
		{"the redirect to the web UI", "GET", "/", publicListener, remoteClient, host, "Accept:text/html", 302},
		{"the list of endpoints", "GET", "/", publicListener, remoteClient, host, "Accept:*/*", 401},
		{"a browser that posts to the index", "POST", "/", publicListener, remoteClient, host, "Accept:text/html", 401},
		{"a browser that reads the API", "GET", listPath, publicListener, remoteClient, host, "Accept:text/html", 401},
		{"a file of the web UI", "GET", "/stomp/app.js", publicListener, remoteClient, host, "", 200},
		{"a path outside the web UI", "GET", "/stomp/..%2fadmin.go", publicListener, remoteClient, host, "", 404},
		{"the web UI under a host name", "DELETE", disconnectPath, publicListener, remoteClient, host, writeToken + " Origin:http://" + host, 200},
		{"rebinding with a guessed token", "DELETE", disconnectPath, publicListener, remoteClient, host, "Authorization:Bearer.guess Origin:http://" + host, 401},
		{"rebinding with Basic credentials", "DELETE", disconnectPath, publicListener, remoteClient, host, "Origin:http://" + host + " Authorization:Basic." + base64.StdEncoding.EncodeToString([]byte(":writer")), 403},
		{"a page of another site with a token", "DELETE", disconnectPath, publicListener, remoteClient, host, writeToken + " Origin:https://evil.example", 403},
		{"this machine", "DELETE", disconnectPath, loopbackListener, localClient, "localhost", "", 401},
		{"this machine with a token", "DELETE", disconnectPath, loopbackListener, localClient, "localhost", writeToken, 200},
		{"this machine with a read-only token", "DELETE", disconnectPath, loopbackListener, localClient, "localhost", readToken, 403},
		{"this machine with a wrong token", "GET", listPath, loopbackListener, localClient, "localhost", "Authorization:Bearer.eve", 401},
		{"a proxy on this machine", "GET", listPath, loopbackListener, localClient, "localhost", "X-Forwarded-For:10.0.0.9", 401},
		{"a proxy on this machine with a token", "GET", listPath, loopbackListener, localClient, "localhost", "X-Forwarded-For:10.0.0.9 " + readToken, 200},
	} {
		if got, text := tt.send(g.Handler(unguardedHandler)); got != tt.wantStatus {
			t.Errorf("%s: got %d %s, want %d", tt.name, got, text, tt.wantStatus)
		}
	}
	g.ProtectMetrics = true
	for _, tt := range []requestCase{
		{"protected metrics", "GET", "/metrics", publicListener, remoteClient, host, "", 401},
		{"protected metrics with a token", "GET", "/metrics", publicListener, remoteClient, host, readToken, 200},
		{"protected metrics on this machine", "GET", "/metrics", loopbackListener, localClient, "localhost", "", 401},
		{"a probe with protected metrics", "GET", "/readyz", publicListener, remoteClient, host, "", 200},
	} {
		if got, text := tt.send(g.Handler(unguardedHandler)); got != tt.wantStatus {
			t.Errorf("%s: got %d %s, want %d", tt.name, got, text, tt.wantStatus)
		}
	}
}

// TestGuardEveryRoute sends requests to every route of the admin API. It checks that a remote client without a token
// reaches only the public routes, such as the health probes and /metrics. It also checks that a read-only token allows
// no changes.
func TestGuardEveryRoute(t *testing.T) {
	okHandler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	readOnlyGuard := admin.AccessGuard{Authenticate: func(context.Context, string, netip.Addr) (string, bool, error) { return "ann", false, nil }}
	publicPaths := map[string]bool{"/livez": true, "/readyz": true, "/startupz": true, "/metrics": true}
	for _, pattern := range admin.RoutePatterns(stubServer{}) {
		method, path, _ := strings.Cut(strings.NewReplacer("{$}", "", "{name}", "app.js", "{id}", "c1").Replace(pattern), " ")
		req := requestCase{method: method, path: path, listenerAddr: "10.0.0.5:8161", clientAddr: "10.0.0.9:40000", host: "10.0.0.5:8161"}
		if got, _ := req.send(admin.AccessGuard{}.Handler(okHandler)); (got == 200) != publicPaths[path] {
			t.Errorf("%s where there are no tokens: got %d", pattern, got)
		}
		if got, _ := req.send(readOnlyGuard.Handler(okHandler)); (got == 200) != (publicPaths[path] || strings.HasPrefix(path, "/stomp")) {
			t.Errorf("%s without a token: got %d", pattern, got)
		}
		req.headers = "Authorization:Bearer.reader"
		if got, _ := req.send(readOnlyGuard.Handler(okHandler)); (got == 200) != (method == "GET") {
			t.Errorf("%s with a read-only token: got %d", pattern, got)
		}
		if got, _ := req.send(admin.ReadOnlyHandler(okHandler)); (got == 200) != (method == "GET") {
			t.Errorf("%s on the read-only handler: got %d", pattern, got)
		}
	}
}

func (c requestCase) send(h http.Handler) (status int, text string) {
	r := httptest.NewRequest(c.method, c.path, nil)
	r.Host, r.RemoteAddr = c.host, c.clientAddr
	for pair := range strings.FieldsSeq(c.headers) {
		name, value, _ := strings.Cut(pair, ":")
		// Test cases write "Bearer token" as "Bearer.token", because spaces separate the headers in c.headers. Restore
		// the space in the Authorization header.
		r.Header.Set(name, strings.Replace(value, ".", " ", strings.Count(name, "Authorization")))
	}
	localAddr, err := net.ResolveTCPAddr("tcp", c.listenerAddr)
	if err != nil {
		panic(err)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, net.Addr(localAddr))))
	return w.Code, w.Body.String()
}

// TestUncheckedTokenIsNoFailure checks that a token that could not be verified gets 503, and is not throttled.
func TestUncheckedTokenIsNoFailure(t *testing.T) {
	guard := admin.AccessGuard{
		Authenticate: func(context.Context, string, netip.Addr) (string, bool, error) {
			return "", false, &auth.RefusedError{Code: auth.CodeUnavailable}
		},
		AuthFailureDelay: func(netip.Addr) time.Duration {
			t.Error("counted as a failed login")
			return 0
		},
	}
	r, w := httptest.NewRequest(http.MethodGet, "http://localhost/api/v1/queues", nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer secret")
	guard.Handler(http.NotFoundHandler()).ServeHTTP(w, r)
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "try again later") {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

// TestGuardLogins checks that the credentials select either an admin token or a login, that a failed login is
// throttled, and that a login that could not be checked is not.
func TestGuardLogins(t *testing.T) {
	var events []string
	guard := admin.AccessGuard{
		IsTokenName: func(name string) bool { return name == "robot" },
		Authenticate: func(context.Context, string, netip.Addr) (string, bool, error) {
			events = append(events, "token")
			return "", false, errors.New("unknown")
		},
		LogIn: func(_ context.Context, c auth.Credentials) (admin.Caller, error) {
			events = append(events, "login")
			return admin.Caller{}, &auth.RefusedError{Code: c.Login}
		},
		AuthFailureDelay: func(netip.Addr) time.Duration {
			events = append(events, "delay")
			return 0
		},
	}
	basic := func(text string) string { return "Basic." + base64.StdEncoding.EncodeToString([]byte(text)) }
	for authorization, want := range map[string]string{
		basic("ann:a"): "401 [login delay]", basic(auth.CodeUnavailable + ":a"): "503 [login]", "Bearer.eyJhbGciOiJIUzI1NiJ9.e30.a": "401 [login delay]",
		basic("robot:a"): "401 [token delay]", basic(":a"): "401 [token delay]", "Bearer.a.b.c": "401 [token delay]",
	} {
		events = nil
		request := requestCase{method: "GET", path: "/api/v1/queues", listenerAddr: "10.0.0.5:8161", clientAddr: "10.0.0.9:1", headers: "Authorization:" + authorization}
		if status, _ := request.send(guard.Handler(http.NotFoundHandler())); fmt.Sprint(status, " ", events) != want {
			t.Errorf("%s: got %d %v, want %s", authorization, status, events, want)
		}
	}
}
