package operate_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// startWithAdminToken starts a node whose only admin token is "secret", with the role read.
func startWithAdminToken(t *testing.T, args ...string) *testserver.Server {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	configFile := rig.WriteFile(t, "natstomp.yaml", fmt.Sprintf("listeners: {admin: {tokens: [%q]}}\n", "ann:"+string(hash)+":read"))
	return testserver.Start(t, append(args, "--config", configFile)...)
}

// tokenFilePath returns the path of the token file, which the node logs.
func tokenFilePath(t *testing.T, srv *testserver.Server) (path string) {
	t.Helper()
	poll.True(t, "the log names the token file", func() bool {
		m := regexp.MustCompile(`wrote the admin token file.*"path":"([^"]+)"`).FindStringSubmatch(srv.Log())
		if m != nil {
			path = m[1]
		}
		return m != nil
	})
	return path
}

// expectAdminStatus sends a GET request to the admin listener, with a token unless it is empty, and checks the status.
func expectAdminStatus(t *testing.T, srv *testserver.Server, path, token string, want int) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+srv.AdminAddr+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != want {
		t.Errorf("%s with the token %q: got %s, want %d", path, token, resp.Status, want)
	}
}

// TestAdminTokenIsRequiredFromLoopback checks what a local caller may do once a token is configured. Failed logins must
// be audited, and must not lock out a valid token.
func TestAdminTokenIsRequiredFromLoopback(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	srv := startWithAdminToken(t)
	for _, path := range []string{"/api/v1/queues", "/api/v1/config", "/metrics/per-object"} {
		expectAdminStatus(t, srv, path, "", http.StatusUnauthorized)
		expectAdminStatus(t, srv, path, "secret", http.StatusOK)
	}
	for _, path := range []string{"/livez", "/readyz", "/startupz", "/metrics", "/stomp", "/stomp/app.js"} {
		expectAdminStatus(t, srv, path, "", http.StatusOK)
	}
	for range 6 {
		expectAdminStatus(t, srv, "/api/v1/queues", "guess", http.StatusUnauthorized)
	}
	expectAdminStatus(t, srv, "/api/v1/queues", "secret", http.StatusOK)
	poll.True(t, "six audit records", func() bool { return strings.Count(srv.Log(), "admin.auth_failed") == 6 })
	if strings.Contains(srv.Log(), "guess") {
		t.Error("the log contains a token")
	}
}

// TestAdminGuessIsAuditedIfCallerHangsUp sends a wrong token and does not wait for the response.
func TestAdminGuessIsAuditedIfCallerHangsUp(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	srv := startWithAdminToken(t)
	conn, err := net.Dial("tcp", srv.AdminAddr)
	if err != nil {
		t.Fatal(err)
	}
	_, err = fmt.Fprint(conn, "GET /api/v1/queues HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer guess\r\n\r\n")
	if err = errors.Join(err, conn.Close()); err != nil {
		t.Fatal(err)
	}
	poll.True(t, "an audit record", func() bool { return strings.Contains(srv.Log(), "admin.auth_failed") })
}

// TestAdminCommandsUseTokenFile runs two nodes as the same user. The second one uses the first as its external NATS
// server. The admin commands must work on both without a token.
func TestAdminCommandsUseTokenFile(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	first := startWithAdminToken(t)
	second := startWithAdminToken(t, "--nats-url", first.NATSURL)
	for _, srv := range []*testserver.Server{second, first} {
		path := tokenFilePath(t, srv)
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("got %v, %v, want a file with mode 0600", info, err)
		}
		_, port, _ := strings.Cut(srv.AdminAddr, ":")
		for _, args := range [][]string{
			{"status", "--allow-insecure", "--listeners-admin-address", "0.0.0.0:" + port},
			{"log-level", "debug", "--admin-url", "http://localhost:" + port},
		} {
			if out, err := srv.Command(args...); err != nil {
				t.Errorf("%s: %v\n%s", args[0], err, out)
			}
		}
		poll.True(t, "the audit record", func() bool { return strings.Contains(srv.Log(), `"by":"(token file)"`) })
		if err := srv.Stop(); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(path); err == nil {
			t.Error("the token file still exists after the shutdown")
		}
	}
}

// TestTokenFileIsSentOnlyToItsNode checks that the admin commands do not send the token to other servers that use the
// node's port. One such server relays to the node from another address. Another takes over the node's address after a
// crash.
func TestTokenFileIsSentOnlyToItsNode(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	srv := startWithAdminToken(t)
	path := tokenFilePath(t, srv)
	t.Cleanup(func() { _ = os.Remove(path) })
	expectNoToken := func(address string, handler http.Handler) {
		t.Helper()
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		var requestCount atomic.Int32
		impostor := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requestCount.Add(1)
			if r.Header.Get("Authorization") != "" {
				t.Errorf("%s received a token", address)
			}
			handler.ServeHTTP(w, r)
		})}}
		impostor.Start()
		defer impostor.Close()
		if out, err := srv.Command("status", "--admin-url", impostor.URL); err == nil || requestCount.Load() == 0 {
			t.Errorf("%s: got %v after %d requests\n%s", address, err, requestCount.Load(), out)
		}
	}
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: srv.AdminAddr})
	relay.Transport = &http.Transport{DisableKeepAlives: true}
	// No test connects from this address, so a closed socket of another test cannot still hold the port.
	expectNoToken(strings.Replace(srv.AdminAddr, "127.0.0.1", "127.0.0.3", 1), relay)
	srv.Kill()
	expectNoToken(srv.AdminAddr, http.NotFoundHandler())
}
