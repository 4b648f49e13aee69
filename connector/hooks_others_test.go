package connector_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

// TestBlockedHooksHoldNoMessage: what a client gives back is with the next consumer while the hook that is told of it still runs.
func TestBlockedHooksHoldNoMessage(t *testing.T) {
	t.Parallel()
	const queue, durable = "/queue/a", "/topic-store/a"
	for name, tt := range map[string]struct {
		from     string
		giveBack func(c *client, ids []string)
	}{
		"UNSUBSCRIBE":              {queue, func(c *client, _ []string) { c.SendCommand("UNSUBSCRIBE", "id", "1") }},
		"DISCONNECT":               {queue, func(c *client, _ []string) { c.SendCommand("DISCONNECT") }},
		"UNSUBSCRIBE of a durable": {durable, func(c *client, _ []string) { c.SendCommand("UNSUBSCRIBE", "id", "1") }},
		"NACK":                     {queue, func(c *client, ids []string) { c.SendCommand("NACK", "id", ids[0], "requeue", "false") }},
		"NACK with a receipt":      {queue, func(c *client, ids []string) { c.SendCommand("NACK", "id", ids[0], "requeue", "false", "receipt", "r") }},
		"NACK at COMMIT": {queue, func(c *client, ids []string) {
			c.SendCommand("BEGIN", "transaction", "t")
			c.SendCommand("ACK", "id", ids[1], "transaction", "t")
			c.SendCommand("NACK", "id", ids[0], "requeue", "false", "transaction", "t")
			c.SendCommand("COMMIT", "transaction", "t")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g, _ := natives(t, func(cfg *connector.Config) {
				cfg.Hooks.Unsubscribed = func(*connector.Session, connector.ConnectionSubscription) { <-t.Context().Done() }
				cfg.Hooks.Settled = func(*connector.Session, connector.ConnectionSubscription, string, bool) { <-t.Context().Done() }
			})
			c, next := g.dial(), g.dial()
			c.Subscribe("1", tt.from, "ack", "client-individual", "durable", "true")
			next.store(tt.from, []byte("x"), []byte("y"))
			ids := []string{c.ExpectMessage("x").Get("ack"), c.ExpectMessage("y").Get("ack")}
			next.Subscribe("1", tt.from, "durable", "true")
			next.Subscribe("2", "/queue/dlq/a")
			tt.giveBack(c, ids)
			next.ExpectFrame("MESSAGE")
		})
	}
}

// TestMetadataIsNoLength: a client, and the WebSocket, would wait for a body of CONNECTED.
func TestMetadataIsNoLength(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address = "127.0.0.1:0"
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Metadata: map[string]string{"content-length": "99"}}, nil
		}
	})
	g.Dial(rig.DialOptions{Listener: "ws"}).Login()
}

// TestUserWhoseTimeIsOver is not let in, not even for what comes in one write with CONNECT.
func TestUserWhoseTimeIsOver(t *testing.T) {
	t.Parallel()
	var d diary
	g, _ := natives(t, func(cfg *connector.Config) {
		cfg.Hooks = d.watching()
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Name: "ann", Expires: time.Unix(1, 0)}, nil
		}
	})
	for range 4 {
		c := g.Dial(rig.DialOptions{})
		c.SendRaw("CONNECT\n\n\x00SUBSCRIBE\ndestination:/topic/a\n\n\x00")
		c.ExpectError("token expired")
	}
	d.want(t)
}

// TestLoginThatComesTooLate lets nobody in, though it names a user.
func TestLoginThatComesTooLate(t *testing.T) {
	t.Parallel()
	inMemory(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(ctx context.Context, _ *connector.Login) (*connector.User, error) {
			<-ctx.Done()
			return &connector.User{Name: "ann"}, nil
		}
	}, func(_ *testing.T, g *node) {
		c := g.pipe()
		c.SendRaw("CONNECT\n\n\x00")
		c.ExpectError("internal error")
	})
}

// TestHookThatAStopInterrupts: its client gets no ERROR, so that it connects again.
func TestHookThatAStopInterrupts(t *testing.T) {
	t.Parallel()
	asked, why := make(chan struct{}, 1), make(chan error, 1)
	wait := func(ctx context.Context) error {
		asked <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	}
	for name, hooks := range map[string]connector.Hooks{
		"Allow": {Allow: func(ctx context.Context, _ *connector.Session, _ authz.Action, _ string) error { return wait(ctx) }},
		"Send":  {Send: func(ctx context.Context, _ *connector.Session, _ *connector.Message) error { return wait(ctx) }},
	} {
		hooks.Disconnected = func(_ *connector.Session, err error) { why <- err }
		t.Run(name, func(t *testing.T) {
			g := start(t, func(cfg *connector.Config) { cfg.Hooks = hooks })
			c := g.dial()
			c.send("/topic/a", nil, "receipt", "never")
			<-asked
			var stopped sync.WaitGroup
			defer stopped.Wait()
			stopped.Go(g.stop)
			if err := c.ExpectClose(poll.Timeout); err != nil {
				t.Error(err)
			}
			_ = c.Close()
			if err := <-why; !errors.Is(err, connector.ErrStopped) {
				t.Errorf("Disconnected is told %v, want %v", err, connector.ErrStopped)
			}
		})
	}
}

func TestUserComesAgainWhileDisconnectedIsBusy(t *testing.T) {
	t.Parallel()
	told, free := make(chan struct{}, 2), make(chan struct{})
	g := start(t, func(cfg *connector.Config) {
		cfg.Limits.ConnectionsPerUser = 1
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Name: "ann"}, nil
		}
		cfg.Hooks.Disconnected = func(*connector.Session, error) {
			told <- struct{}{}
			<-free
		}
	})
	defer close(free)
	g.dial().SendWithReceipt("DISCONNECT")
	<-told
	g.dial().ExpectIdle()
}

// TestMetadataIsEachSessionsOwn: a program may return one map for all, and write to that of a session in its hooks.
func TestMetadataIsEachSessionsOwn(t *testing.T) {
	t.Parallel()
	shared := map[string]string{"plan": "free"}
	inMemory(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Metadata: shared}, nil
		}
		cfg.Hooks.Send = func(_ context.Context, s *connector.Session, m *connector.Message) error {
			s.User().Metadata["sent"] += "x"
			m.Body = []byte(s.User().Metadata["sent"])
			return nil
		}
	}, func(_ *testing.T, g *node) {
		c, d := g.dial(), g.dial()
		c.subscribe("/topic/a", "auto")
		for _, step := range []struct {
			by   *client
			want string
		}{{c, "x"}, {c, "xx"}, {d, "x"}} {
			step.by.send("/topic/a", nil)
			c.ExpectMessage(step.want)
		}
	})
}

// TestLastWordsBeforeDisconnect: a program says why, and then ends the session.
func TestLastWordsBeforeDisconnect(t *testing.T) {
	t.Parallel()
	var id string // of the last session
	inMemory(t, func(cfg *connector.Config) {
		cfg.Hooks.Connected = func(s *connector.Session) { id = s.ID() }
	}, func(t *testing.T, g *node) {
		c := g.dial()
		c.subscribe("/topic/notices", "auto")
		words := numbered(3, 300<<10) // More than is written at once.
		for _, body := range words {
			publish(t, g.Server.Server, "/topic/notices", nil, string(body))
		}
		if found, err := g.Disconnect(t.Context(), id, "good bye"); !found || err != nil {
			t.Fatalf("got %v, %v, want true", found, err)
		}
		for range words {
			c.ExpectFrame("MESSAGE")
		}
		c.ExpectError("good bye")
	})
}
