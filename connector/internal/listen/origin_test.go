package listen_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/stompws"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestOrigins(t *testing.T) {
	t.Parallel()
	loopbackAddr, publicAddr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}
	for _, tt := range []struct {
		name           string
		localAddr      net.Addr
		host           string
		origin         string
		allowedOrigins []string
		wantAllowed    bool
	}{
		{"no origin", publicAddr, "stomp.example.org", "", []string{"https://a.example"}, true},
		{"loopback page, loopback listener", loopbackAddr, "127.0.0.1:15674", "http://localhost:3000", nil, true},
		{"IPv6 loopback page", loopbackAddr, "127.0.0.1:15674", "http://[::1]:3000", nil, true},
		{"name pointed at loopback", loopbackAddr, "evil.example:15674", "http://evil.example:15674", nil, false},
		{"foreign page, loopback listener", loopbackAddr, "127.0.0.1:15674", "https://evil.example", nil, false},
		{"own host", publicAddr, "stomp.example.org", "https://stomp.example.org", nil, true},
		{"own host, other port", publicAddr, "stomp.example.org", "https://stomp.example.org:8443", nil, false},
		{"foreign page", publicAddr, "stomp.example.org", "https://evil.example", nil, false},
		{"null", loopbackAddr, "127.0.0.1", "null", nil, false},
		{"listed", publicAddr, "x", "https://a.example", []string{"https://a.example"}, true},
		{"listed with slash and case", publicAddr, "x", "https://a.example", []string{"https://A.example/"}, true},
		{"suffix trick", publicAddr, "x", "https://a.example.evil.org", []string{"https://a.example"}, false},
		{"scheme counts", publicAddr, "x", "http://a.example", []string{"https://a.example"}, false},
		{"list excludes own host", publicAddr, "x", "http://x", []string{"https://a.example"}, false},
		{"any", publicAddr, "x", "null", []string{"*"}, true},
	} {
		r := httptest.NewRequest(http.MethodGet, "http://x/stomp", nil)
		r.Host = tt.host
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, tt.localAddr))
		if tt.origin != "" {
			r.Header.Set("Origin", tt.origin)
		}
		if got := (listen.Origins{List: tt.allowedOrigins}).IsAllowed(r); got != tt.wantAllowed {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.wantAllowed)
		}
	}
}

func TestSameAddress(t *testing.T) {
	t.Parallel()
	loopbackAddr, publicAddr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}
	for _, tt := range []struct {
		name         string
		localAddr    net.Addr
		host, origin string
		wantAllowed  bool
	}{
		{"other port", publicAddr, "192.0.2.1:15674", "http://192.0.2.1:3000", true},
		{"default port", publicAddr, "192.0.2.1:15674", "https://192.0.2.1", true},
		{"name below localhost", publicAddr, "app.localhost", "http://App.localhost:3000", true},
		{"name pointed at the listener", publicAddr, "evil.example:15674", "http://evil.example:15674", false},
		{"name that only looks local", publicAddr, "evillocalhost", "http://evillocalhost", false},
		{"name that starts with an address", publicAddr, "127.0.0.1.evil.example", "http://127.0.0.1.evil.example", false},
		{"page from another address", publicAddr, "192.0.2.1:15674", "http://203.0.113.5:15674", false},
		{"IPv6 without a port", publicAddr, "[2001:db8::1]", "http://[2001:db8::1]:3000", true},
		{"forwarded port", publicAddr, "127.0.0.1:15674", "http://localhost:3000", true},
		{"foreign page, forwarded port", publicAddr, "localhost:15674", "http://evil.example:15674", false},
		{"loopback page, remote listener", publicAddr, "stomp.example.org", "http://localhost:3000", false},
		{"subdomain", publicAddr, "example.org", "https://evil.example.org", false},
		{"name pointed at loopback", loopbackAddr, "evil.example:15674", "http://evil.example", false},
		{"null", publicAddr, "", "null", false},
	} {
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, tt.localAddr), http.MethodGet, "/stomp", nil)
		r.Host = tt.host
		r.Header.Set("Origin", tt.origin)
		if got := (listen.Origins{Default: listen.AnyOrigin, NeedsNoLogin: true}).IsAllowed(r); got != tt.wantAllowed {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.wantAllowed)
		}
		r.SetBasicAuth("any", "thing") // A page can add this header to a request to its own origin.
		if !tt.wantAllowed && (listen.Origins{Default: listen.AnyOrigin, NeedsNoLogin: true}).IsAllowed(r) {
			t.Errorf("%s: an Authorization header lets the page in", tt.name)
		}
	}
}

func TestRefusedOriginGets403(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest(http.MethodGet, "http://x/stomp", nil)
	r.Header.Set("Origin", "https://evil.example")
	w := httptest.NewRecorder()
	if _, err := listen.Upgrade(w, r, listen.Origins{}, stompws.Options{}); err == nil || w.Code != http.StatusForbidden {
		t.Errorf("got %d, %v", w.Code, err)
	}
}
