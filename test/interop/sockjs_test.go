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
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// startSockJSServer starts a server that identifies users by a cookie. Its send hook replaces the body "binary" with
// bytes that are not valid UTF-8.
func startSockJSServer(t *testing.T) *rig.Server {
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
			if string(m.Body) == "binary" {
				m.Body = []byte{0xff, 0, 0xfe}
			}
			return nil
		}
	})
}

func runSockJS(t *testing.T, srv *rig.Server, extraArgs ...string) {
	t.Helper()
	modules := requireNode(t)
	args := append([]string{filepath.Join(jsDir, "sockjs.mjs"), modules, "http://" + srv.ListenerAddr("ws") + "/sockjs"}, extraArgs...)
	if out, err := exec.CommandContext(t.Context(), "node", args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestSockJSInNode checks that the SockJS client works in Node.
func TestSockJSInNode(t *testing.T) {
	t.Parallel()
	runSockJS(t, startSockJSServer(t))
}

// TestSockJSInChromium checks that a page without WebSocket support can connect with SockJS. The page connects
// cross-origin to natstomp's own listener. It also connects same-origin to a natstomp handler that is mounted in the
// HTTP server of the page.
func TestSockJSInChromium(t *testing.T) {
	t.Parallel()
	_, chromiumPath := requireChromium(t)
	srv := startSockJSServer(t)
	mux := http.NewServeMux()
	mux.Handle("/sockjs/", srv.SockJS("/sockjs"))
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Set-Cookie", "user=ann; HttpOnly")
		_, _ = io.WriteString(w, "<!doctype html><title>SockJS</title>")
	})
	site := httptest.NewServer(mux)
	defer site.Close()
	runSockJS(t, srv, chromiumPath, site.URL, crossOriginHostName)
}
