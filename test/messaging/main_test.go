package messaging_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // Like natstomp serve, collect a small heap less often.
	rig.Main(m, nil)
}

// deploymentKind says how many nodes a test has, and where they store their messages.
type deploymentKind string

const (
	single          deploymentKind = "single"           // one node with its embedded NATS server
	external        deploymentKind = "external"         // one node with an external NATS server
	twoNodes        deploymentKind = "two nodes"        // two nodes with an external NATS server
	externalCluster deploymentKind = "external cluster" // two nodes with three external NATS servers
	cluster         deploymentKind = "cluster"          // an embedded cluster of three nodes
)

// deployment is a set of nodes in the test process that share their messages.
type deployment struct {
	*testing.T
	nodes         []*node
	servers       []*server.Server  // the external NATS servers
	serverOptions []*server.Options // the options with which to restart them
}

// deploy starts a deployment and waits until it is ready. The functions in configure apply to all nodes.
func deploy(t *testing.T, kind deploymentKind, configure ...func(*connector.Config)) *deployment {
	t.Helper()
	d, nodeCount := &deployment{T: t}, 1
	var routes, urls []string
	switch kind {
	case single:
	case external:
		urls = d.startNATS(1)
	case twoNodes:
		nodeCount, urls = 2, d.startNATS(1)
	case externalCluster:
		nodeCount, urls = 2, d.startNATS(3)
	case cluster:
		nodeCount, routes = 3, testnet.FreeAddresses(t, 3)
	}
	for i := range nodeCount {
		n := &node{t: t, cfg: rig.Config(natstest.StoreDir(t))}
		n.cfg.NATS.URL, n.cfg.NATS.Embedded.Listen, n.cfg.Listeners.Admin.Address = strings.Join(urls, ","), "127.0.0.1:0", "127.0.0.1:0"
		if routes != nil {
			n.cfg.Cluster.Name, n.cfg.Cluster.Listen, n.cfg.Cluster.Routes = fmt.Sprint("node", i), routes[i], routes
		}
		for _, apply := range configure {
			apply(&n.cfg)
		}
		n.start()
		d.nodes = append(d.nodes, n)
	}
	for _, n := range d.nodes {
		n.awaitReady()
	}
	return d
}

// natsToken is the token of the external NATS servers, which need one if STOMP clients log in.
const natsToken = "secret"

func natsURL(srv *server.Server) string { return "nats://" + natsToken + "@" + natstest.Address(srv) }

// startNATS starts one NATS server or a cluster of them, and returns their URLs.
func (d *deployment) startNATS(count int) (urls []string) {
	var routes []*url.URL
	ports := testnet.FreePorts(d.T, count)
	for _, port := range ports {
		routes = append(routes, server.RoutesFromStr(fmt.Sprint("nats-route://127.0.0.1:", port))...)
	}
	for i, port := range ports {
		opts := &server.Options{
			ServerName: fmt.Sprint("n", i), Host: "127.0.0.1", Port: server.RANDOM_PORT, Authorization: natsToken,
			JetStream: true, JetStreamMaxStore: 1 << 40, StoreDir: natstest.StoreDir(d.T),
		}
		if count > 1 {
			opts.Cluster, opts.Routes = server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: port}, routes
		}
		srv := natstest.Start(d.T, opts.Clone())
		d.servers, d.serverOptions, urls = append(d.servers, srv), append(d.serverOptions, opts), append(urls, natsURL(srv))
	}
	if count > 1 {
		_, js := natstest.Connect(d.T, urls[0])
		poll.Until(d.T, func() error {
			ctx, cancel := context.WithTimeout(d.Context(), time.Second)
			defer cancel()
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "formed", Replicas: count, Storage: jetstream.MemoryStorage})
			return err
		})
	}
	return urls
}

// clock selects whether a test runs on real sockets or in a bubble.
type clock bool

const realClock, fakeClock clock = false, true

var allKinds = []deploymentKind{single, twoNodes, cluster}

// runOn runs test in a parallel subtest for each kind of deployment. An embedded cluster runs only in the long tier,
// and always on the real clock.
func runOn(t *testing.T, kinds []deploymentKind, c clock, configure func(*connector.Config), test func(*deployment)) {
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			if kind == cluster {
				tier.Long(t)
			} else if c == fakeClock {
				bubble.Run(t, func(t *testing.T) { test(deploy(t, kind, configure)) })
				return
			}
			test(deploy(t, kind, configure))
		})
	}
}

// node returns a node. The index wraps around.
func (d *deployment) node(i int) *node { return d.nodes[i%len(d.nodes)] }

func (d *deployment) connect(node int) *rig.Client { return d.node(node).connect() }

// node is a natstomp server, with a native client of its NATS server.
type node struct {
	*rig.Server
	t   *testing.T
	cfg connector.Config // A test may change it before a restart.
	js  jetstream.JetStream
}

func (n *node) start() {
	n.Server = rig.Start(n.t, func(c *connector.Config) {
		n.cfg.Logger = c.Logger
		*c = n.cfg
	})
}

// awaitReady waits until the node is ready, and connects its native client.
func (n *node) awaitReady() {
	poll.Until(n.t, n.Ready)
	address := cmp.Or(n.cfg.NATS.URL, n.Status().NATS.ClientAddress)
	if users := n.cfg.NATS.Embedded.Users; len(users) > 0 {
		address = users[0] + "@" + address
	}
	_, n.js = natstest.Connect(n.t, address)
}

func (n *node) restart() {
	n.js.Conn().Close()
	n.Stop()
	n.start()
	n.awaitReady()
}

// restartAndConfirm restarts a node whose new limits delete messages.
func (n *node) restartAndConfirm() {
	n.t.Helper()
	n.js.Conn().Close()
	n.Stop()
	refused, err := connector.New(n.cfg)
	if err == nil {
		err = refused.Start(n.t.Context())
	}
	refusal, ok := errors.AsType[*connector.DropError](err)
	if !ok {
		n.t.Fatalf("got %v, want a refusal", err)
	}
	n.cfg.ConfirmDrop = refusal.Code
	n.start()
	n.awaitReady()
}

func (n *node) connect() *rig.Client {
	return rig.Connect(n.t, n.ListenerAddr("tcp"), "client-id", "test")
}

// history returns the bodies of the stored messages, separated by spaces.
func (n *node) history(destination string, opts connector.HistoryOptions) string {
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
