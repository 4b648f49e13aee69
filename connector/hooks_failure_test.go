package connector_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// hookFailures lists the ways in which a hook can fail. Each of them must be treated as a denial.
var hookFailures = map[string]func() error{
	"panic":       func() error { panic("boom") },
	"error":       func() error { return errors.New("the database at db1 is unavailable") },
	"end of file": func() error { return fmt.Errorf("reading: %w", io.EOF) },
	"typed nil": func() error {
		var e *connector.ClientError
		return e
	},
	"panic in Error": func() error { return (*panickingError)(nil) },
}

// panickingError is an error whose Error method panics on a nil pointer.
type panickingError struct{ text string }

func (e *panickingError) Error() string { return e.text }

func TestFailingHooksDeny(t *testing.T) {
	t.Parallel()
	for name, fail := range hookFailures {
		t.Run(name, func(t *testing.T) {
			for hook, hooks := range map[string]connector.Hooks{
				"Login": {Login: func(context.Context, *connector.Login) (*connector.User, error) {
					return &connector.User{Name: "root"}, fail()
				}},
				"Allow": {Allow: func(context.Context, *connector.Session, connector.Access) error { return fail() }},
				"Send":  {Send: func(context.Context, *connector.Session, *connector.Message) error { return fail() }},
			} {
				checkHookFailure(t, hook, hooks)
			}
		})
	}
}

// TestInvalidHookResultsDeny checks that an invalid user, message or error from a hook is treated as a hook failure.
func TestInvalidHookResultsDeny(t *testing.T) {
	t.Parallel()
	for _, user := range []*connector.User{nil, {Name: "role:admin"}, {Name: "a\nb"}, {Name: "\xff"}, {Name: strings.Repeat("x", 257)}, {Name: "*"}} {
		checkHookFailure(t, "Login", connector.Hooks{Login: func(context.Context, *connector.Login) (*connector.User, error) { return user, nil }})
	}
	for _, corrupt := range []func(*connector.Message){
		func(m *connector.Message) { m.Destination = "/topic/other" },
		func(m *connector.Message) { m.Headers["destination"] = "/topic/other" },
		func(m *connector.Message) { m.Headers["receipt"] = "x" },
		func(m *connector.Message) { m.Headers["a"] = "\x00\nERROR\n" },
		func(m *connector.Message) { m.Headers[""] = "x" },
		func(m *connector.Message) { m.Body = make([]byte, 5<<20) },
	} {
		checkHookFailure(t, "Send", connector.Hooks{Send: func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			corrupt(m)
			return nil
		}})
	}
	checkHookFailure(t, "Allow", connector.Hooks{Allow: func(context.Context, *connector.Session, connector.Access) error { return connector.ErrHandled }})
	// A hook may return a User without metadata, or set a message's headers and body to nil. Neither is a failure.
	hooks := connector.Hooks{
		Login: func(context.Context, *connector.Login) (*connector.User, error) { return &connector.User{}, nil },
		Send: func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			m.Headers, m.Body = nil, nil
			return nil
		},
	}
	srv := startNode(t, func(cfg *connector.Config) { cfg.Hooks = hooks })
	c := srv.dial()
	c.Subscribe("1", "/topic/a")
	c.Publish("/topic/a", "gone", "x", "1")
	if f := c.ExpectMessage(""); f.Get("x") != "" {
		t.Errorf("got %s", f)
	}
}

// checkHookFailure checks that a failure of the named hook is logged, that the frame has no effect, and that the client
// sees only "internal error".
func checkHookFailure(t *testing.T, hookName string, hooks connector.Hooks) {
	t.Helper()
	srv := startNode(t, func(cfg *connector.Config) { cfg.Hooks = hooks })
	var received inbox = make(chan connector.Message, 2)
	subscribe(t, srv.Server.Server, "/topic/a", nil, received.handle)
	c := srv.Dial(rig.DialOptions{})
	if hookName == "Login" {
		c.SendCommand("CONNECT", "accept-version", "1.2")
	} else {
		c.Login()
		c.Publish("/topic/a", "x")
	}
	if f := c.ExpectError("internal error"); f.Get("message") != "internal error" || string(f.Body) != "internal error" {
		t.Errorf("%s: got %s", hookName, f)
	}
	received.expectDrained(t, srv.Server.Server, "/topic/a")
	_ = c.Close()
	srv.Stop()
	if log := srv.Log.String(); !strings.Contains(log, hookName) {
		t.Errorf("the log does not mention the hook %s:\n%s", hookName, log)
	}
}

// TestNotificationHookPanicsAreLogged checks that a panic in a notification hook is logged and does not affect the
// session.
func TestNotificationHookPanicsAreLogged(t *testing.T) {
	t.Parallel()
	hooks := connector.Hooks{
		Connected:    func(*connector.Session) { panic("Connected") },
		Disconnected: func(*connector.Session, error) { panic("Disconnected") },
		Subscribed:   func(*connector.Session, connector.ConnectionSubscription) { panic("Subscribed") },
		Unsubscribed: func(*connector.Session, connector.ConnectionSubscription) { panic("Unsubscribed") },
		Settled:      func(*connector.Session, connector.ConnectionSubscription, string, bool) { panic("Settled") },
	}
	runInBubble(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, srv *node) {
		c := srv.dial()
		c.Subscribe("1", "/topic/a", "ack", "client")
		c.Publish("/topic/a", "x")
		c.SendWithReceipt("ACK", "id", c.ExpectMessage("x").Get("ack"))
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		c.SendWithReceipt("DISCONNECT")
		_ = c.Close()
		synctest.Wait()
		log := srv.Log.String()
		for _, name := range []string{"Connected", "Disconnected", "Subscribed", "Unsubscribed", "Settled"} {
			if !strings.Contains(log, `"panic":"`+name+`"`) {
				t.Errorf("the panic of %s is not in the log", name)
			}
		}
	})
}
