package security_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestAdminRejectsBrowserAttacks checks that a web page cannot use the admin API through DNS rebinding or a cross-site
// request, while health probes and the command line can use it.
func TestAdminRejectsBrowserAttacks(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { enableJWT(t, c) })
	c := srv.login("passcode", newToken(t, nil))
	id := srv.Connections()[0].ID
	address := srv.ListenerAddr("admin")
	sendRequest := func(method, path, host string, headers ...string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
		}
		return doRequest(t, r)
	}
	_, port, _ := strings.Cut(address, ":")
	disconnectPath := "/api/v1/connections/" + id
	for _, tt := range []struct {
		name, method, path, host string
		headers                  []string
	}{
		{"rebinding reads", http.MethodGet, "/api/stomp/connections", "evil.example:" + port, nil},
		{"rebinding reads metrics", http.MethodGet, "/metrics", "evil.example:" + port, nil},
		{"rebinding kicks", http.MethodDelete, disconnectPath, "evil.example:" + port, []string{"Origin", "http://evil.example:" + port}},
		{"another site kicks", http.MethodDelete, disconnectPath, address, []string{"Origin", "https://evil.example", "Sec-Fetch-Site", "cross-site"}},
		{"a sandboxed page kicks", http.MethodDelete, disconnectPath, address, []string{"Origin", "null"}},
	} {
		if status, text := sendRequest(tt.method, tt.path, tt.host, tt.headers...); status != http.StatusForbidden {
			t.Errorf("%s: got %d %s", tt.name, status, text)
		}
	}
	c.ExpectIdle()
	if status, text := sendRequest(http.MethodGet, "/readyz", "node.example"); status != http.StatusOK {
		t.Errorf("a probe: got %d %s", status, text)
	}
	if status, text := sendRequest(http.MethodDelete, disconnectPath, address, "Authorization", "Bearer "+srv.AdminToken().Reveal()); status != http.StatusOK {
		t.Errorf("an operator: got %d %s", status, text)
	}
	c.ExpectError("disconnected by an operator")
}

// TestPublicAdminListenerNeedsAuth checks that the admin listener, like any other, cannot use a public address if
// auth.mode is none.
func TestPublicAdminListenerNeedsAuth(t *testing.T) {
	t.Parallel()
	c := connector.DefaultConfig()
	c.Listeners.Admin.Address = "0.0.0.0:0"
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "listeners.admin.address") {
		t.Errorf("got %v", err)
	}
}

// doRequest sends an HTTP request and returns the status and body of the response.
func doRequest(t *testing.T, r *http.Request) (status int, text string) {
	t.Helper()
	resp, err := testnet.HTTPClient().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}
