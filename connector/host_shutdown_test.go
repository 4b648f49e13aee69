package connector_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestCloseWaitsForRunningHandler checks that closing a subscription waits for the running handler and acks its
// message. The remaining messages become available to another consumer immediately.
func TestCloseWaitsForRunningHandler(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	for n := range 5 {
		publish(t, s, "/queue/work", nil, fmt.Sprint(n))
	}
	handlerStarted, releaseHandler := make(chan struct{}), make(chan struct{})
	var handlerCallCount atomic.Int32
	sub := subscribe(t, s, "/queue/work", nil, func(context.Context, connector.Message) error {
		handlerCallCount.Add(1)
		close(handlerStarted)
		<-releaseHandler
		return nil
	})
	<-handlerStarted
	closeResult := make(chan error, 1)
	go func() { closeResult <- sub.Close() }()
	poll.True(t, "Close has begun", sub.IsClosing)
	select {
	case err := <-closeResult:
		t.Fatalf("Close returned while the handler ran: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	close(releaseHandler)
	if err := <-closeResult; err != nil {
		t.Fatal(err)
	}
	got := make(inbox, 10)
	otherSub := subscribe(t, s, "/queue/work", nil, got.handle)
	for n := 1; n < 5; n++ {
		if m := got.next(t); string(m.Body) != fmt.Sprint(n) {
			t.Errorf("got %q, want %d", m.Body, n)
		}
	}
	got.expectDrained(t, s, "/queue/work")
	if n := handlerCallCount.Load(); n != 1 {
		t.Errorf("the closed handler was called %d times, want once", n)
	}
	if err := otherSub.Close(); err != nil {
		t.Error(err)
	}
}

func TestCallsFailWhenNotRunning(t *testing.T) {
	t.Parallel()
	s, err := connector.New(embeddedConfig(t))
	if err != nil {
		t.Fatal(err)
	}
	checkCallsFail := func(lifecyclePhase string) {
		t.Helper()
		if err := s.Publish(t.Context(), "/topic/x", nil, nil); !errors.Is(err, connector.ErrStopped) {
			t.Errorf("Publish %s: got %v", lifecyclePhase, err)
		}
		if _, err := s.Subscribe(t.Context(), "/topic/x", nil, nil); !errors.Is(err, connector.ErrStopped) {
			t.Errorf("Subscribe %s: got %v", lifecyclePhase, err)
		}
		if _, err := s.Request(t.Context(), "/query/x", nil, nil); !errors.Is(err, connector.ErrStopped) {
			t.Errorf("Request %s: got %v", lifecyclePhase, err)
		}
		if _, err := s.Respond(t.Context(), "/query/x", nil); !errors.Is(err, connector.ErrStopped) {
			t.Errorf("Respond %s: got %v", lifecyclePhase, err)
		}
		if _, err := s.DisconnectUser(t.Context(), "ann", ""); !errors.Is(err, connector.ErrStopped) {
			t.Errorf("DisconnectUser %s: got %v", lifecyclePhase, err)
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Serve(l); !errors.Is(err, connector.ErrStopped) {
			t.Errorf("Serve %s: got %v", lifecyclePhase, err)
		}
		if _, err := net.Dial("tcp", l.Addr().String()); err == nil {
			t.Errorf("%s the listener is open", lifecyclePhase)
		}
		if s.Ready() == nil {
			t.Errorf("%s the server is ready", lifecyclePhase)
		}
	}
	checkCallsFail("before Start")
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	publish(t, s, "/topic/x", nil, "")
	rig.Shutdown(t, s)
	checkCallsFail("after Shutdown")
}

// TestShutdownLetsHandlersFinish checks that Shutdown waits for a running handler and acks its message, so that only
// the next message is delivered after a restart.
func TestShutdownLetsHandlersFinish(t *testing.T) {
	t.Parallel()
	c := embeddedConfig(t)
	c.NATS.Embedded.Durability = config.DurabilityOS
	s := startServer(t, c)
	publish(t, s, "/queue/work", nil, "first")
	publish(t, s, "/queue/work", nil, "second")
	handlerStarted, releaseHandler := make(chan struct{}), make(chan struct{})
	sub := subscribe(t, s, "/queue/work", nil, func(context.Context, connector.Message) error {
		close(handlerStarted)
		<-releaseHandler
		return nil
	})
	<-handlerStarted
	shutdownDone := make(chan struct{})
	go func() { defer close(shutdownDone); rig.Shutdown(t, s) }()
	poll.True(t, "Shutdown has started to close the subscription", sub.IsClosing)
	select {
	case <-shutdownDone:
		t.Fatal("Shutdown did not wait for the handler")
	case <-time.After(50 * time.Millisecond):
	}
	close(releaseHandler)
	<-shutdownDone
	<-sub.Done()
	if err := sub.Err(); !errors.Is(err, connector.ErrStopped) {
		t.Errorf("Err: got %v", err)
	}
	restartedServer := startServer(t, c)
	got := make(inbox, 10)
	subscribe(t, restartedServer, "/queue/work", nil, got.handle)
	if m := got.next(t); string(m.Body) != "second" {
		t.Errorf("after the restart: got %q", m.Body)
	}
	got.expectDrained(t, restartedServer, "/queue/work")
}

// TestShutdownCancelsStuckHandlers checks that Shutdown cancels the context of a blocked handler when its own context
// expires.
func TestShutdownCancelsStuckHandlers(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	handlerStarted := make(chan struct{})
	sub := subscribe(t, s, "/topic/x", nil, func(ctx context.Context, _ connector.Message) error {
		close(handlerStarted)
		<-ctx.Done()
		return ctx.Err()
	})
	publish(t, s, "/topic/x", nil, "")
	<-handlerStarted
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := s.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Shutdown: got %v", err)
	}
	<-sub.Done()
	if err := sub.Err(); !errors.Is(err, connector.ErrStopped) {
		t.Errorf("Err: got %v", err)
	}
}

func TestShutdownAtAnyTime(t *testing.T) {
	t.Parallel()
	occupied, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer occupied.Close()
	for _, phase := range []string{"before Start", "during Start", "running", "listener failed", "NATS failed"} {
		t.Run(phase, func(t *testing.T) {
			cfg := embeddedConfig(t)
			switch phase {
			case "listener failed":
				cfg.Listeners.TCP.Address = occupied.Addr().String()
			case "NATS failed":
				cfg.NATS.Embedded.StoreDir = rig.WriteFile(t, "file", "")
			}
			s, err := connector.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			switch phase {
			case "before Start":
			case "during Start":
				starting := make(chan struct{})
				wg.Go(func() {
					close(starting)
					if err := s.Start(t.Context()); err != nil && !errors.Is(err, connector.ErrStopped) {
						t.Errorf("Start: got %v", err)
					}
				})
				<-starting
			default:
				if err := s.Start(t.Context()); (err == nil) != (phase == "running") {
					t.Errorf("Start: got %v", err)
				}
			}
			for range 3 {
				wg.Go(func() { rig.Shutdown(t, s) })
			}
			wg.Wait()
			rig.Shutdown(t, s)
			if err := s.Start(t.Context()); !errors.Is(err, connector.ErrStopped) || s.Ready() == nil {
				t.Errorf("after Shutdown, Start returned %v and Ready returned %v", err, s.Ready())
			}
		})
	}
}
