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

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/tier"
)

// diary has what hooks were told, in order.
type diary struct {
	mu    sync.Mutex
	lines []string
}

func (d *diary) note(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, fmt.Sprintf(format, args...))
}

// take returns what was noted since the last call.
func (d *diary) take() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	lines := d.lines
	d.lines = nil
	return lines
}

func (d *diary) want(t *testing.T, want ...string) {
	t.Helper()
	if got := d.take(); !slices.Equal(got, want) {
		t.Errorf("the hooks were told\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// watching are hooks that note everything.
func (d *diary) watching() connector.Hooks {
	return connector.Hooks{
		Connected: func(s *connector.Session) { d.note("connected %s over %s", s.User().Name, s.Transport()) },
		Disconnected: func(s *connector.Session, err error) {
			d.note("disconnected %s %v", s.User().Name, err)
		},
		Subscribed: func(_ *connector.Session, c connector.ConnectionSubscription) {
			d.note("subscribed %s %s", c.ID, c.Destination)
		},
		Unsubscribed: func(_ *connector.Session, c connector.ConnectionSubscription) {
			d.note("unsubscribed %s %s", c.ID, c.Destination)
		},
		Settled: func(_ *connector.Session, c connector.ConnectionSubscription, id string, ack bool) {
			d.note("settled %s %t %t", c.ID, id != "", ack)
		},
		Dropped: func(_ *connector.Session, c connector.ConnectionSubscription, n int) {
			d.note("dropped %s %d", c.ID, n)
		},
	}
}

func TestHooksWatchASession(t *testing.T) {
	t.Parallel()
	var d diary
	inMemory(t, func(cfg *connector.Config) { cfg.Hooks = d.watching() }, func(t *testing.T, g *node) {
		c := g.pipe()
		c.Login("login", "ann")
		d.want(t, "connected ann over tcp")
		c.Subscribe("1", "/topic/a")
		c.Subscribe("2", "/queue/b", "ack", "client-individual")
		d.want(t, "subscribed 1 /topic/a", "subscribed 2 /queue/b")
		for _, body := range []string{"x", "y", "z"} {
			publish(t, g.Server.Server, "/queue/b", nil, body)
		}
		first, second, third := c.ExpectMessage("x"), c.ExpectMessage("y"), c.ExpectMessage("z")
		c.SendWithReceipt("ACK", "id", first.Get("ack"))
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendWithReceipt("ACK", "id", second.Get("ack"), "transaction", "t")
		d.want(t, "settled 2 true true")
		c.SendWithReceipt("COMMIT", "transaction", "t")
		c.SendWithReceipt("NACK", "id", third.Get("ack"), "x-delay", "1000000")
		d.want(t, "settled 2 true true", "settled 2 true false")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		d.want(t, "unsubscribed 1 /topic/a")
		c.SendWithReceipt("DISCONNECT")
		_ = c.Close()
		synctest.Wait()
		d.want(t, "unsubscribed 2 /queue/b", "disconnected ann <nil>")

		if err := g.Publish(t.Context(), "/topic/a", nil, nil); err != nil {
			t.Error(err)
		}
		d.want(t) // The program's own session has none.
	})
}

// TestDisconnectedSaysWhy ends sessions in every way.
func TestDisconnectedSaysWhy(t *testing.T) {
	t.Parallel()
	why := make(chan error, 1)
	hooks := connector.Hooks{Disconnected: func(_ *connector.Session, err error) { why <- err }}
	inMemory(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, g *node) {
		var told *connector.ClientError
		for _, tt := range []struct {
			name string
			end  func(*client)
			want func(error) bool
		}{
			{"DISCONNECT", func(c *client) { c.SendWithReceipt("DISCONNECT") }, func(err error) bool { return err == nil }},
			{"close", func(c *client) { _ = c.Close() }, func(err error) bool { return errors.Is(err, io.EOF) }},
			{"ERROR", func(c *client) { c.SendCommand("NONSENSE"); c.ExpectFrame("ERROR") }, func(err error) bool { return errors.As(err, &told) }},
			{"operator", func(c *client) { g.kick(c); c.ExpectFrame("ERROR") }, func(err error) bool { return errors.As(err, &told) }},
			{"silence", func(c *client) { time.Sleep(3 * time.Second) }, func(err error) bool { return err != nil && strings.Contains(err.Error(), "silent") }},
		} {
			c := g.pipe()
			c.Login("heart-beat", "1000,0")
			synctest.Wait() // Until the session reads: a closed pipe, unlike a socket, refuses a deadline.
			tt.end(c)
			_ = c.Close()
			if err := <-why; !tt.want(err) {
				t.Errorf("%s: got %v", tt.name, err)
			}
		}
		c := g.pipe()
		c.SendCommand("CONNECT", "accept-version", "9")
		c.ExpectFrame("ERROR")
		_ = c.Close()
		last := g.pipe()
		last.Login()
		go func() { _, _ = last.Read(time.Hour) }()
		g.stop()
		if err := <-why; !errors.Is(err, connector.ErrStopped) {
			t.Errorf("Shutdown: got %v", err)
		}
		select {
		case err := <-why:
			t.Errorf("a session that had no CONNECTED was told of: %v", err)
		default:
		}
	})
}

// TestHooksDecide lets in, allows, changes, handles and refuses.
func TestHooksDecide(t *testing.T) {
	t.Parallel()
	hooks := connector.Hooks{
		Login: func(_ context.Context, l *connector.Login) (*connector.User, error) {
			if l.Passcode.Reveal() != "right" || l.Headers["passcode"] != "" || l.Headers["room"] != "7" || l.Request != nil || l.TLS != nil {
				return nil, connector.Refuse("who are you, " + l.Name + "?")
			}
			return &connector.User{Name: "user " + l.Name, Metadata: map[string]string{"role": "guest", "version": "9", "evil": "a\nb:c", "of": l.Host}}, nil
		},
		Allow: func(_ context.Context, s *connector.Session, a authz.Action, destination string) error {
			s.User().Metadata["asked"] += a.String() + " "
			if strings.HasPrefix(destination, "/topic/secret") {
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
	inMemory(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, g *node) {
		login := []string{"login", "ann", "passcode", "right", "room", "7", "host", "h"}
		c := g.pipe()
		f := c.Login(login...)
		if f.Get("role") != "guest" || f.Get("of") != "h" || f.Get("version") != "1.2" || f.Get("evil") != "" || f.Get("session") != "user_ann" {
			t.Errorf("got %s", f)
		}
		c.Subscribe("1", "/topic/a")
		c.Publish("/topic/a", "hello", "private", "1", "kept", "2", "id", "3", "receipt", "r")
		got := c.ExpectMessage("hello!")
		c.ExpectReceipt("r")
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
		for _, do := range []string{"SEND", "SUBSCRIBE"} {
			c := g.pipe()
			c.Login(login...)
			c.SendCommand(do, "destination", "/topic/secret/plan", "id", "1")
			c.ExpectError("that is secret")
		}
		c = g.pipe()
		c.SendCommand("CONNECT", "accept-version", "1.2", "login", "bob", "passcode", "wrong")
		c.ExpectError("who are you, bob?")
	})
}

// badly are the ways in which a hook can fail. Each is a decision that lets nothing in.
var badly = map[string]func() error{
	"panic":       func() error { panic("boom") },
	"error":       func() error { return errors.New("the database at db1 is away") },
	"end of file": func() error { return fmt.Errorf("reading: %w", io.EOF) },
	"typed nil": func() error {
		var e *connector.ClientError
		return e
	},
	"panic in Error": func() error { return (*brokenError)(nil) },
}

type brokenError struct{ text string }

func (e *brokenError) Error() string { return e.text }

func TestHooksThatFail(t *testing.T) {
	t.Parallel()
	for name, fail := range badly {
		t.Run(name, func(t *testing.T) {
			for hook, hooks := range map[string]connector.Hooks{
				"Login": {Login: func(context.Context, *connector.Login) (*connector.User, error) {
					return &connector.User{Name: "root"}, fail()
				}},
				"Allow": {Allow: func(context.Context, *connector.Session, authz.Action, string) error { return fail() }},
				"Send":  {Send: func(context.Context, *connector.Session, *connector.Message) error { return fail() }},
			} {
				refusesAll(t, hook, hooks)
			}
		})
	}
}

// TestHooksThatReturnRubbish, each in its own way.
func TestHooksThatReturnRubbish(t *testing.T) {
	t.Parallel()
	for _, user := range []*connector.User{nil, {Name: "role:admin"}, {Name: "a\nb"}, {Name: "\xff"}, {Name: strings.Repeat("x", 257)}, {Name: "*"}} {
		refusesAll(t, "Login", connector.Hooks{Login: func(context.Context, *connector.Login) (*connector.User, error) { return user, nil }})
	}
	for _, spoil := range []func(*connector.Message){
		func(m *connector.Message) { m.Destination = "/topic/other" },
		func(m *connector.Message) { m.Headers["destination"] = "/topic/other" },
		func(m *connector.Message) { m.Headers["receipt"] = "x" },
		func(m *connector.Message) { m.Headers["a"] = "\x00\nERROR\n" },
		func(m *connector.Message) { m.Headers[""] = "x" },
		func(m *connector.Message) { m.Body = make([]byte, 5<<20) },
	} {
		refusesAll(t, "Send", connector.Hooks{Send: func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			spoil(m)
			return nil
		}})
	}
	refusesAll(t, "Allow", connector.Hooks{Allow: func(context.Context, *connector.Session, authz.Action, string) error { return connector.ErrHandled }})
	// Nil maps are no fault.
	hooks := connector.Hooks{
		Login: func(context.Context, *connector.Login) (*connector.User, error) { return &connector.User{}, nil },
		Send: func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			m.Headers, m.Body = nil, nil
			return nil
		},
	}
	inMemory(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, g *node) {
		c := g.dial()
		c.Subscribe("1", "/topic/a")
		c.Publish("/topic/a", "gone", "x", "1")
		if f := c.ExpectMessage(""); f.Get("x") != "" {
			t.Errorf("got %s", f)
		}
	})
}

// refusesAll shows that a hook that fails lets nothing happen, is logged, and tells the client nothing.
func refusesAll(t *testing.T, hook string, hooks connector.Hooks) {
	t.Helper()
	inMemory(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, g *node) {
		var seen received = make(chan connector.Message, 1)
		subscribe(t, g.Server.Server, "/topic/a", nil, seen.handle)
		c := g.pipe()
		if hook == "Login" {
			c.SendCommand("CONNECT", "accept-version", "1.2")
		} else {
			c.Login()
			c.Publish("/topic/a", "x")
		}
		if f := c.ExpectError("internal error"); f.Get("message") != "internal error" || string(f.Body) != "internal error" {
			t.Errorf("%s: got %s", hook, f)
		}
		synctest.Wait()
		if len(seen) > 0 {
			t.Errorf("%s: the message was sent", hook)
		}
		if log := g.Log.String(); !strings.Contains(log, hook) {
			t.Errorf("the log does not tell of the hook %s:\n%s", hook, log)
		}
	})
}

// TestWatchingHooksThatFail harm nobody.
func TestWatchingHooksThatFail(t *testing.T) {
	t.Parallel()
	hooks := connector.Hooks{
		Connected:    func(*connector.Session) { panic("Connected") },
		Disconnected: func(*connector.Session, error) { panic("Disconnected") },
		Subscribed:   func(*connector.Session, connector.ConnectionSubscription) { panic("Subscribed") },
		Unsubscribed: func(*connector.Session, connector.ConnectionSubscription) { panic("Unsubscribed") },
		Settled:      func(*connector.Session, connector.ConnectionSubscription, string, bool) { panic("Settled") },
	}
	inMemory(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, g *node) {
		c := g.dial()
		c.Subscribe("1", "/topic/a", "ack", "client")
		c.Publish("/topic/a", "x")
		c.SendWithReceipt("ACK", "id", c.ExpectMessage("x").Get("ack"))
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		c.SendWithReceipt("DISCONNECT")
		_ = c.Close()
		synctest.Wait()
		log := g.Log.String()
		for _, name := range []string{"Connected", "Disconnected", "Subscribed", "Unsubscribed", "Settled"} {
			if !strings.Contains(log, `"panic":"`+name+`"`) {
				t.Errorf("the panic of %s is not in the log", name)
			}
		}
	})
}

// TestSlowHooks has each hook block for 9 s: the clients of tests give up after 10. Only its own session waits, and nothing is lost.
func TestSlowHooks(t *testing.T) {
	t.Parallel()
	const blocked = 9 * time.Second
	slow := func(s *connector.Session) {
		if s.User().Name == "slow" {
			time.Sleep(blocked)
		}
	}
	for name, hooks := range map[string]connector.Hooks{
		"Login": {Login: func(_ context.Context, l *connector.Login) (*connector.User, error) {
			if l.Name == "slow" {
				time.Sleep(blocked)
			}
			return &connector.User{Name: l.Name}, nil
		}},
		"Allow":        {Allow: func(_ context.Context, s *connector.Session, _ authz.Action, _ string) error { slow(s); return nil }},
		"Send":         {Send: func(_ context.Context, s *connector.Session, _ *connector.Message) error { slow(s); return nil }},
		"Connected":    {Connected: slow},
		"Disconnected": {Disconnected: func(s *connector.Session, _ error) { slow(s) }},
		"Subscribed":   {Subscribed: func(s *connector.Session, _ connector.ConnectionSubscription) { slow(s) }},
		"Unsubscribed": {Unsubscribed: func(s *connector.Session, _ connector.ConnectionSubscription) { slow(s) }},
		"Settled":      {Settled: func(s *connector.Session, _ connector.ConnectionSubscription, _ string, _ bool) { slow(s) }},
	} {
		t.Run(name, func(t *testing.T) {
			inMemory(t, func(cfg *connector.Config) { cfg.Hooks = hooks }, func(t *testing.T, g *node) {
				begun := time.Now()
				done := make(chan time.Duration, 1)
				go func() {
					life(g, "slow")
					done <- time.Since(begun)
				}()
				for range 100 {
					life(g, "quick")
				}
				if took := time.Since(begun); took > 0 { // In a bubble time passes only while everybody waits.
					t.Errorf("others took %v while a hook blocked", took)
				}
				if took := <-done; took < blocked {
					t.Errorf("the session took %v, less than its hook", took)
				}
			})
		})
	}
}

// life is a whole session.
func life(g *node, login string) {
	c := g.pipe()
	c.Login("login", login)
	c.Subscribe("1", "/topic/"+login, "ack", "client-individual")
	c.Publish("/topic/"+login, "x")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage("x").Get("ack"))
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	c.SendWithReceipt("DISCONNECT")
	if login == "slow" {
		if err := c.ExpectClose(poll.Timeout); err != nil {
			g.t.Error(err)
		}
	}
	_ = c.Close()
}

// TestDroppedIsTold, all of it, while nobody who delivers waits for the hook.
func TestDroppedIsTold(t *testing.T) {
	t.Parallel()
	var d diary
	lost := 0
	hooks := d.watching()
	hooks.Dropped = func(_ *connector.Session, c connector.ConnectionSubscription, n int) {
		time.Sleep(10 * time.Second)
		lost += n // The hooks of a session run one after the other.
		if n == 0 || c.ID != "1" {
			t.Errorf("got %d of %+v", n, c)
		}
		panic("that harms nobody either")
	}
	hooks.Unsubscribed = func(_ *connector.Session, c connector.ConnectionSubscription) {
		if uint64(lost) != c.Dropped || lost == 0 {
			t.Errorf("%d messages were told of, %d dropped", lost, c.Dropped)
		}
		d.note("unsubscribed")
	}
	inMemory(t, func(cfg *connector.Config) {
		cfg.Hooks = hooks
		cfg.Limits.SlowConsumer, cfg.Limits.Body, cfg.Limits.PendingBytes, cfg.Limits.WriteStall = "drop", 64<<10, 256<<10, time.Hour
	}, func(t *testing.T, g *node) {
		c := g.dial()
		c.Subscribe("1", "/topic/a")
		begun := time.Now()
		for range 50 {
			if err := g.Publish(t.Context(), "/topic/a", nil, make([]byte, 60<<10)); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(begun); took > 0 {
			t.Errorf("publishing took %v", took)
		}
		_ = c.Close()
		time.Sleep(time.Minute)
		if got := d.take(); !slices.Contains(got, "unsubscribed") {
			t.Errorf("got %q", got)
		}
	})
}

// TestTenThousandComeAndGo pairs Connected and Disconnected, and what they subscribe to.
func TestTenThousandComeAndGo(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	open, subs := map[string]int{}, map[string]int{}
	total := 0
	count := func(of map[string]int, id string, n int) {
		mu.Lock()
		defer mu.Unlock()
		if of[id] += n; of[id] < 0 || of[id] > 1 {
			t.Errorf("%s is open %d times", id, of[id])
		}
		total++
	}
	hooks := connector.Hooks{
		Connected:    func(s *connector.Session) { count(open, s.ID(), 1) },
		Disconnected: func(s *connector.Session, _ error) { count(open, s.ID(), -1) },
		Subscribed:   func(s *connector.Session, c connector.ConnectionSubscription) { count(subs, s.ID()+c.ID, 1) },
		Unsubscribed: func(s *connector.Session, c connector.ConnectionSubscription) { count(subs, s.ID()+c.ID, -1) },
	}
	clients := tier.Pick(400, 2_000, 10_000)
	inMemory(t, func(cfg *connector.Config) { cfg.Hooks, cfg.Logger = hooks, nil }, func(t *testing.T, g *node) {
		for n := range clients {
			c := g.pipe()
			c.Login()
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
	})
	if total != 4*clients {
		t.Errorf("got %d calls, want %d", total, 4*clients)
	}
	for _, n := range slices.Concat(slices.Collect(maps.Values(open)), slices.Collect(maps.Values(subs))) {
		if n != 0 {
			t.Fatal("some are still open")
		}
	}
}
