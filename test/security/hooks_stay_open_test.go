package security_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestRefusedSubscriptionsUseNoLimits checks that refused subscriptions do not count toward any limit.
func TestRefusedSubscriptionsUseNoLimits(t *testing.T) {
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Login, cfg.Hooks.Allow = acceptLogin, denyList("/topic/secret")
		cfg.Limits.Subscriptions, cfg.Limits.Subscribers, cfg.Limits.Durables, cfg.Limits.Queues = 2, 1, 1, 1
		cfg.Limits.SelectorBytes, cfg.Limits.UserShare = 2<<10, 1
	})
	other, c := loginAs(t, s, "bob"), loginAs(t, s, "ann")
	other.Subscribe("1", "/topic/taken", "durable", "true")
	other.Subscribe("2", "/queue/taken")
	selector := "a = '" + strings.Repeat("x", 200) + "'"
	for i := range 40 {
		for _, tt := range []struct{ destination, header, value, want string }{
			{"/topic/a", "selector", "a = '" + strings.Repeat("x", 3<<10) + "'", "limits.selector_bytes"},
			{"/topic/taken", "ack", "auto", "limits.subscribers"},
			{"/topic/a,/topic/secret", "x-group", fmt.Sprint("g", i), refusalText},
			{"/topic/a,/topic/b,/topic/c", "ack", "auto", "limits.subscriptions"},
			{"/topic/a", "no-local", "perhaps", "no-local"},
			{"/topic/a", "x-start", "first", "stored topic"},
			{"/topic/a", "durable", "true", "limits.durables"},
			{"/queue/a", "x-ack-wait", "long", "x-ack-wait"},
			{"/queue/a", "ack", "auto", "limits.queues"},
		} {
			c.ExpectRefusal(rig.Subscribe("s", tt.destination, tt.header, tt.value, "selector", selector), tt.want)
		}
		c.ExpectRefusal(rig.Send("/queue/taken", "", "reply-to", "/temp-queue/r", "x-delay", "soon"), "x-delay")
	}
	c.Subscribe("s", "/topic/a,/topic/b", "selector", selector+" OR a IS NULL")
	c.Publish("/topic/a", "still here")
	c.ExpectMessage("still here")
}

// TestPolicyWithOpenConnection checks that a denial leaves the connection open and is reported to operators, but that
// the loss of a permission for an existing subscription closes the connection.
func TestPolicyWithOpenConnection(t *testing.T) {
	const readRule = "p, *, events, a, read, allow\n"
	policy := rig.WriteFile(t, "policy.csv", readRule+"p, *, events, a, write, allow\n")
	s := startHookServer(t, func(cfg *connector.Config) { cfg.Authz.Policy, cfg.Listeners.Admin.Address = policy, "127.0.0.1:0" })
	setPolicy := func(text string) {
		rig.ReplaceFile(t, policy, text)
		if err := s.Reload(); err != nil {
			t.Fatal(err)
		}
	}
	c := loginAs(t, s, "ann")
	c.Subscribe("a", "/topic/a")
	c.ExpectRefusal(rig.Subscribe("b", "/topic/b"), "access denied")
	c.SendCommand("BEGIN", "transaction", "t")
	c.PublishWithReceipt("/topic/a", "denied at COMMIT", "transaction", "t")
	setPolicy(readRule)
	c.ExpectRefusal(rig.Frame("COMMIT", "transaction", "t"), "access denied")
	c.ExpectRefusal(rig.Frame("COMMIT", "transaction", "t"), "not open")
	if got := rig.Metric(t, s.ListenerAddr("admin"), `natstomp_errors_total{reason="denied"}`); got != "2" {
		t.Errorf("the metric counts %s denials, want 2", got)
	}
	setPolicy("p, *, events, b, read, allow\n")
	c.ExpectDenied("read", "/topic/a")
}

func TestRefusedLoginCloses(t *testing.T) {
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return nil, connector.Refuse("wrong password")
		}
	})
	c := s.Dial(rig.DialOptions{})
	c.SendCommand("CONNECT", "accept-version", "1.2")
	c.ExpectError("wrong password")
}

// TestUnreadErrorsAreBounded checks that a client cannot fill the server's memory with ERRORs that it does not read.
func TestUnreadErrorsAreBounded(t *testing.T) {
	isClosing := make(chan struct{})
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Limits.Body, cfg.Limits.PendingBytes, cfg.Limits.WriteStall = 1<<10, 64<<10, time.Hour
		cfg.Hooks.Frame = func(ctx context.Context, _ *connector.Session, f connector.Frame) error {
			if f.Command == "BEGIN" {
				context.AfterFunc(ctx, func() { close(isClosing) })
			}
			return connector.Refuse(strings.Repeat("x", 1000))
		}
	})
	c := loginAs(t, s, "ann")
	c.SendRaw("BEGIN\n\n\x00" + strings.Repeat("ACK\n\n\x00", 20_000))
	select {
	case <-isClosing:
	case <-time.After(poll.Timeout):
		t.Fatal("the connection is still open")
	}
}
