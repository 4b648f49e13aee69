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
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
)

type tenant struct{}

// TestLoginByCookie lets in who has a session of the host program's web pages.
func TestLoginByCookie(t *testing.T) {
	t.Parallel()
	g := startInMemory(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(ctx context.Context, l *connector.Login) (*connector.User, error) {
			cookie, err := l.Request.Cookie("session")
			if err != nil {
				return nil, connector.Refuse("log in first")
			}
			if ctx.Err() != nil || l.Request.Context().Err() != nil {
				t.Error("a context has ended")
			}
			of, _ := l.Request.Context().Value(tenant{}).(string)
			return &connector.User{Name: cookie.Value, Metadata: map[string]string{"tenant": of}}, nil
		}
	})
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.WebSocket().ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), tenant{}, "acme")))
	}))
	defer site.Close()
	open := func(header http.Header) *rig.Client {
		t.Helper()
		conn, err := stompclient.DialWebSocketWithClient(site.Client(), strings.Replace(site.URL, "http", "ws", 1), header)
		if err != nil {
			t.Fatal(err)
		}
		return rig.NewClient(t, conn)
	}
	if f := open(http.Header{"Cookie": {"session=ann"}}).Login(); f.Get("session") != "ann" || f.Get("tenant") != "acme" {
		t.Errorf("got %s", f)
	}
	c := open(nil)
	c.SendCommand("CONNECT", "accept-version", "1.2")
	c.ExpectError("log in first")
}

// TestManyComeAndGoOverSockets, at once, and none is told of twice or never.
func TestManyComeAndGoOverSockets(t *testing.T) {
	t.Parallel()
	var connected, disconnected atomic.Int32
	var open sync.Map
	g := startInMemory(t, func(cfg *connector.Config) {
		cfg.Hooks.Connected = func(s *connector.Session) {
			connected.Add(1)
			if _, twice := open.Swap(s.ID(), s); twice {
				t.Errorf("%s connected twice", s.ID())
			}
		}
		cfg.Hooks.Disconnected = func(s *connector.Session, _ error) {
			disconnected.Add(1)
			if was, _ := open.LoadAndDelete(s.ID()); was != s {
				t.Errorf("%s disconnected, which was not connected", s.ID())
			}
		}
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	var wg sync.WaitGroup
	const at, each = 20, 25
	for range at {
		wg.Go(func() {
			for n := range each {
				c, err := rig.Open(l.Addr().String())
				if err != nil {
					t.Error(err)
					return
				}
				if n%2 == 0 {
					_ = c.Send(stompclient.New("DISCONNECT", "receipt", "x")) // It ends either way.
				}
				_ = c.Close()
			}
		})
	}
	wg.Wait()
	_ = l.Close()
	if err := <-served; !errors.Is(err, net.ErrClosed) && !errors.Is(err, connector.ErrStopped) {
		t.Error(err)
	}
	g.stop()
	if n := connected.Load(); n != at*each || disconnected.Load() != n {
		t.Errorf("got %d connected, %d disconnected, want %d", n, disconnected.Load(), at*each)
	}
}
