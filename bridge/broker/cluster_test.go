package broker_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestClusterSyncsByDefault checks that the server of a cluster node with the default settings syncs every write.
func TestClusterSyncsByDefault(t *testing.T) {
	options, routes := testOptions(), testnet.FreeAddresses(t, 3)
	options.Cluster = connector.DefaultConfig().Cluster
	options.Cluster.Listen, options.Cluster.Routes = routes[0], routes
	b, err := broker.Start(t.Context(), testConfig(t), options)
	if err != nil {
		t.Fatal(err)
	}
	defer stopBroker(t, b, nil)
	if !b.EmbeddedServer().JetStreamConfig().SyncAlways {
		t.Error("the server does not sync every write")
	}
}

// TestHostApplicationReachesRaftGroups checks that a node can act on its Raft groups without the natstomp program.
// Early elections find the groups in the same way.
func TestHostApplicationReachesRaftGroups(t *testing.T) {
	t.Parallel()
	var nodes []*broker.Broker
	options, routes := testOptions(), testnet.FreeAddresses(t, 3)
	for _, address := range routes {
		options.Cluster = config.Cluster{Listen: address, Routes: routes, Token: "token"}
		b, err := broker.Start(t.Context(), testConfig(t), options)
		if err != nil {
			t.Fatal(err)
		}
		defer stopBroker(t, b, nil)
		nodes = append(nodes, b)
	}
	poll.True(t, "no node is the leader", func() bool {
		return slices.ContainsFunc(nodes, func(b *broker.Broker) bool {
			before, _ := b.MetaGroup()
			if !b.EmbeddedServer().JetStreamIsLeader() {
				return false
			}
			broker.StepDown(b)
			if after, _ := b.MetaGroup(); after.State == "LEADER" && after.Term == before.Term {
				t.Error("the node has not stepped down")
			}
			return true
		})
	})
}

// TestClusterClientPort checks who may connect to the client port of a cluster node, which is open even if
// nats.embedded.listen is off. The other nodes of the cluster are not running.
func TestClusterClientPort(t *testing.T) {
	for _, c := range []struct {
		name, listen              string
		users                     []string
		wantAnonymous, wantMember bool
	}{
		{"closed", "off", nil, false, false},
		{"closed with users", "off", []string{"member:secret"}, false, false},
		{"open", "127.0.0.1:0", nil, true, false},
		{"open with users", "127.0.0.1:0", []string{"member:secret"}, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, options, routes := testConfig(t), testOptions(), testnet.FreeAddresses(t, 3)
			cfg.Embedded.Listen, cfg.Embedded.Users = c.listen, c.users
			options.Cluster = config.Cluster{Listen: routes[0], Routes: routes, Token: "token"}
			b, err := broker.Start(t.Context(), cfg, options)
			if err != nil {
				t.Fatal(err)
			}
			defer stopBroker(t, b, nil)
			if err := b.CheckReady(); !errors.Is(err, broker.ErrNoMajority) {
				t.Errorf("CheckReady returns %v, want ErrNoMajority", err)
			}
			for login, want := range map[[2]string]bool{
				{}: c.wantAnonymous, {"member", "secret"}: c.wantMember,
				{"natstomp-system", ""}: false, {"natstomp-internal", ""}: false,
			} {
				nc, err := nats.Connect(fmt.Sprint("nats://", broker.ServerAddress(b)), nats.UserInfo(login[0], login[1]))
				nc.Close()
				if want && err != nil || !want && !errors.Is(err, nats.ErrAuthorization) {
					t.Errorf("login %q: got %v, want success to be %t", login, err, want)
				}
			}
		})
	}
}
