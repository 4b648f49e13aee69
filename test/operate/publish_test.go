package operate_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// apiNode is a server in this process that has an admin listener.
type apiNode struct {
	*rig.Server
	t     *testing.T
	token string // the admin token to send, or ""
}

func startAPINode(t *testing.T, configure func(*connector.Config)) *apiNode {
	t.Helper()
	return &apiNode{t: t, Server: rig.Start(t, func(c *connector.Config) {
		c.Listeners.Admin.Address = "127.0.0.1:0"
		if configure != nil {
			configure(c)
		}
	})}
}

func (n *apiNode) connect() *rig.Client { return rig.Connect(n.t, n.ListenerAddr("tcp")) }

// call sends a request below /api/v1/. It checks the status, and that the response contains wantText.
func (n *apiNode) call(method, path, body string, wantStatus int, wantText string) string {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.ListenerAddr("admin")+"/api/v1/"+path, strings.NewReader(body))
	if err != nil {
		n.t.Error(err)
		return ""
	}
	if n.token != "" {
		r.Header.Set("Authorization", "Bearer "+n.token)
	}
	response, err := testnet.HTTPClient().Do(r)
	if err != nil {
		n.t.Error(err)
		return ""
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != wantStatus || !strings.Contains(string(text), wantText) {
		n.t.Errorf("%s %s %.200s: got %d %s, %v; want %d with %q", method, path, body, response.StatusCode, text, err, wantStatus, wantText)
	}
	return string(text)
}

// expectLogged stops the node, which flushes its logs, and checks how often they contain text.
func (n *apiNode) expectLogged(text string, want int) {
	n.t.Helper()
	n.Stop()
	if got := strings.Count(n.Log.String(), text); got != want {
		n.t.Errorf("the log has %s %d times, want %d", text, got, want)
	}
}

// publish sends an empty message through the admin API.
func (n *apiNode) publish(destination string, wantStatus int, wantText string) {
	n.t.Helper()
	n.call("POST", "messages", `{"destination":"`+destination+`"}`, wantStatus, wantText)
}

func TestPublishReachesEachKindOfDestination(t *testing.T) {
	t.Parallel()
	n := startAPINode(t, func(c *connector.Config) {
		c.Destinations.Exchanges = []config.Exchange{{Name: "shop", Type: "fanout", Bindings: []config.ExchangeBinding{{To: []string{"/queue/bound"}}}}}
	})
	c := n.connect()
	for to, from := range map[string]string{
		"/queue/a": "/queue/a", "/topic/a": "/topic/a", "/topic-store/a": "/topic-store/a", "/exchange/shop/key": "/queue/bound",
	} {
		c.Subscribe(to, from)
		n.call("POST", "messages", `{"destination":"`+to+`","headers":{"note":"a:b\nc"},"body":"two teas"}`, 200, `"bytes":8`)
		if got := c.ExpectMessage("two teas").Get("note"); got != "a:b\nc" {
			t.Errorf("%s: got the header %q", to, got)
		}
		n.call("POST", "messages", `{"destination":"`+to+`","body_base64":"AP8A"}`, 200, `"bytes":3`)
		c.ExpectMessage("\x00\xff\x00")
	}
	for range 2 {
		n.call("POST", "messages", `{"destination":"/queue/once","headers":{"x-dedup-id":"1"}}`, 200, "")
	}
	n.expectLength("once", 1)
}

func TestPublishRefusesInvalidMessages(t *testing.T) {
	t.Parallel()
	n := startAPINode(t, func(c *connector.Config) { c.Limits.Body, c.Limits.Queues = 1024, 1 })
	for body, want := range map[string]string{
		``:                                      "destination is required",
		`[]`:                                    "must be a JSON object",
		`{"destination":"/queue/a","bdy":"x"}`:  "bdy",
		`{"destination":"/queue/a","body":7}`:   "the field body",
		`{"destination":"/queue/a"} {}`:         "text follows",
		`{"destination":"/queue/*"}`:            "wildcard",
		`{"destination":"/user/ann"}`:           "must be a queue, a topic",
		`{"destination":"/queue/a, /user/ann"}`: "must be a queue, a topic",
		`{"destination":"/command/a"}`:          "must be a queue, a topic",
		`{"destination":"/temp-queue/a"}`:       "must be a queue, a topic",
		`{"destination":"/$auth/refresh"}`:      "",

		`{"destination":"/queue/a","body_base64":"%"}`:                          "base64",
		`{"destination":"/queue/a","body":"x","body_base64":"eA=="}`:            "not both",
		`{"destination":"/queue/a","headers":{"transaction":"t"}}`:              "header transaction is reserved",
		`{"destination":"/queue/a","headers":{"a":"\u0000"}}`:                   "NUL",
		`{"destination":"/queue/a\u0000"}`:                                      "",
		`{"destination":"/queue/a","headers":{"x-delay":"soon"}}`:               "x-delay",
		`{"destination":"/queue/a","body":"` + strings.Repeat("x", 1025) + `"}`: "limits.body is 1024",
	} {
		n.call("POST", "messages", body, 400, want)
	}
	n.call("POST", "messages", strings.Repeat(" ", 2*1024+1<<20+1), 413, "larger than")
	n.call("GET", "queues/a", "", 404, "")
	n.call("POST", "messages", `{"destination":"/queue/a","headers":{"x-max-length":"1","x-overflow":"reject-publish"}}`, 200, "")
	n.publish("/queue/a", 409, "queue full")
	n.publish("/queue/b", 409, "limits.queues")
	n.expectLogged("message.published", 1)
}

// TestEditingNeedsOperateToken checks who may publish, create a queue and change it, and what the audit log records.
func TestEditingNeedsOperateToken(t *testing.T) {
	t.Parallel()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	n := startAPINode(t, func(c *connector.Config) {
		c.Listeners.Admin.Tokens = []string{"ann:" + string(hash) + ":operate", "bob:" + string(hash) + ":read"}
		c.Headers.VerifyUserID = true
		c.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) { return nil, connector.Refuse("no") }
	})
	requests := []struct{ method, path, body, wantAudit string }{
		{"PUT", "queues/q", `{"max_length":7}`, `"queue.created","stream":"audit","by":"ann","queue":"q","settings":"max_length=7","confirmed":true`},
		{"PATCH", "queues/q", `{"max_length":null,"max_age":"1h"}`, `"queue.changed","stream":"audit","by":"ann","queue":"q","settings":"max_age=1h max_length=inherited"`},
		{"POST", "queues/q/pause", "", `"queue.paused","stream":"audit","by":"ann","queue":"q","confirmed":true`},
		{"POST", "queues/q/resume", "", `"queue.resumed","stream":"audit","by":"ann","queue":"q","confirmed":true`},
		{
			"POST", "messages", `{"destination":"/queue/q","headers":{"h":"confidential"},"body":"confidential"}`,
			`"message.published","stream":"audit","by":"ann","destination":"/queue/q","bytes":12,"confirmed":true`,
		},
	}
	for _, tt := range requests {
		n.token = ""
		n.call(tt.method, tt.path, tt.body, 401, "")
		n.token = "bob:secret"
		n.call(tt.method, tt.path, tt.body, 403, "read-only")
		w := httptest.NewRecorder()
		n.Admin().ServeHTTP(w, httptest.NewRequest(tt.method, "/api/v1/"+tt.path, strings.NewReader(tt.body)))
		if w.Code != http.StatusMethodNotAllowed {
			t.Errorf("%s %s: the read-only handler responded with %d", tt.method, tt.path, w.Code)
		}
		n.token = "ann:secret"
		n.call(tt.method, tt.path, tt.body, 200, "")
	}
	n.call("POST", "messages", `{"destination":"/queue/q","headers":{"user-id":"ann"}}`, 400, "headers.verify_user_id")
	n.expectLength("q", 1)
	for _, tt := range requests {
		n.expectLogged(tt.wantAudit, 1)
	}
	n.expectLogged("confidential", 0)
}
