package connector_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

type tenantKey struct{}

// TestLoginByCookie checks that the Login hook can authenticate a WebSocket client by the cookies and the context of
// its HTTP request.
func TestLoginByCookie(t *testing.T) {
	t.Parallel()
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(ctx context.Context, l *connector.Login) (*connector.User, error) {
			cookie, err := l.Request.Cookie("session")
			if err != nil {
				return nil, connector.Refuse("log in first")
			}
			if ctx.Err() != nil || l.Request.Context().Err() != nil {
				t.Error("the context of the hook or of the request is canceled")
			}
			tenant, _ := l.Request.Context().Value(tenantKey{}).(string)
			return &connector.User{Name: cookie.Value, Metadata: map[string]string{"tenant": tenant}}, nil
		}
	})
	webServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		srv.WebSocket().ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), tenantKey{}, "acme")))
	}))
	defer webServer.Close()
	dial := func(header http.Header) *rig.Client {
		t.Helper()
		conn, err := stompclient.DialWebSocketWithClient(webServer.Client(), strings.Replace(webServer.URL, "http", "ws", 1), header)
		if err != nil {
			t.Fatal(err)
		}
		return rig.NewClient(t, conn)
	}
	if f := dial(http.Header{"Cookie": {"session=ann"}}).Login(); f.Get("session") != "ann" || f.Get("tenant") != "acme" {
		t.Errorf("got %s", f)
	}
	c := dial(nil)
	c.SendCommand("CONNECT", "accept-version", "1.2")
	c.ExpectError("log in first")
}

// TestConnectionHooksArePairedOverTCP checks that Connected and Disconnected are each called exactly once per session
// when many TCP clients connect and disconnect concurrently.
func TestConnectionHooksArePairedOverTCP(t *testing.T) {
	t.Parallel()
	var connectedCalls, disconnectedCalls atomic.Int32
	var openSessions sync.Map
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Hooks.Connected = func(s *connector.Session) {
			connectedCalls.Add(1)
			if _, isDuplicate := openSessions.Swap(s.ID(), s); isDuplicate {
				t.Errorf("%s connected twice", s.ID())
			}
		}
		cfg.Hooks.Disconnected = func(s *connector.Session, _ error) {
			disconnectedCalls.Add(1)
			if storedSession, _ := openSessions.LoadAndDelete(s.ID()); storedSession != s {
				t.Errorf("%s disconnected without having connected", s.ID())
			}
		}
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	serveErr := make(chan error, 1)
	go func() { serveErr <- srv.Serve(l) }()
	var wg sync.WaitGroup
	const workerCount, connectionsPerWorker = 20, 25
	for range workerCount {
		wg.Go(func() {
			for n := range connectionsPerWorker {
				c, err := rig.Open(l.Addr().String())
				if err != nil {
					t.Error(err)
					return
				}
				if n%2 == 0 {
					_ = c.Send(stompclient.New("DISCONNECT", "receipt", "x")) // The session ends even if this fails.
				}
				_ = c.Close()
			}
		})
	}
	wg.Wait()
	_ = l.Close()
	if err := <-serveErr; !errors.Is(err, net.ErrClosed) && !errors.Is(err, connector.ErrStopped) {
		t.Error(err)
	}
	srv.Stop()
	if n := connectedCalls.Load(); n != workerCount*connectionsPerWorker || disconnectedCalls.Load() != n {
		t.Errorf("got %d connected, %d disconnected, want %d", n, disconnectedCalls.Load(), workerCount*connectionsPerWorker)
	}
}
