package broker

import (
	"net/netip"
	"net/url"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

func TestFindOwnRoute(t *testing.T) {
	routes := []string{"198.51.100.1:6222", "localhost:6223", "localhost:6222", "198.51.100.2:7000"}
	for _, tt := range []struct{ listen, advertise, want string }{
		{"198.51.100.1:6222", "", "198.51.100.1:6222"},
		{"0.0.0.0:6222", "198.51.100.2:7000", "198.51.100.2:7000"},
		{"0.0.0.0:6222", "", "localhost:6222"},
		{":6223", "", "localhost:6223"},
		{"127.0.0.1:6222", "", "localhost:6222"},
		{"127.0.0.2:6222", "", ""},
		{"0.0.0.0:7000", "", ""},
		{"0.0.0.0:6224", "198.51.100.3:6222", ""},
	} {
		cfg := config.Cluster{Listen: tt.listen, Advertise: tt.advertise, Routes: routes}
		if got, _ := findOwnRoute(t.Context(), cfg, nodestore.Identity{}); got != tt.want {
			t.Errorf("listen %s, advertise %s: got %q, want %q", tt.listen, tt.advertise, got, tt.want)
		}
	}
}

// TestFindOwnRouteWithoutDNS checks that a member still recognizes its name, and that a copy on another machine does
// not.
func TestFindOwnRouteWithoutDNS(t *testing.T) {
	t.Parallel()
	const route = "no..name:6222" // The resolver refuses it without a query.
	cfg := config.Cluster{Listen: "0.0.0.0:6222", Routes: []string{"localhost:6222"}}
	_, ownIP := findOwnRoute(t.Context(), cfg, nodestore.Identity{})
	cfg.Routes = []string{route}
	for savedIP, want := range map[netip.Addr]string{ownIP: route, netip.MustParseAddr("198.51.100.1"): "", {}: ""} {
		if got, _ := findOwnRoute(t.Context(), cfg, nodestore.Identity{OwnRoute: route, OwnIP: savedIP}); got != want {
			t.Errorf("saved address %v: got %q, want %q", savedIP, got, want)
		}
	}
}

// TestEmptyServersElectThemselves shows, with bare servers, why preventFounding is needed. Two empty servers that were
// each given one address to join elect a leader without any member.
func TestEmptyServersElectThemselves(t *testing.T) {
	t.Parallel()
	addresses := testnet.FreeAddresses(t, 2)
	var servers []*server.Server
	for i, name := range []string{"a", "b"} {
		opts := &server.Options{
			ServerName: name, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, JetStream: true, StoreDir: t.TempDir(),
			Routes: []*url.URL{{Scheme: "nats-route", Host: addresses[1-i]}}, Cluster: server.ClusterOpts{Name: ClusterName},
		}
		opts.Cluster.Host, opts.Cluster.Port, _ = splitAddress(addresses[i])
		srv, err := server.NewServer(opts)
		if err != nil {
			t.Fatal(err)
		}
		srv.Start()
		t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
		servers = append(servers, srv)
	}
	poll.True(t, "no server is the leader", func() bool { return servers[0].JetStreamIsLeader() || servers[1].JetStreamIsLeader() })
}
