package security_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// limit is the number of queues, and of durable subscriptions, that the servers of these tests allow. With the default
// of limits.user_share, one user may have perUser of them.
const limit, perUser = 4, 3

// natsToken is the token of the external NATS servers.
const natsToken = "secret"

// node is a server whose Login hook accepts every client under the name in its login header.
type node struct {
	*rig.Server
	t *testing.T
}

// startNode starts a node. If configure is not nil, it can change the configuration.
func startNode(t *testing.T, configure func(*connector.Config)) node {
	t.Helper()
	return node{t: t, Server: rig.Start(t, func(cfg *connector.Config) {
		cfg.Limits.Queues, cfg.Limits.Durables = limit, limit
		cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.Users = "127.0.0.1:0", []string{"native:secret"}
		cfg.Hooks.Login = func(_ context.Context, l *connector.Login) (*connector.User, error) {
			return &connector.User{Name: l.Name}, nil
		}
		if configure != nil {
			configure(cfg)
		}
	})}
}

// startNodes starts two nodes on one external NATS server.
func startNodes(t *testing.T) ([]node, jetstream.JetStream) {
	t.Helper()
	return startNodesOn(t, "1", natstest.Start(t, &natsserver.Options{Host: "127.0.0.1", Port: -1, Authorization: natsToken, JetStream: true}))
}

// startCluster starts three nodes, each on its own server of a NATS cluster.
func startCluster(t *testing.T) []node {
	t.Helper()
	ports := testnet.FreePorts(t, 3)
	routes := natsserver.RoutesFromStr(fmt.Sprintf("nats://127.0.0.1:%d,nats://127.0.0.1:%d,nats://127.0.0.1:%d", ports[0], ports[1], ports[2]))
	var servers []*natsserver.Server
	for _, port := range ports {
		servers = append(servers, natstest.Start(t, &natsserver.Options{
			ServerName: fmt.Sprint("n", port), Host: "127.0.0.1", Port: -1, Authorization: natsToken, JetStream: true, Routes: routes,
			Cluster: natsserver.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: port},
		}))
	}
	poll.True(t, "the cluster has a leader and all its peers", func() bool {
		return slices.ContainsFunc(servers, func(s *natsserver.Server) bool { return len(s.JetStreamClusterPeers()) == len(servers) })
	})
	nodes, _ := startNodesOn(t, "3", servers...)
	return nodes
}

// startNodesOn starts a node for each of the NATS servers, but at least two nodes.
func startNodesOn(t *testing.T, replicas string, servers ...*natsserver.Server) ([]node, jetstream.JetStream) {
	t.Helper()
	nodes := make([]node, max(len(servers), 2))
	for i := range nodes {
		nodes[i] = startNode(t, func(cfg *connector.Config) {
			cfg.NATS = connector.DefaultConfig().NATS
			cfg.NATS.URL, cfg.NATS.Replicas = servers[i%len(servers)].ClientURL(), replicas
			cfg.NATS.Token = natsToken
			cfg.Queues.MaxBytes, cfg.Store.MaxBytes = 8<<20, 8<<20
		})
		poll.Until(t, nodes[i].Ready)
	}
	_, js := natstest.Connect(t, servers[0].ClientURL(), nats.Token(natsToken))
	return nodes, js
}

func (n node) login(user string) *rig.Client {
	n.t.Helper()
	return rig.Connect(n.t, n.ListenerAddr("tcp"), "login", user)
}

// accept checks that the user gets a RECEIPT for f.
func (n node) accept(user string, f stompclient.Frame) {
	n.t.Helper()
	c := n.login(user)
	c.SendFrameWithReceipt(f)
	_ = c.Close() // The server may already have sent a MESSAGE, so DISCONNECT would not be answered first.
}

// refuse checks that the user gets an ERROR with the given text for the last of the frames.
func (n node) refuse(user, text string, frames ...stompclient.Frame) {
	n.t.Helper()
	c := n.login(user)
	for _, f := range frames[:len(frames)-1] {
		c.SendFrame(f)
	}
	c.SendFrame(withReceipt(frames[len(frames)-1]))
	c.ExpectError(text)
}

func withReceipt(f stompclient.Frame) stompclient.Frame {
	f.Headers = append(f.Headers, stompclient.New("", "receipt", "r").Headers...)
	return f
}

// fillShare has the user create as many queues as the share allows, each with a message.
func (n node) fillShare(user string) {
	n.t.Helper()
	for i := range perUser {
		n.accept(user, rig.Send(fmt.Sprint("/queue/full/", i), "x"))
	}
}

// createIdleQueue has the user create an empty queue without subscribers.
func (n node) createIdleQueue(user, destination string) {
	n.t.Helper()
	c := n.login(user)
	c.Subscribe("s", destination)
	c.SendWithReceipt("DISCONNECT")
}

func (n node) jetStream() jetstream.JetStream {
	n.t.Helper()
	_, js := natstest.Connect(n.t, "nats://native:secret@"+n.Status().NATS.ClientAddress)
	return js
}

// checkOwner checks the owner that is recorded for a queue. The owner "missing" stands for a queue that does not exist.
func checkOwner(t *testing.T, js jetstream.JetStream, channel, want string) {
	t.Helper()
	got := "missing"
	if s, err := js.Stream(t.Context(), rig.QueueStream(channel)); err == nil {
		got = s.CachedInfo().Config.Metadata["natstomp_owner"]
	} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Fatal(err)
	}
	if got != want {
		t.Errorf("owner of queue %s: got %q, want %q", channel, got, want)
	}
}

func durable(prefix string, i int) stompclient.Frame {
	return rig.Subscribe("s", prefix+"news", "durable-subscription-name", fmt.Sprint("d", i))
}

func virtualTopicQueue(i int) stompclient.Frame {
	return rig.Subscribe("s", fmt.Sprintf("/queue/Consumer.c%d.VirtualTopic.news", i))
}
