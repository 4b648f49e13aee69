package connector_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// embeddedConfig returns the configuration of a server that has no listeners and stores messages in memory.
func embeddedConfig(t *testing.T) connector.Config {
	t.Helper()
	c := rig.Config(natstest.StoreDir(t))
	c.Listeners.TCP.Address = "off"
	c.NATS.Embedded.Durability = config.DurabilityMemory
	c.Queues.RedeliveryDelay = 10 * time.Millisecond
	return c
}

// startServer starts a server. The server is shut down when the test ends, unless the test has already done so.
func startServer(t *testing.T, cfg connector.Config) *connector.Server {
	t.Helper()
	s, err := connector.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if s.Ready() == nil {
			rig.Shutdown(t, s)
		}
	})
	return s
}

// connectViaServe passes a new listener to s.Serve and returns a client that is connected to it as the user "ann".
func connectViaServe(t *testing.T, s *connector.Server) *stompclient.Conn {
	t.Helper()
	l, err := testnet.Listen()
	if err != nil {
		t.Fatal(err)
	}
	serveErr := make(chan error, 1)
	go func() { serveErr <- s.Serve(l) }()
	t.Cleanup(func() {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
		if err := <-serveErr; !errors.Is(err, connector.ErrStopped) && !errors.Is(err, net.ErrClosed) {
			t.Errorf("Serve: %v", err)
		}
	})
	c, err := stompclient.Dial(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := c.Connect("1.2", "login", "ann"); err != nil {
		t.Fatal(err)
	}
	return c
}

// inbox collects the messages of host application subscriptions. Its handle method is a connector.Handler.
type inbox chan connector.Message

func (in inbox) handle(_ context.Context, m connector.Message) error {
	in <- m
	return nil
}

// next waits for the next message and returns it.
func (in inbox) next(t *testing.T) connector.Message {
	t.Helper()
	select {
	case m := <-in:
		return m
	case <-time.After(poll.Timeout):
		t.Fatal("timed out waiting for a message")
		return connector.Message{}
	}
}

// expectEmpty fails the test if a message arrives within a second. Call it in a bubble.
func (in inbox) expectEmpty(t *testing.T) {
	t.Helper()
	select {
	case m := <-in:
		t.Errorf("got the unexpected message %+v", m)
	case <-time.After(time.Second):
	}
}

// expectDrained publishes a marker to destination, and expects it as the next message. It is for tests outside a
// bubble, such as those that close a subscription while its handler blocks, which would stop the fake clock.
func (in inbox) expectDrained(t *testing.T, s *connector.Server, destination string) {
	t.Helper()
	publish(t, s, destination, nil, "marker")
	if m := in.next(t); string(m.Body) != "marker" {
		t.Errorf("got the unexpected message %+v", m)
	}
}

func subscribe(t *testing.T, s *connector.Server, destination string, headers map[string]string, handle connector.Handler) *connector.Subscription {
	t.Helper()
	sub, err := s.Subscribe(t.Context(), destination, headers, handle)
	if err != nil {
		t.Fatal(err)
	}
	return sub
}

func publish(t *testing.T, s *connector.Server, destination string, headers map[string]string, body string) {
	t.Helper()
	if err := s.Publish(t.Context(), destination, headers, []byte(body)); err != nil {
		t.Fatal(err)
	}
}
