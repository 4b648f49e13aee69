package operate_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestAccountsKeepInstallationsApart runs two installations on one NATS server, with the accounts from the guide. Both
// use the same names, and each must see only its own messages and clients.
func TestAccountsKeepInstallationsApart(t *testing.T) {
	t.Parallel()
	accounts := regexp.MustCompile("(?s)```text\n(accounts .*?)```").FindStringSubmatch(readDocPage(t, "guides/external-nats.md"))
	if accounts == nil {
		t.Fatal("the guide defines no accounts")
	}
	opts, err := server.ProcessConfigFile(rig.WriteFile(t, "nats.conf", accounts[1]))
	if err != nil {
		t.Fatal(err)
	}
	opts.Host, opts.Port, opts.JetStream = "127.0.0.1", server.RANDOM_PORT, true
	natsURL := natstest.Start(t, opts).ClientURL()

	durable := []string{"activemq.subscriptionName", "audit"}
	servers, clients := map[string]*rig.Server{}, map[string]*rig.Client{}
	for _, user := range opts.Users {
		name := user.Username
		servers[name] = rig.Start(t, func(cfg *connector.Config) {
			cfg.NATS = connector.DefaultConfig().NATS
			cfg.NATS.URL, cfg.NATS.User, cfg.NATS.Password = natsURL, name, user.Password
			cfg.Store.MaxBytes = 64 << 20 // NATS reserves this much for each installation.
			cfg.Destinations.DurableTopics = []string{"/topic/prices"}
			cfg.Listeners.Admin.Address = "127.0.0.1:0"
		})
		c := rig.Connect(t, servers[name].ListenerAddr("tcp"), "client-id", "app")
		c.Subscribe("durable", "/topic/prices", durable...)
		c.SendWithReceipt("DISCONNECT")
		clients[name] = rig.Connect(t, servers[name].ListenerAddr("tcp"), "client-id", "app")
		clients[name].Subscribe("live-"+name, "/topic/news")
	}
	// Each installation sends one message to every destination before either installation reads the stored messages. A
	// message that leaked between them would arrive before the "end" that follows.
	destinations := []string{"/queue/orders", "/topic/prices", "/topic-store/log"}
	for name, srv := range servers {
		c := rig.Connect(t, srv.ListenerAddr("tcp"))
		for _, destination := range append(destinations, "/topic/news") {
			c.SendFrameWithReceipt(rig.Send(destination, name, "x-dedup-id", "same"))
		}
	}
	for name, c := range clients {
		expectOnlyOwnMessage := func(destination string) {
			c.ExpectMessage(name)
			c.Publish(destination, "end")
			c.ExpectMessage("end")
		}
		expectOnlyOwnMessage("/topic/news")
		for i, headers := range [][]string{nil, durable, {"x-stream-offset", "first"}} {
			c.Subscribe(destinations[i], destinations[i], headers...)
			expectOnlyOwnMessage(destinations[i])
		}
		connections := rig.HTTPGet(t, "http://"+servers[name].ListenerAddr("admin")+"/api/v1/connections?scope=cluster")
		if strings.Count(connections, `"live-`) != 1 || !strings.Contains(connections, `"live-`+name) {
			t.Errorf("%s: got the connections %s, want only its own", name, connections)
		}
	}
}
