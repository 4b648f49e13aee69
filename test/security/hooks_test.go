package security_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func acceptLogin(_ context.Context, l *connector.Login) (*connector.User, error) {
	return &connector.User{Name: l.Name, Metadata: map[string]string{"color": "green"}, Data: "private-state"}, nil
}

// expectCalls empties calls, and compares its contents with want.
func expectCalls(t *testing.T, calls chan string, want ...string) {
	t.Helper()
	var got []string
	for len(calls) > 0 {
		got = append(got, <-calls)
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Fatalf("got the calls %q, want %q", got, want)
	}
}

// TestHookArguments checks the order of Frame, Allow and Send, and what each of them sees.
func TestHookArguments(t *testing.T) {
	calls := make(chan string, 100)
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Frame = func(_ context.Context, _ *connector.Session, f connector.Frame) error {
			calls <- fmt.Sprintf("%s(%s,%s)", f.Command, f.Headers["destination"], f.Body)
			clear(f.Headers)
			clear(f.Body)
			return nil
		}
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			calls <- fmt.Sprintf("Allow(%s,%s,%s,%s,%s)", a.Action, a.Pattern, a.Channel, a.Destination, a.Headers["key"])
			return nil
		}
		cfg.Hooks.Send = func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			calls <- fmt.Sprintf("Send(%s,%s,%s)", m.Destination, m.Body, m.Transaction)
			delete(m.Headers, "key")
			return nil
		}
	})
	c := loginAs(t, s, "ann")
	c.Subscribe("s", "/events/x.#", "key", "first", "key", "second")
	expectCalls(t, calls, "SUBSCRIBE(/events/x.#,)", "Allow(read,events,x.>,/topic/x/>,first)")
	c.PublishWithReceipt("a, /store/b.c", "hi")
	expectCalls(t, calls, "SEND(a, /store/b.c,hi)", "Allow(write,queues,a,/queue/a,)",
		"Allow(write,events_store,b.c,/topic-store/b/c,)", "Send(/queue/a,/topic-store/b/c,hi,)")
	c.SendCommand("BEGIN", "transaction", "t")
	c.Publish("queue://a.b", "hi", "transaction", "t", "key", "k")
	c.SendWithReceipt("COMMIT", "transaction", "t")
	const allow = "Allow(write,queues,a.b,/queue/a/b,k)"
	expectCalls(t, calls, "BEGIN(,)", "SEND(queue://a.b,hi)", allow, "Send(/queue/a/b,hi,t)", "COMMIT(,)", allow)
	if err := s.Publish(t.Context(), "/queue/a", nil, nil); err != nil {
		t.Fatal(err)
	}
	expectCalls(t, calls)
}

// refuseOnRequest is a Frame hook that does what the header "hook" says.
func refuseOnRequest(_ context.Context, _ *connector.Session, f connector.Frame) error {
	switch f.Headers["hook"] {
	case "refuse":
		return connector.Refuse("no " + f.Command)
	case "panic":
		panic("a secret")
	}
	return nil
}

// TestFrameHookRefuses checks for each command that the refused frame has no effect.
func TestFrameHookRefuses(t *testing.T) {
	s := startHookServer(t, func(cfg *connector.Config) { cfg.Hooks.Frame = refuseOnRequest })
	c := loginAs(t, s, "ann")
	expectRefused := func(command string, headerPairs ...string) {
		t.Helper()
		c.ExpectRefusal(rig.Frame(command, append(headerPairs, "hook", "refuse")...), "no "+command)
	}
	expectRefused("SUBSCRIBE", "id", "s", "destination", "/queue/a")
	c.Subscribe("s", "/queue/a", "ack", "client-individual")
	expectRefused("SEND", "destination", "/queue/a")
	expectRefused("UNSUBSCRIBE", "id", "s")
	for _, command := range []string{"COMMIT", "ABORT"} {
		expectRefused("BEGIN", "transaction", "t")
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.Publish("/queue/a", "never committed", "transaction", "t")
		expectRefused(command, "transaction", "t")
		c.ExpectRefusal(rig.Frame("COMMIT", "transaction", "t"), "transaction t")
	}
	c.Publish("/queue/a", "first")
	id := c.ExpectMessage("first").Get("ack")
	expectRefused("ACK", "id", id)
	expectRefused("NACK", "id", id)
	c.SendWithReceipt("ACK", "id", id)
	c.SendCommand("DISCONNECT", "hook", "refuse")
	c.ExpectError("no DISCONNECT")

	c = loginAs(t, s, "ann")
	c.SendCommand("BEGIN", "transaction", "t", "hook", "panic")
	c.ExpectError("internal error")
}

func TestFrameHookClosesByDefault(t *testing.T) {
	s := rig.Start(t, func(cfg *connector.Config) { cfg.Hooks.Frame = refuseOnRequest })
	c := loginAs(t, s, "ann")
	c.SendCommand("BEGIN", "transaction", "t", "hook", "refuse", "receipt", "r")
	c.ExpectError("no BEGIN")
}

func TestUserDataIsPrivate(t *testing.T) {
	calls := make(chan string, 1)
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = acceptLogin
		cfg.Hooks.Connected = func(s *connector.Session) { calls <- fmt.Sprint(s.User().Data) }
	})
	c := s.Dial(rig.DialOptions{})
	connected := c.Login("login", "ann")
	expectCalls(t, calls, "private-state")
	if connected.Get("color") != "green" {
		t.Errorf("the metadata is missing from %s", connected)
	}
	admin := httptest.NewServer(s.Admin())
	defer admin.Close()
	connections := rig.HTTPGet(t, admin.URL+"/api/v1/connections")
	_ = c.Close()
	s.Stop()
	for _, text := range []string{fmt.Sprint(connected.Headers), connections, s.Log.String()} {
		if strings.Contains(text, "private-state") {
			t.Errorf("User.Data appears in %s", text)
		}
	}
}

func TestLoginHookClosesNATSPort(t *testing.T) {
	s := startHookServer(t, func(cfg *connector.Config) { cfg.Hooks.Login, cfg.NATS.Embedded.Listen = acceptLogin, "auto" })
	if address := s.Status().NATS.ClientAddress; address != "" {
		t.Errorf("NATS listens on %s by default", address)
	}
	cfg := rig.Config(t.TempDir())
	cfg.Hooks.Login, cfg.NATS.Embedded.Listen = acceptLogin, "127.0.0.1:0"
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "nats.embedded.listen") {
		t.Errorf("a port without users: got %v", err)
	}
}

func TestLoginHookProtectsAdminListener(t *testing.T) {
	for token, want := range map[connector.Secret]int{"": http.StatusUnauthorized, "a-long-random-token": http.StatusOK} {
		s := startHookServer(t, func(cfg *connector.Config) {
			cfg.Hooks.Login, cfg.Listeners.Admin.Address, cfg.AdminToken = acceptLogin, "127.0.0.1:0", token
		})
		for path, want := range map[string]int{"/api/v1/connections": want, "/readyz": http.StatusOK, "/metrics": http.StatusOK} {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.ListenerAddr("admin")+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			if token != "" {
				request.Header.Set("Authorization", "Bearer "+token.Reveal())
			}
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if response.StatusCode != want {
				t.Errorf("%s with AdminToken %q: got status %d, want %d", path, token.Reveal(), response.StatusCode, want)
			}
		}
	}
}

// TestTwoNodesWithLogin follows the package documentation to connect two nodes, and logs a user out on both.
func TestTwoNodesWithLogin(t *testing.T) {
	first := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Login, cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.Users = acceptLogin, "127.0.0.1:0", []string{"node:secret"}
	})
	second := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Login, cfg.NATS.URL = acceptLogin, "nats://"+first.Status().NATS.ClientAddress
		cfg.NATS.User, cfg.NATS.Password = "node", "secret"
	})
	clients := []*rig.Client{loginAs(t, first, "ann"), loginAs(t, second, "ann")}
	if _, err := first.DisconnectUser(t.Context(), "ann", "logged out"); err != nil {
		t.Fatal(err)
	}
	for _, c := range clients {
		c.ExpectError("logged out")
	}
}
