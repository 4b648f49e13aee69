package security_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestCallsInEmbeddedCluster checks that the host application's calls reach all nodes, also after a restart.
func TestCallsInEmbeddedCluster(t *testing.T) {
	t.Parallel()
	routes := testnet.FreeAddresses(t, 3)
	storeDirs := []string{natstest.StoreDir(t), natstest.StoreDir(t), natstest.StoreDir(t)}
	startNode := func(i int) *rig.Server {
		return startHookServer(t, func(cfg *connector.Config) {
			cfg.Hooks.Login, cfg.NATS.Embedded.StoreDir = acceptLogin, storeDirs[i]
			cfg.Cluster.Name, cfg.Cluster.Listen, cfg.Cluster.Routes = fmt.Sprint("node-", i), routes[i], routes
			cfg.Cluster.Token = testserver.ClusterToken
		})
	}
	nodes := []*rig.Server{startNode(0), startNode(1), startNode(2)}
	expectLogoutOnAllNodes(t, nodes)
	nodes[0].Stop()
	nodes[0] = startNode(0)
	expectLogoutOnAllNodes(t, nodes)

	echo := func(_ context.Context, m connector.Message) (connector.Message, error) { return m, nil }
	if _, err := nodes[0].Respond(t.Context(), "/query/echo", echo); err != nil {
		t.Fatal(err)
	}
	for i, n := range nodes {
		if reply, err := n.Request(t.Context(), "/query/echo", nil, []byte("hi")); err != nil || string(reply.Body) != "hi" {
			t.Errorf("Request on node %d: got %q, %v", i, reply.Body, err)
		}
	}
}

// expectLogoutOnAllNodes checks that each node can find and disconnect a user who is connected to all nodes.
func expectLogoutOnAllNodes(t *testing.T, nodes []*rig.Server) {
	t.Helper()
	for _, n := range nodes {
		poll.Until(t, n.Ready)
		poll.True(t, "the node has discovered the others", func() bool {
			users, _ := n.Presence(t.Context())
			return len(users) == len(nodes)
		})
	}
	for i, caller := range nodes {
		user := fmt.Sprint("user-", i)
		var clients []*rig.Client
		for _, n := range nodes {
			clients = append(clients, loginAs(t, n, user))
		}
		if users, err := caller.Presence(t.Context()); len(users) != len(nodes) || err != nil {
			t.Errorf("Presence on node %d: got %v, %v, want all nodes", i, users, err)
		}
		if count, err := caller.DisconnectUser(t.Context(), user, "logged out"); count != len(nodes) || err != nil {
			t.Errorf("DisconnectUser on node %d: got %d, %v, want %d sessions", i, count, err, len(nodes))
		}
		for _, c := range clients {
			c.ExpectError("logged out")
			_ = c.Close()
		}
	}
}
