package broker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// natsCluster describes external NATS servers without a memory store.
type natsCluster struct {
	t       *testing.T
	routes  []string
	options []*server.Options
	servers []*server.Server
}

// startNATSCluster starts one server for each configuration text. jetStream is added to their jetstream blocks.
func startNATSCluster(t *testing.T, jetStream string, configs ...string) *natsCluster {
	t.Helper()
	c := &natsCluster{t: t, routes: testnet.FreeAddresses(t, len(configs))}
	for i, text := range configs {
		c.add(c.routes[i], jetStream, text)
	}
	c.waitForMembers()
	return c
}

func (c *natsCluster) add(route, jetStream, text string) {
	c.t.Helper()
	text = fmt.Sprintf("server_name: s%d\nlisten: \"127.0.0.1:-1\"\njetstream { store_dir: %q, max_memory_store: 0, %s }\n"+
		"cluster { name: c, listen: %q, routes: [nats://%s] }\n%s",
		len(c.servers), natstest.StoreDir(c.t), jetStream, route, strings.Join(c.routes, ",nats://"), text)
	opts, err := server.ProcessConfigFile(writeFile(c.t, "nats.conf", []byte(text)))
	if err != nil {
		c.t.Fatal(err)
	}
	c.options = append(c.options, opts.Clone())
	c.servers = append(c.servers, natstest.Start(c.t, opts))
}

func (c *natsCluster) waitForMembers() {
	c.t.Helper()
	poll.True(c.t, "the leader does not know all servers", func() bool {
		for _, s := range c.servers {
			if len(s.JetStreamClusterPeers()) == len(c.servers) {
				return true
			}
		}
		return false
	})
}

// connectUntilReady connects a broker with nats.replicas: auto, and repeats ProbeJetStream until it succeeds.
func connectUntilReady(t *testing.T, srv *server.Server, configure func(*broker.Config)) *broker.Broker {
	t.Helper()
	cfg := config.DefaultNATS()
	cfg.URL = srv.ClientURL()
	if configure != nil {
		configure(&cfg)
	}
	b, err := broker.Start(t.Context(), cfg, testOptions())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stopBroker(t, b, nil) })
	poll.Until(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		return b.ProbeJetStream(ctx)
	})
	return b
}

func expectReplicas(t *testing.T, b *broker.Broker, want int) {
	t.Helper()
	if got := b.Replicas(); got != want {
		t.Errorf("got %d replicas, want %d", got, want)
	}
}

func TestAutoReplicasWithoutMemoryStore(t *testing.T) {
	t.Parallel()
	expectReplicas(t, connectUntilReady(t, startNATSCluster(t, "", "", "", "").servers[0], nil), 3)
}

// TestAutoReplicas checks that a cluster gets as many replicas as it can hold, up to three.
func TestAutoReplicas(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	t.Run("two servers, then three", func(t *testing.T) {
		t.Parallel()
		c := startNATSCluster(t, "", "", "")
		b := connectUntilReady(t, c.servers[0], nil)
		expectReplicas(t, b, 2)
		c.add(testnet.FreeAddresses(t, 1)[0], "", "")
		c.waitForMembers()
		if err := b.UpdateReplicas(t.Context()); err != nil {
			t.Fatal(err)
		}
		expectReplicas(t, b, 3)
	})
	t.Run("a server stays down after a restart of all", func(t *testing.T) {
		t.Parallel()
		c := startNATSCluster(t, "", "", "", "")
		connectUntilReady(t, c.servers[0], nil)
		for _, s := range c.servers {
			s.Shutdown()
			s.WaitForShutdown()
		}
		c.servers = []*server.Server{natstest.Start(t, c.options[0]), natstest.Start(t, c.options[1])}
		poll.True(t, "no leader", func() bool { return c.servers[0].JetStreamIsLeader() || c.servers[1].JetStreamIsLeader() })
		expectReplicas(t, connectUntilReady(t, c.servers[0], nil), 3)
	})
	t.Run("two zones", func(t *testing.T) {
		t.Parallel()
		c := startNATSCluster(t, `unique_tag: "az:"`, `server_tags: ["az:a"]`, `server_tags: ["az:a"]`, `server_tags: ["az:b"]`)
		expectReplicas(t, connectUntilReady(t, c.servers[0], nil), 2)
	})
	t.Run("two servers, and the account has no stream left", func(t *testing.T) {
		t.Parallel()
		const account = "accounts { A { jetstream { max_mem: 0, max_streams: 1 }, users: [{user: u, password: p}] } }"
		c := startNATSCluster(t, "", account, account)
		login := func(cfg *broker.Config) { cfg.User, cfg.Password = "u", "p" }
		first := connectUntilReady(t, c.servers[0], login)
		poll.Until(t, func() error {
			_, err := first.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
			return err
		})
		if err := first.UpdateReplicas(t.Context()); err == nil {
			t.Error("the probe has succeeded")
		}
		expectReplicas(t, first, 2)
		second := connectUntilReady(t, c.servers[0], login)
		expectReplicas(t, second, 3)
		if err := errors.Join(first.JS.DeleteStream(t.Context(), "S"), second.UpdateReplicas(t.Context())); err != nil {
			t.Fatal(err)
		}
		expectReplicas(t, second, 2)
	})
	for accountTier, want := range map[string]int{"R1": 1, "R3": 3} {
		t.Run("only the tier "+accountTier, func(t *testing.T) {
			t.Parallel()
			text, creds := newOperatorSetup(t, accountTier)
			c := startNATSCluster(t, "", text, text, text)
			login := func(cfg *broker.Config) { cfg.Creds = writeFile(t, "user.creds", creds) }
			expectReplicas(t, connectUntilReady(t, c.servers[0], login), want)
		})
	}
	t.Run("through a leaf node", func(t *testing.T) {
		t.Parallel()
		address := testnet.FreeAddresses(t, 1)[0]
		startNATSCluster(t, "domain: hub", fmt.Sprintf("leafnodes { listen: %q }", address), "", "")
		leaf, _ := startNATS(t, fmt.Sprintf("leafnodes { remotes: [{url: %q}] }", "nats://"+address))
		expectReplicas(t, connectUntilReady(t, leaf, func(cfg *broker.Config) { cfg.Domain = "hub" }), 3)
	})
}
