package interop_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/rig"
)

// sockJSServer knows users by a cookie, and makes octets that are no text of a body that asks for it.
func sockJSServer(t *testing.T) *rig.Server {
	t.Helper()
	return rig.Start(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address = "127.0.0.1:0"
		cfg.Hooks.Login = func(_ context.Context, l *connector.Login) (*connector.User, error) {
			if cookie, err := l.Request.Cookie("user"); err == nil {
				return &connector.User{Name: cookie.Value}, nil
			}
			return &connector.User{Name: "nobody"}, nil
		}
		cfg.Hooks.Send = func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			if string(m.Body) == "octets" {
				m.Body = []byte{0xff, 0, 0xfe}
			}
			return nil
		}
	})
}

func runSockJS(t *testing.T, srv *rig.Server, more ...string) {
	t.Helper()
	modules, err := nodeModules()
	if err != nil {
		t.Fatal(err)
	}
	args := append([]string{filepath.Join(javascript, "sockjs.mjs"), modules, "http://" + srv.ListenerAddr("ws") + "/sockjs"}, more...)
	if out, err := exec.CommandContext(t.Context(), "node", args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestSockJSInNode(t *testing.T) {
	t.Parallel()
	runSockJS(t, sockJSServer(t))
}

// TestSockJSInChromium has a page without WebSocket use the listener, which is another origin, and the mux of its own site.
func TestSockJSInChromium(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("these tests need Chromium: apt-get install -y chromium (%v)", err)
	}
	srv := sockJSServer(t)
	mux := http.NewServeMux()
	mux.Handle("/sockjs/", srv.SockJS("/sockjs"))
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Set-Cookie", "user=ann; HttpOnly")
		_, _ = io.WriteString(w, "<!doctype html><title>SockJS</title>")
	})
	site := httptest.NewServer(mux)
	defer site.Close()
	runSockJS(t, srv, program, site.URL, elsewhere)
}
