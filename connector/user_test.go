package connector_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/tier"
)

// natives starts a server whose NATS has a port, and returns a native client of it.
func natives(t *testing.T, change func(*connector.Config)) (*node, *nats.Conn) {
	t.Helper()
	g := start(t, func(cfg *connector.Config) {
		cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.Durability = "127.0.0.1:0", "memory"
		if change != nil {
			change(cfg)
		}
	})
	nc, _ := natstest.Connect(t, g.Status().NATS.ClientAddress)
	return g, nc
}

// as connects a client under a name.
func (g *node) as(login string) *client {
	g.t.Helper()
	return &client{rig.Connect(g.t, g.ListenerAddr("tcp"), "login", login), g.t}
}

func TestUserDestinations(t *testing.T) {
	t.Parallel()
	g, nc := natives(t, nil)
	phone, laptop, lee := g.as("ann"), g.as("ann"), g.as("ann.lee")
	for _, c := range []*client{phone, laptop, lee} {
		c.Subscribe("1", "/user/queue/events")
	}
	all := func(text string) {
		t.Helper()
		for _, c := range []*client{phone, laptop} {
			if f := c.ExpectMessage(text); f.Get("destination") != "/user/queue/events" || f.Get("subscription") != "1" || f.Get("x") != "1" {
				t.Errorf("got %s", f)
			}
		}
	}
	heard, err := nc.SubscribeSync("stomp.user.>")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	hears := func(subject, body string) {
		t.Helper()
		if m, err := heard.NextMsg(poll.Timeout); err != nil || m.Subject != subject || string(m.Data) != body {
			t.Errorf("a native client got %v, %v", m, err)
		}
	}

	if n, err := g.PublishToUser(t.Context(), "ann", "/queue/events", map[string]string{"x": "1"}, []byte("program")); n != 2 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	all("program")
	hears("stomp.user.ann.queue.events", "program")

	if err := nc.PublishMsg(&nats.Msg{Subject: "stomp.user.ann.queue.events", Header: nats.Header{"x": {"1"}}, Data: []byte("native")}); err != nil {
		t.Fatal(err)
	}
	all("native")
	hears("stomp.user.ann.queue.events", "native")

	phone.Publish("/user/queue/events", "own", "x", "1")
	all("own")
	lee.Publish("/user/queue/events", "lee")
	lee.ExpectMessage("lee")
	hears("stomp.user.ann.queue.events", "own")
	hears("stomp.user.ann%2Elee.queue.events", "lee")

	if n, err := g.PublishToUser(t.Context(), "nobody", "/queue/events", nil, nil); n != 0 || err != nil {
		t.Errorf("to nobody: got %d, %v", n, err)
	}
	for _, c := range []*client{phone, laptop, lee} {
		c.ExpectIdle()
	}
}

// TestPublishToUserOnTopics reaches those of the user's subscriptions that are to the topic, as well as those to /user.
func TestPublishToUserOnTopics(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, nil)
	ann, bob := g.as("ann"), g.as("bob")
	got := make(received, 1)
	subscribe(t, g.Server.Server, "/topic/>", nil, got.handle)
	for id, to := range []string{"/topic/news/eu", "/topic/news/>", "/topic/news/eu/>", "/user/topic/news/eu", "/user/topic/*/eu", "/user/>", "/topic/news", "/queue/news/eu"} {
		ann.Subscribe(fmt.Sprint(id), to, "selector", map[bool]string{true: "x = 1"}[strings.HasPrefix(to, "/topic/")])
		bob.Subscribe(fmt.Sprint(id), to)
	}
	n, err := g.PublishToUser(t.Context(), "ann", "/topic/news/eu", map[string]string{"x": "1"}, []byte("hello"))
	if n != 6 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	var where []string
	for range 6 {
		f := ann.ExpectMessage("hello")
		where = append(where, f.Get("subscription")+f.Get("destination"))
	}
	slices.Sort(where)
	want := []string{"0/topic/news/eu", "1/topic/news/eu", "2/topic/news/eu", "3/user/topic/news/eu", "4/user/topic/news/eu", "5/user/topic/news/eu"}
	if !slices.Equal(where, want) {
		t.Errorf("got %q, want %q", where, want)
	}
	if n, err := g.PublishToUser(t.Context(), "ann", "/topic/news/eu", nil, nil); n != 3 || err != nil {
		t.Errorf("without x the selectors take %d, %v", n, err)
	}
	bob.ExpectIdle()
	got.none(t)
}

func TestPublishToSession(t *testing.T) {
	t.Parallel()
	g, nc := natives(t, nil)
	heard, err := nc.SubscribeSync("stomp.>")
	if err != nil {
		t.Fatal(err)
	}
	first, second := g.as("ann"), g.as("ann")
	first.Subscribe("1", "/user/queue/events")
	second.Subscribe("1", "/user/queue/events")
	second.Subscribe("2", "/topic/a")
	ids := g.Connections()
	for _, to := range []string{"/queue/events", "/topic/a"} {
		if n, err := g.PublishToSession(t.Context(), ids[1].ID, to, nil, []byte(to)); n != 1 || err != nil {
			t.Errorf("%s: got %d, %v", to, n, err)
		}
		second.ExpectMessage(to)
	}
	if n, err := g.PublishToSession(t.Context(), "AAAAAAAAAAAA", "/queue/events", nil, nil); n != 0 || err != nil {
		t.Errorf("to nobody: got %d, %v", n, err)
	}
	first.ExpectIdle()
	if m, err := heard.NextMsg(1); err == nil {
		t.Errorf("a native client got %v", m)
	}
}

func TestRefusalsOfUserDestinations(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, nil)
	for _, do := range []string{"SEND", "SUBSCRIBE"} {
		c := g.as("")
		c.SendCommand(do, "destination", "/user/queue/events", "id", "1")
		c.ExpectError("no login")
	}
	for header, value := range map[string]string{"x-group": "g", "durable-subscription-name": "d", "x-start": "first", "browser": "true"} {
		c := g.as("ann")
		c.SendCommand("SUBSCRIBE", "destination", "/user/queue/events", "id", "1", header, value)
		c.ExpectError("header " + header)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var told *connector.ClientError
	for _, tt := range []struct {
		ctx         context.Context
		user, to    string
		headers     map[string]string
		body        int
		want        string
		clientError bool
	}{
		{t.Context(), "", "/queue/a", nil, 0, "no name", false},
		{t.Context(), "ann", "/queue//a", nil, 0, "/queue//a", true},
		{t.Context(), "ann", "/topic/*", nil, 0, "wildcard", true},
		{t.Context(), "ann", "/queue/a", map[string]string{"destination": "x"}, 0, "header destination", false},
		{t.Context(), "ann", "/queue/a", nil, 5 << 20, "limits.body", true},
		{t.Context(), strings.Repeat("@", 400), "/queue/a", nil, 0, "1024", true},
		{ended, "ann", "/queue/a", nil, 0, "canceled", false},
	} {
		_, err := g.PublishToUser(tt.ctx, tt.user, tt.to, tt.headers, make([]byte, tt.body))
		if err == nil || !strings.Contains(err.Error(), tt.want) || errors.As(err, &told) != tt.clientError {
			t.Errorf("%.20q %s: got %v, want %q", tt.user, tt.to, err, tt.want)
		}
	}
	g.stop()
	if _, err := g.PublishToUser(t.Context(), "ann", "/queue/a", nil, nil); !errors.Is(err, connector.ErrStopped) {
		t.Errorf("after Shutdown: got %v", err)
	}
}

// TestUsersOfTwoNodes has five connections of one user on two nodes of one NATS.
func TestUsersOfTwoNodes(t *testing.T) {
	t.Parallel()
	first, nc := natives(t, nil)
	second := start(t, func(cfg *connector.Config) { cfg.NATS.URL = nc.ConnectedUrl() })
	var anns []*client
	for i := range 5 {
		c := []*node{first, second}[i%2].as("ann")
		c.Subscribe("1", "/user/queue/events")
		c.Subscribe("2", "/topic/news")
		anns = append(anns, c)
	}
	bob := second.as("bob")
	bob.Subscribe("2", "/topic/news")
	all := func(text string) {
		t.Helper()
		for _, c := range anns {
			c.ExpectMessage(text)
		}
	}
	for _, to := range []string{"/queue/events", "/topic/news"} {
		if n, err := first.PublishToUser(t.Context(), "ann", to, nil, []byte("1"+to)); n != 3 || err != nil {
			t.Errorf("the first node reached %d of its own, %v", n, err)
		}
		all("1" + to)
		if n, err := second.PublishToUser(t.Context(), "ann", to, nil, []byte("2"+to)); n != 2 || err != nil {
			t.Errorf("the second node reached %d of its own, %v", n, err)
		}
		all("2" + to)
	}
	anns[0].Publish("/user/queue/events", "own")
	all("own")
	for _, s := range second.Connections() {
		n, err := first.PublishToSession(t.Context(), s.ID, "/topic/news", nil, []byte(s.ID))
		if n != 0 || err != nil {
			t.Errorf("got %d, %v", n, err)
		}
	}
	for i, s := range second.Connections() {
		[]*client{anns[1], anns[3], bob}[i].ExpectMessage(s.ID)
	}
	for _, c := range append(anns, bob) {
		c.ExpectIdle()
	}
}

// TestPresenceAndDisconnectOfTwoNodes sees and ends sessions of either node from the other.
func TestPresenceAndDisconnectOfTwoNodes(t *testing.T) {
	tier.Full(t) // Shutdown waits one second for clients that are still connected.
	t.Parallel()
	first, nc := natives(t, nil)
	second := start(t, func(cfg *connector.Config) { cfg.NATS.URL = nc.ConnectedUrl() })
	ann, _, bob, _ := first.as("ann"), second.as("ann"), second.as("bob"), second.as("")
	wantUsers := func(want ...string) {
		t.Helper()
		for _, g := range []*node{first, second} {
			if g.Ready() != nil {
				continue
			}
			poll.Until(t, func() error { // A node that has just begun is known a moment later.
				users, err := g.Presence(t.Context())
				if err != nil {
					return err
				}
				var got []string
				for _, names := range users {
					got = append(got, strings.Join(names, " "))
				}
				if slices.Sort(got); !slices.Equal(got, want) {
					return fmt.Errorf("got the users %q, want %q", got, want)
				}
				return nil
			})
		}
	}
	wantUsers("ann", "ann bob")
	for _, c := range []struct {
		from *node
		of   *node
		end  *client
		text string
	}{{first, second, bob, "you were rude, bob"}, {second, first, ann, ""}} {
		found, err := c.from.Disconnect(t.Context(), c.of.idOf(c.end), c.text)
		if !found || err != nil {
			t.Errorf("got %t, %v", found, err)
		}
		if c.text != "" {
			c.end.ExpectError(c.text)
		} else if err := c.end.ExpectClose(poll.Timeout); err != nil {
			t.Errorf("with an empty text: %v", err)
		}
	}
	wantUsers("", "ann")
	if found, err := first.Disconnect(t.Context(), "AAAAAAAAAAAA", "x"); found || err != nil {
		t.Errorf("nobody: got %t, %v", found, err)
	}
	second.stop()
	wantUsers("")
	first.stop()
	if _, err := first.Presence(t.Context()); !errors.Is(err, connector.ErrStopped) {
		t.Errorf("after Shutdown: got %v", err)
	}
}
