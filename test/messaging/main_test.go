package messaging_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

// replayNode is a server that can be restarted with other settings.
type replayNode struct {
	*rig.Server
	t   *testing.T
	cfg connector.Config
}

// runOnAllSetups runs test on two nodes with external NATS, on two nodes of a cluster, and on a single node. The single
// node is passed as both nodes.
func runOnAllSetups(t *testing.T, configure func(*connector.Config), test func(t *testing.T, a, b *replayNode)) {
	t.Parallel()
	for setup, count := range map[string]int{"single": 1, "external": 2, "cluster": 3} {
		t.Run(setup, func(t *testing.T) {
			t.Parallel()
			var url string
			var routes []string
			switch setup {
			case "external":
				url = natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true}).ClientURL()
			case "cluster":
				tier.Long(t)
				routes = testnet.FreeAddresses(t, count)
			}
			nodes := make([]*replayNode, count)
			for i := range nodes {
				cfg := rig.Config(natstest.StoreDir(t))
				cfg.NATS.URL, cfg.Store.MaxBytes = url, 64<<20
				cfg.Destinations.StoredTopics, cfg.Destinations.DurableTopics = []string{"/topic/stored/>"}, []string{"/topic/ordinary"}
				if routes != nil {
					cfg.Cluster.Name, cfg.Cluster.Listen, cfg.Cluster.Routes = fmt.Sprint("node", i), routes[i], routes
				}
				configure(&cfg)
				nodes[i] = &replayNode{t: t, cfg: cfg}
				nodes[i].start()
			}
			for _, n := range nodes {
				poll.Until(t, n.Ready)
			}
			test(t, nodes[0], nodes[count-1])
		})
	}
}

func (n *replayNode) start() {
	n.Server = rig.Start(n.t, func(c *connector.Config) {
		n.cfg.Logger = c.Logger
		*c = n.cfg
	})
}

func (n *replayNode) connect() *rig.Client {
	return rig.Connect(n.t, n.ListenerAddr("tcp"), "client-id", "test")
}

// history returns the bodies of the stored messages, separated by spaces.
func (n *replayNode) history(destination string, opts connector.HistoryOptions) string {
	n.t.Helper()
	messages, err := n.History(n.t.Context(), destination, opts)
	if err != nil {
		n.t.Fatal(err)
	}
	var bodies []string
	for _, m := range messages {
		bodies = append(bodies, string(m.Body))
	}
	return strings.Join(bodies, " ")
}

func publish(c *rig.Client, destination, bodies string) {
	for body := range strings.FieldsSeq(bodies) {
		c.PublishWithReceipt(destination, body)
	}
}

func expectMessages(c *rig.Client, bodies string) {
	for body := range strings.FieldsSeq(bodies) {
		c.ExpectMessage(body)
	}
}
