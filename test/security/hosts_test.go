package security_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// testHosts are the values of the host header. The last name needs escaping in a channel.
var testHosts = []string{"/", "shop", "hr.eu/2 b"}

// startHostServer starts a server with testHosts, on which the user ann may do everything everywhere.
func startHostServer(t *testing.T, configure func(*connector.Config)) *policyServer {
	t.Helper()
	return startPolicyServer(t, "p, ann, *, @*.>, *, allow\n", func(cfg *connector.Config) {
		cfg.Destinations.Hosts, cfg.CloseOnError = testHosts[1:], false
		cfg.Queues.Sessions = []string{"*-user*"}
		if configure != nil {
			configure(cfg)
		}
	})
}

func (s *policyServer) loginTo(host, login string) *rig.Client {
	s.t.Helper()
	c := s.dial("tcp")
	c.Login("login", login, "host", host)
	return c
}

// ask sends a frame with a receipt. It returns the text of the ERROR, if any, and the messages that arrived first.
func (s *policyServer) ask(c *rig.Client, command string, headerPairs ...string) (errorText string, messages []stompclient.Frame) {
	s.t.Helper()
	c.SendCommand(command, append(headerPairs, "receipt", "asked")...)
	return readReceiptOrError(s.t, c)
}

// TestHostsHaveSeparateNames lets one user do the same things in each host, with the same names.
func TestHostsHaveSeparateNames(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, nil)
	longName := strings.Repeat("n", 505)
	for name, test := range map[string]struct {
		subscribe, send []string // a destination, followed by header pairs
	}{
		"topic":             {[]string{"/topic/a.b"}, []string{"/topic/a.b"}},
		"all topics":        {[]string{"/topic/>"}, []string{"/topic/a/b"}},
		"parent topic":      {[]string{"/topic/a/>"}, []string{"/topic/a"}},
		"selector":          {[]string{"/topic/*/b", "selector", "k = 'v'"}, []string{"/topic/a/b", "k", "v"}},
		"group":             {[]string{"/topic/>", "x-group", "g"}, []string{"/topic/a"}},
		"private group":     {[]string{"/topic/>", "x-queue-name", "g"}, []string{"/topic/a"}},
		"queue":             {[]string{"/queue/a"}, []string{"/queue/a", "x-dedup-id", "1"}},
		"longest name":      {[]string{"/queue/" + longName}, []string{"/queue/" + longName}},
		"queue wildcard":    {[]string{"/queue/*/w"}, []string{"/queue/a/w"}},
		"session queue":     {[]string{"/queue/a-user1"}, []string{"/queue/a-user1", "x-dedup-id", "1"}},
		"durable by name":   {[]string{"/topic/d1", "activemq.subscriptionName", "n"}, []string{"/topic/d1"}},
		"durable by queue":  {[]string{"/topic/d2/*", "durable", "true", "x-queue-name", "n"}, []string{"/topic/d2/a"}},
		"durable exchange":  {[]string{"/exchange/e/#.k", "durable", "true"}, []string{"/exchange/e/a.k"}},
		"all stored topics": {[]string{"/topic-store/>", "durable-subscription-name", "all"}, []string{"/topic-store/a/b"}},
		"user":              {[]string{"/user/>"}, []string{"/user/queue/a"}},
	} {
		t.Logf("case %s", name)
		var clients []*rig.Client
		for _, host := range testHosts {
			c := s.loginTo(host, "ann")
			c.Subscribe("1", test.subscribe[0], test.subscribe[1:]...)
			clients = append(clients, c)
		}
		rounds := 1
		if strings.Contains(name, "group") {
			rounds = 16 // A group that spans hosts would lose messages at random.
		}
		for range rounds {
			for _, host := range testHosts {
				sender := s.loginTo(host, "ann")
				sender.PublishWithReceipt(test.send[0], host, test.send[1:]...)
				sender.Close()
			}
			for i, c := range clients {
				if f := c.ExpectMessage(testHosts[i]); f.Get("destination") != test.send[0] {
					t.Errorf("%s: got %s, want the destination %s", name, f, test.send[0])
				}
			}
		}
		for _, c := range clients {
			c.SendWithReceipt("DISCONNECT")
		}
	}
}

func TestCommitIDsOfHostsDiffer(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, nil)
	for _, host := range testHosts {
		c := s.loginTo(host, "ann")
		c.SendCommand("BEGIN", "transaction", "t")
		c.Publish("/queue/a", host, "transaction", "t")
		c.SendWithReceipt("COMMIT", "transaction", "t", "x-dedup-id", "1")
		c.Subscribe("1", "/queue/a")
		c.ExpectMessage(host)
	}
}

// TestSettingsInHosts checks that queue settings without a host apply in all hosts, and topology only in its own.
func TestSettingsInHosts(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, func(cfg *connector.Config) {
		cfg.Queues.DeadLetterQueue = "dead"
		cfg.Queues.Settings = []config.QueueSetting{
			{Queue: "small.*", MaxLength: 1, Overflow: "reject-publish"}, {Queue: "@shop.tiny", MaxLength: 1, Overflow: "reject-publish"},
		}
		cfg.Destinations.Exchanges = []config.Exchange{
			{Name: "@shop.orders", Bindings: []config.ExchangeBinding{{Key: "k", To: []string{"/queue/a", "/queue/@shop.b"}}}},
		}
	})
	for _, host := range testHosts {
		c := s.loginTo(host, "ann")
		for queue, isLimited := range map[string]bool{"/queue/small.a": true, "/queue/tiny": host == "shop"} {
			c.PublishWithReceipt(queue, "first")
			if text, _ := s.ask(s.loginTo(host, "ann"), "SEND", "destination", queue); (text == "queue full") != isLimited {
				t.Errorf("second SEND to %s in %s: got the error %q, want a limit: %t", queue, host, text, isLimited)
			}
		}
		c.PublishWithReceipt("/exchange/orders/k", "routed")
		for _, queue := range []string{"/queue/a", "/queue/b"} {
			c.PublishWithReceipt(queue, host)
			c.Subscribe(queue, queue, "ack", "client-individual")
			if host == "shop" {
				c.ExpectMessage("routed")
			}
			c.SendWithReceipt("NACK", "id", c.ExpectMessage(host).Get("ack"), "requeue", "false")
		}
	}
	for _, host := range testHosts {
		c := s.loginTo(host, "ann")
		c.Subscribe("1", "/queue/dead")
		if f := c.ExpectMessage(host); f.Get("x-dead-letter-from") != "/queue/a" || f.Get("x-first-death-queue") != "a" {
			t.Errorf("got %s, want a dead letter from /queue/a", f)
		}
		c.ExpectMessage(host)
		c.ExpectIdle()
	}
}

func TestPolicyInHosts(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, func(cfg *connector.Config) { cfg.Queues.DeadLetterQueue = "dead" })
	s.setPolicy(`p, bob, *, >, *, allow
p, sue, *, @shop.>, *, allow
p, *, queues, @*.{sub}.>, *, allow
p, joe, queues, @*.*, read, allow
p, kim, queues, @*.dead, read, allow
p, sue, queues, secret, *, deny
p, *, events, @shop.VirtualTopic.pay, *, deny
`)
	for _, test := range []struct{ user, destination, allowedIn string }{
		{"bob", "/queue/a", "/"},
		{"bob", "/topic/>", "/"},
		{"bob", "/queue/dead", "/"},
		{"sue", "/queue/a", "shop"},
		{"sue", "/exchange/logs/#", "shop"},
		{"sue", "/user/>", "shop"},
		{"sue", "/queue/secret", ""},
		{"sue", "/queue/dlq/secret", ""},
		{"sue", "/queue/dead", ""},
		{"sue", "/queue/Consumer.a.VirtualTopic.pay", ""},
		{"bob", "/queue/Consumer.a.VirtualTopic.pay", "/"},
		{"joe", "/queue/joe.a", "all"},
		{"dlq", "/queue/dlq.a", ""},
		{"joe", "/queue/dead", ""},
		{"kim", "/queue/dead", "all"},
	} {
		for _, host := range testHosts {
			text, _ := s.ask(s.loginTo(host, test.user), "SUBSCRIBE", "id", "1", "destination", test.destination)
			if want := test.allowedIn == host || test.allowedIn == "all"; (text == "") != want || !want && !strings.Contains(text, "access denied") {
				t.Errorf("%s reads %s in %s: got the error %q, want access: %t", test.user, test.destination, host, text, want)
			}
		}
	}
	for _, want := range []string{`"transport":"tcp","host":"shop"}`, `"destination":"/queue/secret","host":"shop"}`, `"/queue/secret"}`} {
		if !strings.Contains(s.Log.String(), want) {
			t.Errorf("the audit log lacks %s", want)
		}
	}
}

// TestLastMessagesInDefaultHost checks the one replay in which JetStream would count the messages of other hosts.
func TestLastMessagesInDefaultHost(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, nil)
	for _, host := range testHosts {
		s.loginTo(host, "ann").PublishWithReceipt("/topic-store/a/b", host)
	}
	for _, start := range []string{"last", "last:1"} {
		s.loginTo("/", "ann").ExpectRefusal(rig.Subscribe("1", "/topic-store/>", "x-start", start), "cannot start at its last messages")
	}
	for _, test := range [][3]string{
		{"shop", "/topic-store/>", "last:1"},
		{"/", "/topic-store/a/>", "last:1"},
		{"/", "/topic-store/>", "last-per-channel"},
		{"/", "/topic-store/>", "first"},
	} {
		c := s.loginTo(test[0], "ann")
		c.Subscribe("1", test[1], "x-start", test[2], "x-end", "now")
		c.ExpectMessage(test[0])
		c.ExpectMessage("") // The end of the replay.
	}
}

// TestAddAndRemoveHost checks what happens to stored messages when destinations.hosts changes.
func TestAddAndRemoveHost(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		dir := natstest.StoreDir(t)
		start := func(hosts ...string) *policyServer {
			return startHostServer(t, func(cfg *connector.Config) { cfg.Destinations.Hosts, cfg.NATS.Embedded.StoreDir = hosts, dir })
		}
		s := start()
		c := s.loginTo("shop", "ann")
		c.Subscribe("1", "/topic/a", "durable-subscription-name", "n")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		c.PublishWithReceipt("/topic/a,/queue/a", "old")
		s.Stop()

		s = start("shop")
		s.loginTo("shop", "ann").PublishWithReceipt("/queue/a", "new")
		c = s.loginTo("/", "ann")
		c.Subscribe("1", "/topic/a", "durable-subscription-name", "n")
		c.ExpectMessage("old")
		c.Subscribe("2", "/queue/a")
		c.ExpectMessage("old")
		c.ExpectIdle()
		s.Stop()

		s = start()
		poll.True(t, "the warning about the queue of the removed host", func() bool {
			return strings.Contains(s.Log.String(), "no client can read the 1 messages of queue @shop.a")
		})
	})
}

func TestHostApplicationSeesHosts(t *testing.T) {
	t.Parallel()
	accesses := make(chan string, 100)
	s := startHostServer(t, func(cfg *connector.Config) {
		deny := denyList("/topic/admin/>", "/queue/@shop/pay")
		cfg.Hooks.Allow = func(ctx context.Context, session *connector.Session, a connector.Access) error {
			accesses <- strings.Join([]string{session.Host(), a.Host, a.Channel, a.Destination}, " ")
			return deny(ctx, session, a)
		}
	})
	c := s.loginTo("shop", "ann")
	c.Subscribe("1", "/user/queue/a")
	if got, want := <-accesses, "shop shop @shop.queue.a /user/@shop/queue/a"; got != want {
		t.Errorf("Allow: got %q, want %q", got, want)
	}
	if got := s.Connections()[0].Host; got != "shop" {
		t.Errorf("Connection.Host: got %q, want shop", got)
	}
	for _, destination := range []string{"/queue/a", "/queue/@shop/a"} {
		if _, err := s.PublishToUser(t.Context(), "ann", destination, nil, []byte(destination)); err != nil {
			t.Fatal(err)
		}
	}
	c.ExpectMessage("/queue/@shop/a")

	for destination, refusedIn := range map[string][]string{
		"/topic/>": testHosts, "/topic/admin": testHosts, "/queue/pay": {"shop"}, "/queue/dlq/pay": {"shop"}, "/topic/a": nil,
	} {
		for _, host := range testHosts {
			text, _ := s.ask(s.loginTo(host, "ann"), "SUBSCRIBE", "id", "1", "destination", destination)
			if want := slices.Contains(refusedIn, host); (text == refusalText) != want {
				t.Errorf("%s in %s: got the error %q, want a refusal: %t", destination, host, text, want)
			}
		}
	}

	received := make(chan string, 1)
	if _, err := s.Subscribe(t.Context(), "/topic/@shop/news/*", nil, func(_ context.Context, m connector.Message) error {
		received <- m.Destination
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	c.PublishWithReceipt("/topic/news/a", "")
	if got, want := <-received, "/topic/@shop/news/a"; got != want {
		t.Errorf("Subscribe: got the destination %s, want %s", got, want)
	}
}

func TestNativeClientsSeeAllHosts(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, nil)
	nc, js := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
	sub, c := s.subscribeNATS(nc, "*.a.b"), s.loginTo(testHosts[2], "ann")
	c.PublishWithReceipt("/topic/a/b", "")
	if m, err := sub.NextMsg(poll.Timeout); err != nil || m.Subject != "@hr%2Eeu/2%2520b.a.b" {
		t.Errorf("got %v, %v, want a message on the subject of the host", m, err)
	}
	c = s.loginTo("shop", "ann")
	c.Subscribe("1", "/queue/a")
	if _, err := js.Publish(t.Context(), "stomp.queue.@shop.a", []byte("native")); err != nil {
		t.Fatal(err)
	}
	c.ExpectMessage("native")
}

// TestStreamNamesOfHostsDiffer uses two names whose SHA-256 hashes start with the same 32 bits.
func TestStreamNamesOfHostsDiffer(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, nil)
	s.loginTo("/", "ann").PublishWithReceipt("/queue/-shop.q!~=&&", "")
	s.loginTo("shop", "ann").PublishWithReceipt("/queue/q^)+&-", "")
}

// TestDefaultHostCannotStoreOtherHosts covers the topic prefix, without which no stored topic can start with a
// wildcard.
func TestDefaultHostCannotStoreOtherHosts(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, func(cfg *connector.Config) { cfg.Destinations.Subjects.Topic = "topic." })
	s.loginTo("/", "ann").ExpectRefusal(rig.Subscribe("1", "/topic/*/a", "durable", "true"), "cannot start with a wildcard")
	s.loginTo("shop", "ann").Subscribe("1", "/topic/*/a", "durable", "true")
}
