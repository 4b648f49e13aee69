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
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// startWithNativeClient starts a node whose embedded NATS server listens on a port, and connects a native NATS client
// to it.
func startWithNativeClient(t *testing.T, configure func(*connector.Config)) (*node, *nats.Conn) {
	t.Helper()
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.Durability = "127.0.0.1:0", "memory"
		cfg.NATS.Embedded.Users = []string{"native:secret"}
		if configure != nil {
			configure(cfg)
		}
	})
	nc, _ := natstest.Connect(t, "nats://native:secret@"+srv.Status().NATS.ClientAddress)
	return srv, nc
}

// dialAs connects a client with the given login.
func (srv *node) dialAs(login string) *client {
	srv.t.Helper()
	return &client{rig.Connect(srv.t, srv.ListenerAddr("tcp"), "login", login), srv.t}
}

func TestUserDestinations(t *testing.T) {
	t.Parallel()
	srv, nc := startWithNativeClient(t, nil)
	annPhone, annLaptop, lee := srv.dialAs("ann"), srv.dialAs("ann"), srv.dialAs("ann.lee")
	for _, c := range []*client{annPhone, annLaptop, lee} {
		c.Subscribe("1", "/user/queue/events")
	}
	expectOnBothDevices := func(text string) {
		t.Helper()
		for _, c := range []*client{annPhone, annLaptop} {
			if f := c.ExpectMessage(text); f.Get("destination") != "/user/queue/events" || f.Get("subscription") != "1" || f.Get("x") != "1" {
				t.Errorf("got %s", f)
			}
		}
	}
	nativeSub, err := nc.SubscribeSync("stomp.user.>")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	expectNativeMessage := func(subject, body string) {
		t.Helper()
		if m, err := nativeSub.NextMsg(poll.Timeout); err != nil || m.Subject != subject || string(m.Data) != body {
			t.Errorf("a native client got %v, %v", m, err)
		}
	}

	if n, err := srv.PublishToUser(t.Context(), "ann", "/queue/events", map[string]string{"x": "1"}, []byte("program")); n != 2 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	expectOnBothDevices("program")
	expectNativeMessage("stomp.user.ann.queue.events", "program")

	if err := nc.PublishMsg(&nats.Msg{Subject: "stomp.user.ann.queue.events", Header: nats.Header{"x": {"1"}}, Data: []byte("native")}); err != nil {
		t.Fatal(err)
	}
	expectOnBothDevices("native")
	expectNativeMessage("stomp.user.ann.queue.events", "native")

	annPhone.Publish("/user/queue/events", "own", "x", "1")
	expectOnBothDevices("own")
	lee.Publish("/user/queue/events", "lee")
	lee.ExpectMessage("lee")
	expectNativeMessage("stomp.user.ann.queue.events", "own")
	expectNativeMessage("stomp.user.ann%2Elee.queue.events", "lee")

	if n, err := srv.PublishToUser(t.Context(), "nobody", "/queue/events", nil, nil); n != 0 || err != nil {
		t.Errorf("unknown user: got %d, %v", n, err)
	}
	for _, c := range []*client{annPhone, annLaptop, lee} {
		c.ExpectIdle()
	}
}

// TestPublishToUserOnTopics checks that PublishToUser reaches the user's subscriptions to the topic itself, as well as
// those to the matching /user destination.
func TestPublishToUserOnTopics(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, _ := startWithNativeClient(t, nil)
		ann, bob := srv.dialAs("ann"), srv.dialAs("bob")
		got := make(inbox, 1)
		subscribe(t, srv.Server.Server, "/topic/>", nil, got.handle)
		for id, to := range []string{"/topic/news/eu", "/topic/news/>", "/topic/news/eu/>", "/user/topic/news/eu", "/user/topic/*/eu", "/user/>", "/topic/news", "/queue/news/eu"} {
			ann.Subscribe(fmt.Sprint(id), to, "selector", map[bool]string{true: "x = 1"}[strings.HasPrefix(to, "/topic/")])
			bob.Subscribe(fmt.Sprint(id), to)
		}
		n, err := srv.PublishToUser(t.Context(), "ann", "/topic/news/eu", map[string]string{"x": "1"}, []byte("hello"))
		if n != 6 || err != nil {
			t.Errorf("got %d, %v", n, err)
		}
		var deliveries []string
		for range 6 {
			f := ann.ExpectMessage("hello")
			deliveries = append(deliveries, f.Get("subscription")+f.Get("destination"))
		}
		slices.Sort(deliveries)
		want := []string{"0/topic/news/eu", "1/topic/news/eu", "2/topic/news/eu", "3/user/topic/news/eu", "4/user/topic/news/eu", "5/user/topic/news/eu"}
		if !slices.Equal(deliveries, want) {
			t.Errorf("got %q, want %q", deliveries, want)
		}
		if n, err := srv.PublishToUser(t.Context(), "ann", "/topic/news/eu", nil, nil); n != 3 || err != nil {
			t.Errorf("without the header x: got %d deliveries, %v, want 3", n, err)
		}
		bob.ExpectIdle()
		got.expectEmpty(t)
	})
}

func TestPublishToSession(t *testing.T) {
	t.Parallel()
	srv, nc := startWithNativeClient(t, nil)
	nativeSub, err := nc.SubscribeSync("stomp.>")
	if err != nil {
		t.Fatal(err)
	}
	firstClient, secondClient := srv.dialAs("ann"), srv.dialAs("ann")
	firstClient.Subscribe("1", "/user/queue/events")
	secondClient.Subscribe("1", "/user/queue/events")
	secondClient.Subscribe("2", "/topic/a")
	connections := srv.Connections()
	for _, to := range []string{"/queue/events", "/topic/a"} {
		if n, err := srv.PublishToSession(t.Context(), connections[1].ID, to, nil, []byte(to)); n != 1 || err != nil {
			t.Errorf("%s: got %d, %v", to, n, err)
		}
		secondClient.ExpectMessage(to)
	}
	if n, err := srv.PublishToSession(t.Context(), "AAAAAAAAAAAA", "/queue/events", nil, nil); n != 0 || err != nil {
		t.Errorf("unknown session: got %d, %v", n, err)
	}
	firstClient.ExpectIdle()
	if m, err := nativeSub.NextMsg(1); err == nil {
		t.Errorf("a native client got %v", m)
	}
}

func TestUserDestinationErrors(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, nil)
	for _, command := range []string{"SEND", "SUBSCRIBE"} {
		c := srv.dialAs("")
		c.SendCommand(command, "destination", "/user/queue/events", "id", "1")
		c.ExpectError("no login")
	}
	for header, value := range map[string]string{"x-group": "g", "durable-subscription-name": "d", "x-start": "first", "browser": "true"} {
		c := srv.dialAs("ann")
		c.SendCommand("SUBSCRIBE", "destination", "/user/queue/events", "id", "1", header, value)
		c.ExpectError("header " + header)
	}
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	var clientErr *connector.ClientError
	for _, tt := range []struct {
		ctx             context.Context
		user, to        string
		headers         map[string]string
		bodySize        int
		want            string
		wantClientError bool
	}{
		{t.Context(), "", "/queue/a", nil, 0, "name or session ID is empty", false},
		{t.Context(), "ann", "/queue//a", nil, 0, "/queue//a", true},
		{t.Context(), "ann", "/topic/*", nil, 0, "wildcard", true},
		{t.Context(), "ann", "/queue/a", map[string]string{"destination": "x"}, 0, "header destination", false},
		{t.Context(), "ann", "/queue/a", nil, 5 << 20, "limits.body", true},
		{t.Context(), strings.Repeat("@", 400), "/queue/a", nil, 0, "1024", true},
		{canceledCtx, "ann", "/queue/a", nil, 0, "canceled", false},
	} {
		_, err := srv.PublishToUser(tt.ctx, tt.user, tt.to, tt.headers, make([]byte, tt.bodySize))
		if err == nil || !strings.Contains(err.Error(), tt.want) || errors.As(err, &clientErr) != tt.wantClientError {
			t.Errorf("%.20q %s: got %v, want %q", tt.user, tt.to, err, tt.want)
		}
	}
	srv.Stop()
	if _, err := srv.PublishToUser(t.Context(), "ann", "/queue/a", nil, nil); !errors.Is(err, connector.ErrStopped) {
		t.Errorf("after Shutdown: got %v", err)
	}
}

// TestUserDestinationsAcrossNodes checks delivery to a user who has five connections on two nodes that share a NATS
// server.
func TestUserDestinationsAcrossNodes(t *testing.T) {
	t.Parallel()
	firstNode, nc := startWithNativeClient(t, nil)
	secondNode := startNode(t, func(cfg *connector.Config) { cfg.NATS.URL = nc.ConnectedUrl() })
	var annClients []*client
	for i := range 5 {
		c := []*node{firstNode, secondNode}[i%2].dialAs("ann")
		c.Subscribe("1", "/user/queue/events")
		c.Subscribe("2", "/topic/news")
		annClients = append(annClients, c)
	}
	bob := secondNode.dialAs("bob")
	bob.Subscribe("2", "/topic/news")
	expectOnAllClients := func(text string) {
		t.Helper()
		for _, c := range annClients {
			c.ExpectMessage(text)
		}
	}
	for _, to := range []string{"/queue/events", "/topic/news"} {
		if n, err := firstNode.PublishToUser(t.Context(), "ann", to, nil, []byte("1"+to)); n != 3 || err != nil {
			t.Errorf("the first node reached %d local subscriptions, %v", n, err)
		}
		expectOnAllClients("1" + to)
		if n, err := secondNode.PublishToUser(t.Context(), "ann", to, nil, []byte("2"+to)); n != 2 || err != nil {
			t.Errorf("the second node reached %d local subscriptions, %v", n, err)
		}
		expectOnAllClients("2" + to)
	}
	annClients[0].Publish("/user/queue/events", "own")
	expectOnAllClients("own")
	for _, s := range secondNode.Connections() {
		n, err := firstNode.PublishToSession(t.Context(), s.ID, "/topic/news", nil, []byte(s.ID))
		if n != 0 || err != nil {
			t.Errorf("got %d, %v", n, err)
		}
	}
	for i, s := range secondNode.Connections() {
		[]*client{annClients[1], annClients[3], bob}[i].ExpectMessage(s.ID)
	}
	for _, c := range append(annClients, bob) {
		c.ExpectIdle()
	}
}

// TestPresenceAndDisconnectAcrossNodes checks that each of two nodes can list and disconnect the sessions of the other.
func TestPresenceAndDisconnectAcrossNodes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		firstNode, nc := startWithNativeClient(t, nil)
		secondNode := startNode(t, func(cfg *connector.Config) { cfg.NATS.URL = nc.ConnectedUrl() })
		ann, _, bob, _ := firstNode.dialAs("ann"), secondNode.dialAs("ann"), secondNode.dialAs("bob"), secondNode.dialAs("")
		expectUsers := func(want ...string) {
			t.Helper()
			for _, srv := range []*node{firstNode, secondNode} {
				if srv.Ready() != nil {
					continue
				}
				// Poll, because a node discovers a newly started node only after a short delay.
				poll.Until(t, func() error {
					users, err := srv.Presence(t.Context())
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
		expectUsers("ann", "ann bob")
		for _, tt := range []struct {
			callingNode  *node
			targetNode   *node
			targetClient *client
			text         string
		}{{firstNode, secondNode, bob, "you were rude, bob"}, {secondNode, firstNode, ann, ""}} {
			found, err := tt.callingNode.Disconnect(t.Context(), tt.targetNode.connectionID(tt.targetClient), tt.text)
			if !found || err != nil {
				t.Errorf("got %t, %v", found, err)
			}
			if tt.text != "" {
				tt.targetClient.ExpectError(tt.text)
			} else if err := tt.targetClient.ExpectClose(poll.Timeout); err != nil {
				t.Errorf("with an empty text: %v", err)
			}
		}
		expectUsers("", "ann")
		if found, err := firstNode.Disconnect(t.Context(), "AAAAAAAAAAAA", "x"); found || err != nil {
			t.Errorf("unknown session: got %t, %v", found, err)
		}
		secondNode.Stop()
		expectUsers("")
		firstNode.Stop()
		if _, err := firstNode.Presence(t.Context()); !errors.Is(err, connector.ErrStopped) {
			t.Errorf("after Shutdown: got %v", err)
		}
	})
}
