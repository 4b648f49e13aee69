package connector_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestDisconnectUser(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		loginStarted, finishLogin := make(chan struct{}), make(chan struct{})
		first, second, _ := startNodePair(t, func(cfg *connector.Config) {
			cfg.Hooks.Login = func(_ context.Context, l *connector.Login) (*connector.User, error) {
				if l.Headers["slow"] != "" {
					loginStarted <- struct{}{}
					<-finishLogin
				}
				return &connector.User{Name: l.Name}, nil
			}
		})
		startLogin := func(srv *node, name string) *rig.Client {
			c := srv.Dial(rig.DialOptions{})
			c.SendCommand("CONNECT", "accept-version", "1.2", "login", name, "slow", "true")
			<-loginStarted
			return c
		}
		annClients := []*rig.Client{
			first.dialAs("ann").Client, second.dialAs("ann").Client, second.dialAs("ann").Client,
			startLogin(first, "ann"), startLogin(second, "ann"),
		}
		bob, slowBob := second.dialAs("bob"), startLogin(second, "bob")
		// The context of a hook is canceled if the hook disconnects its own user.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if n, err := first.DisconnectUser(ctx, "eve", ""); n != 0 || err != nil {
			t.Errorf("for an absent user: got %d, %v", n, err)
		}
		if n, err := first.DisconnectUser(ctx, "ann", "logged out"); n != 3 || err != nil {
			t.Errorf("got %d, %v, want 3 sessions", n, err)
		}
		close(finishLogin)
		for _, c := range annClients {
			c.ExpectError("logged out")
		}
		slowBob.ExpectFrame("CONNECTED")
		bob.ExpectIdle()
		second.dialAs("ann").ExpectIdle()
		if _, err := first.DisconnectUser(ctx, "", ""); err == nil {
			t.Error("an empty name was accepted")
		}
	})
}

// TestUnresponsiveAndCrashedNode checks that a connected but silent node is reported. After that node crashes, calls
// must not wait for it. A native client simulates the node.
func TestUnresponsiveAndCrashedNode(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, nc := startWithNativeClient(t, nil)
		srv.dialAs("ann")
		probeSub, err := nc.SubscribeSync("_natstomp.nodes.name.silent")
		if err == nil {
			err = nc.PublishMsg(&nats.Msg{Subject: "_natstomp.nodes.here", Header: nats.Header{"Natstomp-Node": {"silent"}}})
		}
		if err != nil {
			t.Fatal(err)
		}
		var noResponse *connector.NoResponseError
		poll.True(t, "Presence returns a partial result and names the node", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			users, err := srv.Presence(ctx)
			return len(users) == 1 && errors.As(err, &noResponse) && slices.Equal(noResponse.Nodes, []string{"silent"})
		})
		srv.dialAs("bob")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if n, err := srv.DisconnectUser(ctx, "bob", ""); n != 1 || !errors.As(err, &noResponse) || !slices.Contains(noResponse.Nodes, "silent") {
			t.Errorf("DisconnectUser: got %d, %v", n, err)
		}
		// A flush proves that NATS has removed the subscription. After a real crash, it does so when the socket closes.
		if err := errors.Join(probeSub.Unsubscribe(), nc.Flush()); err != nil {
			t.Fatal(err)
		}
		if users, err := srv.Presence(t.Context()); len(users) != 1 || err != nil {
			t.Errorf("after the crash: got %v, %v", users, err)
		}
	})
}

func TestPublishToUserThroughExchanges(t *testing.T) {
	t.Parallel()
	first, second, _ := startNodePair(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "x", Bindings: []connector.ExchangeBinding{
			{Key: "k", To: []string{"/user/topic/t", "/topic/t", "queue://q", "/user/queue/q", "/topic-store/s", "/exchange/f/k"}},
		}}}
		cfg.Exchanges = map[string]func(*connector.Message) []string{"f": func(m *connector.Message) []string {
			if m.Headers["to"] == "" || m.Destination != "/exchange/f/k" || m.Session != nil {
				panic("unexpected message")
			}
			return []string{m.Headers["to"]}
		}}
	})
	localAnn, remoteAnn, bob := first.dialAs("ann"), second.dialAs("ann"), first.dialAs("bob")
	for _, c := range []*client{localAnn, remoteAnn, bob} {
		for _, destination := range []string{"/user/>", "/topic/t", "/exchange/x/k"} {
			c.Subscribe(destination, destination)
		}
	}
	bob.Subscribe("q", "/queue/q")
	bob.Subscribe("s", "/topic-store/s")
	expectCopies := func(c *client, body string) {
		t.Helper()
		want := strings.Fields("/exchange/x/k /topic/t /user/exchange/x/k /user/queue/f /user/queue/q /user/topic-store/s /user/topic/t")
		var got []string
		for range want {
			got = append(got, c.ExpectMessage(body).Get("destination"))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, to := range []string{"", "/query/a", "/exchange/f/k"} { // A panic, an invalid target and a loop.
		if n, err := first.PublishToUser(t.Context(), "ann", "/exchange/x/k", map[string]string{"to": to}, nil); n != 0 || err == nil {
			t.Errorf("with the target %q: got %d, %v", to, n, err)
		}
	}
	headers := map[string]string{"to": "/queue/f"}
	if n, err := first.PublishToSession(t.Context(), second.Connections()[0].ID, "/exchange/x/k", headers, []byte("session")); n != 0 || err != nil {
		t.Errorf("PublishToSession: got %d, %v", n, err)
	}
	expectCopies(remoteAnn, "session")
	if n, err := first.PublishToUser(t.Context(), "ann", "/exchange/x/k", headers, []byte("user")); n != 7 || err != nil {
		t.Errorf("PublishToUser: got %d, %v", n, err)
	}
	expectCopies(localAnn, "user")
	expectCopies(remoteAnn, "user")
	for _, destination := range []string{"/queue/q", "/topic-store/s"} {
		publish(t, first.Server.Server, destination, nil, "public")
		bob.ExpectMessage("public")
	}
	for _, c := range []*client{localAnn, remoteAnn, bob} {
		c.ExpectIdle()
	}
}
