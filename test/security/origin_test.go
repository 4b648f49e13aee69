package security_test

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// TestDefaultOrigins checks which web pages can connect when no origins are listed. A foreign page must be refused
// whenever it could log in with credentials that it does not know.
func TestDefaultOrigins(t *testing.T) {
	t.Parallel()
	none := func(*connector.Config) {}
	users := func(c *connector.Config) {
		c.Auth.Mode, c.Auth.UsersFile = "users", rig.WriteFile(t, "users.txt", usersFileLine(t, "alice", "secret", ""))
	}
	defaultUser := func(c *connector.Config) {
		users(c)
		c.Auth.DefaultUser = "alice"
	}
	jwtInCookie := func(c *connector.Config) { enableJWT(t, c) }
	defaultUserAndCookie := func(c *connector.Config) {
		jwtInCookie(c)
		defaultUser(c)
		c.Auth.Mode = "users,jwt"
	}
	jwt := func(c *connector.Config) {
		enableJWT(t, c)
		c.Auth.JWT.Cookie = ""
	}
	withHook := func(configure func(*connector.Config)) func(*connector.Config) {
		return func(c *connector.Config) {
			configure(c)
			c.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
				return &connector.User{Name: "a"}, nil
			}
		}
	}
	for name, tt := range map[string]struct {
		configure            func(*connector.Config)
		allowsOwn, allowsAny bool
	}{
		"none":                    {none, false, false},
		"users":                   {users, true, true},
		"default user":            {defaultUser, false, false},
		"default user and cookie": {defaultUserAndCookie, false, false},
		"jwt":                     {jwt, true, true},
		"jwt in a cookie":         {jwtInCookie, true, false},
		"none with a hook":        {withHook(none), true, false},
		"jwt with a hook":         {withHook(jwt), true, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			site := startPublicSite(t, rig.Start(t, tt.configure))
			cert := rig.Authority().ClientCert(t, "spiffe://example/alice", time.Now().Add(time.Hour))
			for origin, isAllowed := range map[string]bool{
				"https://example.com": tt.allowsOwn, "https://example.com:3000": tt.allowsAny,
				"https://evil.example": tt.allowsAny, "null": tt.allowsAny,
			} {
				checkOrigin(t, site, http.Header{"Origin": {origin}}, isAllowed)
				isSameOrigin := origin == "https://example.com" && tt.allowsOwn
				checkOrigin(t, site, http.Header{"Origin": {origin}, "Authorization": {"Bearer from-a-proxy"}}, isSameOrigin)
				checkOrigin(t, site, http.Header{"Origin": {origin}}, isSameOrigin, cert)
			}
		})
	}
}

// TestAdminHandlerRefusesForeignName checks the admin handler of a host application. It has no credentials, whether or
// not clients must log in.
func TestAdminHandlerRefusesForeignName(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"none", "users"} {
		site := httptest.NewServer(rig.Start(t, func(c *connector.Config) {
			c.Listeners.Admin.Hostnames = []string{"ops.example"}
			if mode == "users" {
				c.Auth.Mode, c.Auth.UsersFile = mode, rig.WriteFile(t, "users.txt", usersFileLine(t, "alice", "secret", ""))
			}
		}).Admin())
		t.Cleanup(site.Close)
		for address, want := range map[string]int{
			"foreign.example/api/v1/queues": http.StatusForbidden, "ops.example/api/v1/queues": http.StatusOK, "localhost/api/v1/queues": http.StatusOK,
			"foreign.example/readyz": http.StatusOK, "foreign.example/metrics": http.StatusOK,
		} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.URL.Host = site.Listener.Addr().String()
			if status, text := doRequest(t, r); status != want {
				t.Errorf("%s with auth.mode %s: got %d %s, want %d", address, mode, status, text, want)
			}
		}
	}
}

// startPublicSite serves the WebSocket and SockJS handlers of srv. To the handlers, each request appears to be for the
// host example.com and to have arrived at an address other than loopback.
func startPublicSite(t *testing.T, srv *rig.Server) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("/stomp", srv.WebSocket())
	mux.Handle("/sockjs/", srv.SockJS("/sockjs"))
	site := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, nil))
		r.Host = "example.com"
		mux.ServeHTTP(w, r)
	}))
	site.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	site.StartTLS()
	t.Cleanup(site.Close)
	return site
}

// checkOrigin checks whether site accepts a WebSocket handshake and a SockJS request with the given headers.
func checkOrigin(t *testing.T, site *httptest.Server, header http.Header, wantAllowed bool, certs ...tls.Certificate) {
	t.Helper()
	transport := site.Client().Transport.(*http.Transport).Clone()
	transport.TLSClientConfig.Certificates = certs
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}

	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, site.URL+"/sockjs/info", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	hasCORSHeader := resp.Header.Get("Access-Control-Allow-Origin") == header.Get("Origin")
	if (resp.StatusCode == http.StatusOK) != wantAllowed || hasCORSHeader != wantAllowed {
		t.Errorf("SockJS with %v and %d certificates: got %d %v", header, len(certs), resp.StatusCode, resp.Header)
	}

	c, err := stompclient.DialWebSocketWithClient(client, "wss://"+site.Listener.Addr().String()+"/stomp", header)
	if (err == nil) != wantAllowed {
		t.Errorf("WebSocket with %v and %d certificates: got error %v, want allowed: %t", header, len(certs), err, wantAllowed)
	}
	if err == nil {
		_ = c.Close()
	}
}
