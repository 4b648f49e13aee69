package connector_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestBlockedHookDoesNotDelayRequeue checks that a blocked Unsubscribed or Settled hook does not hold back messages. A
// client unsubscribes, disconnects or sends a NACK, and its hook blocks. The requeued or dead-lettered message must
// still reach the next consumer.
func TestBlockedHookDoesNotDelayRequeue(t *testing.T) {
	t.Parallel()
	const queue, storedTopic = "/queue/a", "/topic-store/a"
	for name, tt := range map[string]struct {
		destination    string
		releaseMessage func(c *client, ids []string)
	}{
		"UNSUBSCRIBE":              {queue, func(c *client, _ []string) { c.SendCommand("UNSUBSCRIBE", "id", "1") }},
		"DISCONNECT":               {queue, func(c *client, _ []string) { c.SendCommand("DISCONNECT") }},
		"UNSUBSCRIBE of a durable": {storedTopic, func(c *client, _ []string) { c.SendCommand("UNSUBSCRIBE", "id", "1") }},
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
			srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
				cfg.Hooks.Unsubscribed = func(*connector.Session, connector.ConnectionSubscription) { <-t.Context().Done() }
				cfg.Hooks.Settled = func(*connector.Session, connector.ConnectionSubscription, string, bool) { <-t.Context().Done() }
			})
			c, nextConsumer := srv.dial(), srv.dial()
			c.Subscribe("1", tt.destination, "ack", "client-individual", "durable", "true")
			nextConsumer.sendConfirmed(tt.destination, []byte("x"), []byte("y"))
			ids := []string{c.ExpectMessage("x").Get("ack"), c.ExpectMessage("y").Get("ack")}
			nextConsumer.Subscribe("1", tt.destination, "durable", "true")
			nextConsumer.Subscribe("2", "/queue/dlq/a")
			tt.releaseMessage(c, ids)
			nextConsumer.ExpectFrame("MESSAGE")
		})
	}
}

// TestMetadataCannotSetContentLength checks that user metadata cannot add a content-length header to CONNECTED. With
// that header, clients and the WebSocket transport would wait for a body that never arrives.
func TestMetadataCannotSetContentLength(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address = "127.0.0.1:0"
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Metadata: map[string]string{"content-length": "99"}}, nil
		}
	})
	srv.Dial(rig.DialOptions{Listener: "ws"}).Login()
}

// TestExpiredUserIsRejected checks that a login fails if the Login hook returns an expired user, and that frames sent
// in the same write as CONNECT are not processed.
func TestExpiredUserIsRejected(t *testing.T) {
	t.Parallel()
	var recorder hookRecorder
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		cfg.Hooks = recorder.hooks()
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Name: "ann", Expires: time.Unix(1, 0)}, nil
		}
	})
	for range 4 {
		c := srv.Dial(rig.DialOptions{})
		c.SendRaw("CONNECT\n\n\x00SUBSCRIBE\ndestination:/topic/a\n\n\x00")
		c.ExpectError("token expired")
	}
	recorder.expect(t)
}

// TestLoginHookTimeout checks that a login fails if the Login hook returns a user after its context has expired.
func TestLoginHookTimeout(t *testing.T) {
	t.Parallel()
	runInBubble(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(ctx context.Context, _ *connector.Login) (*connector.User, error) {
			<-ctx.Done()
			return &connector.User{Name: "ann"}, nil
		}
	}, func(_ *testing.T, srv *node) {
		c := srv.openPipe()
		c.SendRaw("CONNECT\n\n\x00")
		c.ExpectError("internal error")
	})
}

// TestShutdownInterruptsHook shuts the server down while a hook is running for a client. It checks that the client
// receives no ERROR frame, because an ERROR could keep the client from reconnecting.
func TestShutdownInterruptsHook(t *testing.T) {
	t.Parallel()
	hookCalled, disconnectErr := make(chan struct{}, 1), make(chan error, 1)
	blockUntilCanceled := func(ctx context.Context) error {
		hookCalled <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	}
	for name, hooks := range map[string]connector.Hooks{
		"Allow": {Allow: func(ctx context.Context, _ *connector.Session, _ connector.Access) error {
			return blockUntilCanceled(ctx)
		}},
		"Send": {Send: func(ctx context.Context, _ *connector.Session, _ *connector.Message) error {
			return blockUntilCanceled(ctx)
		}},
	} {
		hooks.Disconnected = func(_ *connector.Session, err error) { disconnectErr <- err }
		t.Run(name, func(t *testing.T) {
			srv := startNode(t, func(cfg *connector.Config) { cfg.Hooks = hooks })
			c := srv.dial()
			c.send("/topic/a", nil, "receipt", "never")
			<-hookCalled
			srv.stopAndExpectClose(c)
			if err := <-disconnectErr; !errors.Is(err, connector.ErrStopped) {
				t.Errorf("Disconnected received %v, want %v", err, connector.ErrStopped)
			}
		})
	}
}

func TestUserReconnectsWhileDisconnectedHookRuns(t *testing.T) {
	t.Parallel()
	hookCalled, unblock := make(chan struct{}, 2), make(chan struct{})
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Limits.ConnectionsPerUser = 1
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Name: "ann"}, nil
		}
		cfg.Hooks.Disconnected = func(*connector.Session, error) {
			hookCalled <- struct{}{}
			<-unblock
		}
	})
	defer close(unblock)
	srv.dial().SendWithReceipt("DISCONNECT")
	<-hookCalled
	srv.dial().ExpectIdle()
}

// TestMetadataIsCopiedPerSession checks that the Login hook may return the same metadata map for all users, and that
// hooks may modify the metadata of a session without affecting other sessions.
func TestMetadataIsCopiedPerSession(t *testing.T) {
	t.Parallel()
	sharedMetadata := map[string]string{"plan": "free"}
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
			return &connector.User{Metadata: sharedMetadata}, nil
		}
		cfg.Hooks.Send = func(_ context.Context, s *connector.Session, m *connector.Message) error {
			s.User().Metadata["sent"] += "x"
			m.Body = []byte(s.User().Metadata["sent"])
			return nil
		}
	})
	c, otherClient := srv.dial(), srv.dial()
	c.subscribe("/topic/a", "auto")
	for _, step := range []struct {
		sender *client
		want   string
	}{{c, "x"}, {c, "xx"}, {otherClient, "x"}} {
		step.sender.send("/topic/a", nil)
		c.ExpectMessage(step.want)
	}
}

// TestDisconnectFlushesPublishedMessages checks that a client receives the messages that the host application published
// before it disconnected that client.
func TestDisconnectFlushesPublishedMessages(t *testing.T) {
	t.Parallel()
	var sessionID string
	runInBubble(t, func(cfg *connector.Config) {
		cfg.Hooks.Connected = func(s *connector.Session) { sessionID = s.ID() }
	}, func(t *testing.T, srv *node) {
		c := srv.dialUnbuffered()
		c.subscribe("/topic/notices", "auto")
		noticeBodies := numberedBodies(3, 300<<10) // These messages do not fit in a single socket write.
		for _, body := range noticeBodies {
			publish(t, srv.Server.Server, "/topic/notices", nil, string(body))
		}
		bubble.Settle() // Publish returns before NATS has passed the message on to the session.
		if found, err := srv.Disconnect(t.Context(), sessionID, "good bye"); !found || err != nil {
			t.Fatalf("got %v, %v, want true", found, err)
		}
		for range noticeBodies {
			c.ExpectFrame("MESSAGE")
		}
		c.ExpectError("good bye")
	})
}
