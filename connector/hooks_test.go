package connector_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// hookRecorder records hook calls in order, as lines of text.
type hookRecorder struct {
	mu    sync.Mutex
	lines []string
}

func (r *hookRecorder) record(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

// takeRecordedCalls returns the lines recorded since the last call.
func (r *hookRecorder) takeRecordedCalls() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := r.lines
	r.lines = nil
	return lines
}

// expect checks that exactly the given lines were recorded since the last call.
func (r *hookRecorder) expect(t *testing.T, want ...string) {
	t.Helper()
	if got := r.takeRecordedCalls(); !slices.Equal(got, want) {
		t.Errorf("got the hook calls\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// hooks returns notification hooks that record every call.
func (r *hookRecorder) hooks() connector.Hooks {
	return connector.Hooks{
		Connected: func(s *connector.Session) { r.record("connected %s over %s", s.User().Name, s.Transport()) },
		Disconnected: func(s *connector.Session, err error) {
			r.record("disconnected %s %v", s.User().Name, err)
		},
		Subscribed: func(_ *connector.Session, c connector.ConnectionSubscription) {
			r.record("subscribed %s %s", c.ID, c.Destination)
		},
		Unsubscribed: func(_ *connector.Session, c connector.ConnectionSubscription) {
			r.record("unsubscribed %s %s", c.ID, c.Destination)
		},
		Settled: func(_ *connector.Session, c connector.ConnectionSubscription, id string, ack bool) {
			r.record("settled %s %t %t", c.ID, id != "", ack)
		},
		Dropped: func(_ *connector.Session, c connector.ConnectionSubscription, n int) {
			r.record("dropped %s %d", c.ID, n)
		},
	}
}

func TestNotificationHooks(t *testing.T) {
	t.Parallel()
	var recorder hookRecorder
	runInBubble(t, func(cfg *connector.Config) { cfg.Hooks = recorder.hooks() }, func(t *testing.T, srv *node) {
		c := srv.openPipe()
		c.Login("login", "ann")
		recorder.expect(t, "connected ann over tcp")
		c.Subscribe("1", "/topic/a")
		c.Subscribe("2", "/queue/b", "ack", "client-individual")
		recorder.expect(t, "subscribed 1 /topic/a", "subscribed 2 /queue/b")
		for _, body := range []string{"x", "y", "z"} {
			publish(t, srv.Server.Server, "/queue/b", nil, body)
		}
		firstMessage, secondMessage, thirdMessage := c.ExpectMessage("x"), c.ExpectMessage("y"), c.ExpectMessage("z")
		c.SendWithReceipt("ACK", "id", firstMessage.Get("ack"))
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendWithReceipt("ACK", "id", secondMessage.Get("ack"), "transaction", "t")
		recorder.expect(t, "settled 2 true true")
		c.SendWithReceipt("COMMIT", "transaction", "t")
		c.SendWithReceipt("NACK", "id", thirdMessage.Get("ack"), "x-delay", "1000000")
		recorder.expect(t, "settled 2 true true", "settled 2 true false")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		recorder.expect(t, "unsubscribed 1 /topic/a")
		c.SendWithReceipt("DISCONNECT")
		_ = c.Close()
		synctest.Wait()
		recorder.expect(t, "unsubscribed 2 /queue/b", "disconnected ann <nil>")

		if err := srv.Publish(t.Context(), "/topic/a", nil, nil); err != nil {
			t.Error(err)
		}
		// No hook was called, because hooks do not run for the host application's own sessions.
		recorder.expect(t)
	})
}

// TestDisconnectedHookReceivesCause checks the error passed to Disconnected for each way in which a session can end.
func TestDisconnectedHookReceivesCause(t *testing.T) {
	t.Parallel()
	disconnectErr := make(chan error, 1)
	hooks := connector.Hooks{Disconnected: func(_ *connector.Session, err error) { disconnectErr <- err }}
	runInBubble(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, srv *node) {
		var clientErr *connector.ClientError
		for _, tt := range []struct {
			name            string
			disconnect      func(*client)
			isExpectedCause func(error) bool
		}{
			{"DISCONNECT", func(c *client) { c.SendWithReceipt("DISCONNECT") }, func(err error) bool { return err == nil }},
			{"close", func(c *client) { _ = c.Close() }, func(err error) bool { return errors.Is(err, io.EOF) }},
			{"ERROR", func(c *client) { c.SendCommand("NONSENSE"); c.ExpectFrame("ERROR") }, func(err error) bool { return errors.As(err, &clientErr) }},
			{"operator", func(c *client) { srv.kick(c); c.ExpectFrame("ERROR") }, func(err error) bool { return errors.As(err, &clientErr) }},
			{"heart-beat timeout", func(c *client) { time.Sleep(3 * time.Second) }, func(err error) bool { return err != nil && strings.Contains(err.Error(), "sent no data") }},
		} {
			c := srv.openPipe()
			c.Login("heart-beat", "1000,0")
			// Let the server's session block in a read before the client disconnects. If the pipe closed earlier,
			// setting the read deadline would fail, and the Disconnected hook would receive that error instead of the
			// expected one.
			synctest.Wait()
			tt.disconnect(c)
			_ = c.Close()
			if err := <-disconnectErr; !tt.isExpectedCause(err) {
				t.Errorf("%s: got %v", tt.name, err)
			}
		}
		c := srv.openPipe()
		c.SendCommand("CONNECT", "accept-version", "9")
		c.ExpectFrame("ERROR")
		_ = c.Close()
		lastClient := srv.openPipe()
		lastClient.Login()
		go func() { _, _ = lastClient.Read(time.Hour) }()
		srv.Stop()
		if err := <-disconnectErr; !errors.Is(err, connector.ErrStopped) {
			t.Errorf("Shutdown: got %v", err)
		}
		select {
		case err := <-disconnectErr:
			t.Errorf("Disconnected was called for a session that never connected: %v", err)
		default:
		}
	})
}

// TestDecisionHooks checks that the Login, Allow and Send hooks can accept and reject frames, and that Send can modify
// a message or handle it itself.
func TestDecisionHooks(t *testing.T) {
	t.Parallel()
	hooks := connector.Hooks{
		Login: func(_ context.Context, l *connector.Login) (*connector.User, error) {
			if l.Passcode.Reveal() != "right" || l.Headers["passcode"] != "" || l.Headers["room"] != "7" || l.Request != nil || l.TLS != nil {
				return nil, connector.Refuse("who are you, " + l.Name + "?")
			}
			return &connector.User{Name: "user " + l.Name, Metadata: map[string]string{"role": "guest", "version": "9", "evil": "a\nb:c", "of": l.Host}}, nil
		},
		Allow: func(_ context.Context, s *connector.Session, a connector.Access) error {
			s.User().Metadata["asked"] += string(a.Action) + " "
			if strings.HasPrefix(a.Destination, "/topic/secret") {
				return connector.Refuse("that is secret")
			}
			return nil
		},
		Send: func(_ context.Context, s *connector.Session, m *connector.Message) error {
			switch string(m.Body) {
			case "handle":
				return connector.ErrHandled
			case "refuse":
				return fmt.Errorf("wrapped: %w", connector.Refuse("no such words here"))
			}
			m.Headers["from"] = m.Session.User().Name
			delete(m.Headers, "private")
			m.Body = append(m.Body, "!"...)
			return nil
		},
	}
	srv := startNode(t, func(cfg *connector.Config) { cfg.Hooks = hooks })
	loginHeaders := []string{"login", "ann", "passcode", "right", "room", "7", "host", "h"}
	c := srv.Dial(rig.DialOptions{})
	f := c.Login(loginHeaders...)
	if f.Get("role") != "guest" || f.Get("of") != "h" || f.Get("version") != "1.2" || f.Get("evil") != "" || f.Get("session") != "user_ann" {
		t.Errorf("got %s", f)
	}
	c.Subscribe("1", "/topic/a")
	c.Publish("/topic/a", "hello", "private", "1", "kept", "2", "id", "3", "receipt", "r")
	got, receipt := c.ReadAny(), c.ReadAny()
	if got.Command == "RECEIPT" { // The two frames may arrive in either order.
		got, receipt = receipt, got
	}
	if string(got.Body) != "hello!" || receipt.Get("receipt-id") != "r" {
		t.Errorf("got %s and %s", got, receipt)
	}
	if got.Get("from") != "user ann" || got.Get("kept") != "2" || got.Get("id") != "3" || got.Get("private") != "" {
		t.Errorf("got %s", got)
	}
	c.SendFrameWithReceipt(rig.Send("/topic/a", "handle"))
	c.SendWithReceipt("BEGIN", "transaction", "t")
	c.SendFrameWithReceipt(rig.Send("/topic/a", "handle", "transaction", "t"))
	c.SendFrameWithReceipt(rig.Send("/topic/a", "later", "transaction", "t"))
	c.SendCommand("COMMIT", "transaction", "t")
	c.ExpectMessage("later!")
	c.ExpectIdle()
	c.Publish("/topic/a", "refuse", "receipt", "r")
	if f := c.ExpectError("no such words here"); f.Get("receipt-id") != "r" {
		t.Errorf("got %s", f)
	}
	for _, command := range []string{"SEND", "SUBSCRIBE"} {
		c := srv.Dial(rig.DialOptions{})
		c.Login(loginHeaders...)
		c.SendCommand(command, "destination", "/topic/secret/plan", "id", "1")
		c.ExpectError("that is secret")
	}
	c = srv.Dial(rig.DialOptions{})
	c.SendCommand("CONNECT", "accept-version", "1.2", "login", "bob", "passcode", "wrong")
	c.ExpectError("who are you, bob?")
}

// TestSlowHooks checks that a slow hook delays only its own session, and that the delayed session still completes
// normally. Each hook sleeps for 9 s, which is too short to trigger any of the server's timeouts.
func TestSlowHooks(t *testing.T) {
	t.Parallel()
	const hookDelay = 9 * time.Second
	delayIfSlow := func(s *connector.Session) {
		if s.User().Name == "slow" {
			time.Sleep(hookDelay)
		}
	}
	for name, hooks := range map[string]connector.Hooks{
		"Login": {Login: func(_ context.Context, l *connector.Login) (*connector.User, error) {
			if l.Name == "slow" {
				time.Sleep(hookDelay)
			}
			return &connector.User{Name: l.Name}, nil
		}},
		"Allow": {Allow: func(_ context.Context, s *connector.Session, _ connector.Access) error {
			delayIfSlow(s)
			return nil
		}},
		"Send":         {Send: func(_ context.Context, s *connector.Session, _ *connector.Message) error { delayIfSlow(s); return nil }},
		"Connected":    {Connected: delayIfSlow},
		"Disconnected": {Disconnected: func(s *connector.Session, _ error) { delayIfSlow(s) }},
		"Subscribed":   {Subscribed: func(s *connector.Session, _ connector.ConnectionSubscription) { delayIfSlow(s) }},
		"Unsubscribed": {Unsubscribed: func(s *connector.Session, _ connector.ConnectionSubscription) { delayIfSlow(s) }},
		"Settled":      {Settled: func(s *connector.Session, _ connector.ConnectionSubscription, _ string, _ bool) { delayIfSlow(s) }},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, srv *node) {
				start := time.Now()
				slowSessionDuration := make(chan time.Duration, 1)
				go func() {
					runSession(srv, "slow")
					slowSessionDuration <- time.Since(start)
				}()
				synctest.Wait()
				for range 3 {
					runSession(srv, "quick")
				}
				// The fake clock of synctest advances only when all goroutines are blocked. If any time has passed, the
				// other sessions must have waited for the slow hook.
				if elapsed := time.Since(start); elapsed > 0 {
					t.Errorf("other sessions took %v while a hook blocked", elapsed)
				}
				if elapsed := <-slowSessionDuration; elapsed < hookDelay {
					t.Errorf("the session took %v, less than its hook", elapsed)
				}
			})
		})
	}
}

// runSession connects a client that subscribes, publishes, acks, unsubscribes and disconnects.
func runSession(srv *node, login string) {
	c := srv.openPipe()
	c.Login("login", login)
	c.Subscribe("1", "/topic/"+login, "ack", "client-individual")
	c.Publish("/topic/"+login, "x")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage("x").Get("ack"))
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	c.SendWithReceipt("DISCONNECT")
	if login == "slow" {
		if err := c.ExpectClose(poll.Timeout); err != nil {
			srv.t.Error(err)
		}
	}
	_ = c.Close()
}

// TestDroppedHook checks that the Dropped hook is notified of every dropped message, and that publishers do not wait
// for the hook.
func TestDroppedHook(t *testing.T) {
	t.Parallel()
	var recorder hookRecorder
	reportedDropCount := 0
	hooks := recorder.hooks()
	hooks.Dropped = func(_ *connector.Session, c connector.ConnectionSubscription, n int) {
		time.Sleep(10 * time.Second)
		reportedDropCount += n // No lock is needed, as the hooks of a session never run concurrently.
		if n == 0 || c.ID != "1" {
			t.Errorf("got %d of %+v", n, c)
		}
		panic("this panic must not affect the session")
	}
	hooks.Unsubscribed = func(_ *connector.Session, c connector.ConnectionSubscription) {
		if uint64(reportedDropCount) != c.Dropped || reportedDropCount == 0 {
			t.Errorf("%d messages were reported, %d dropped", reportedDropCount, c.Dropped)
		}
		recorder.record("unsubscribed")
	}
	runInBubble(t, func(cfg *connector.Config) {
		cfg.Hooks = hooks
		cfg.Limits.SlowConsumer, cfg.Limits.Body, cfg.Limits.PendingBytes, cfg.Limits.WriteStall = "drop", 64<<10, 256<<10, time.Hour
	}, func(t *testing.T, srv *node) {
		c := srv.dialUnbuffered()
		c.Subscribe("1", "/topic/a")
		start := time.Now()
		for range 50 {
			if err := srv.Publish(t.Context(), "/topic/a", nil, make([]byte, 60<<10)); err != nil {
				t.Fatal(err)
			}
		}
		if elapsed := time.Since(start); elapsed > 0 {
			t.Errorf("publishing took %v", elapsed)
		}
		synctest.Wait() // Publish returns before the messages have reached the subscription.
		_ = c.Close()
		time.Sleep(time.Minute)
		if got := recorder.takeRecordedCalls(); !slices.Contains(got, "unsubscribed") {
			t.Errorf("got %q", got)
		}
	})
}

// TestHookCallsArePaired checks over many sessions that each call of Connected is followed by one of Disconnected, and
// each call of Subscribed by one of Unsubscribed.
func TestHookCallsArePaired(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	openSessions, openSubs := map[string]int{}, map[string]int{}
	hookCallCount := 0
	adjustOpenCount := func(openCountByID map[string]int, id string, delta int) {
		mu.Lock()
		defer mu.Unlock()
		if openCountByID[id] += delta; openCountByID[id] < 0 || openCountByID[id] > 1 {
			t.Errorf("%s is open %d times", id, openCountByID[id])
		}
		hookCallCount++
	}
	hooks := connector.Hooks{
		Connected:    func(s *connector.Session) { adjustOpenCount(openSessions, s.ID(), 1) },
		Disconnected: func(s *connector.Session, _ error) { adjustOpenCount(openSessions, s.ID(), -1) },
		Subscribed: func(s *connector.Session, c connector.ConnectionSubscription) {
			adjustOpenCount(openSubs, s.ID()+c.ID, 1)
		},
		Unsubscribed: func(s *connector.Session, c connector.ConnectionSubscription) {
			adjustOpenCount(openSubs, s.ID()+c.ID, -1)
		},
	}
	clientCount := tier.Pick(400, 10_000)
	srv := startNode(t, func(cfg *connector.Config) { cfg.Hooks, cfg.Logger = hooks, nil })
	for n := range clientCount {
		c := srv.dialUnbuffered()
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic/a", "receipt", "1")
		switch n % 4 {
		case 0:
			c.ExpectReceipt("1")
			c.SendWithReceipt("DISCONNECT")
		case 1:
			c.ExpectReceipt("1")
			c.SendCommand("NONSENSE")
			c.ExpectFrame("ERROR")
		case 2:
			c.ExpectReceipt("1")
			c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		}
		_ = c.Close()
	}
	// A shutdown could overtake the last SUBSCRIBE frames.
	poll.True(t, "all sessions have ended", func() bool { return srv.SessionCount() == 0 })
	srv.Stop()
	if hookCallCount != 4*clientCount {
		t.Errorf("got %d calls, want %d", hookCallCount, 4*clientCount)
	}
	for _, n := range slices.Concat(slices.Collect(maps.Values(openSessions)), slices.Collect(maps.Values(openSubs))) {
		if n != 0 {
			t.Fatal("a session or subscription is still open")
		}
	}
}
