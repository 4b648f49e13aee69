package messaging_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	maxTotalBytes = 256 << 10
	fullText      = "queue full, queues.max_total_bytes has been reached"
)

// Four messages with totalTestBody are below maxTotalBytes, and five are above. Three are below the warning level.
var totalTestBody = strings.Repeat("x", 60<<10)

// totalDeployment is a set of nodes that share their queues.
type totalDeployment struct {
	*testing.T
	options []func(*connector.Config)
	configs []func(*connector.Config)
	nodes   []*rig.Server
}

// runOnAllDeployments runs test on a single node, on two nodes with external NATS, and on an embedded cluster. The
// options change the configuration of all nodes.
func runOnAllDeployments(t *testing.T, test func(*totalDeployment), options ...func(*connector.Config)) {
	t.Parallel()
	runDeployments(t, (*testing.T).Parallel, test, options...)
}

// timeOnAllDeployments is like runOnAllDeployments, but nothing else runs beside test, so it can measure time.
func timeOnAllDeployments(t *testing.T, test func(*totalDeployment), options ...func(*connector.Config)) {
	runDeployments(t, func(*testing.T) {}, test, options...)
}

// runDeployments runs a subtest for each deployment, and calls prepare before it starts the nodes.
func runDeployments(t *testing.T, prepare func(*testing.T), test func(*totalDeployment), options ...func(*connector.Config)) {
	t.Run("single node", func(t *testing.T) {
		prepare(t)
		storeDir := natstest.StoreDir(t)
		test(deployWithTotal(t, options, func(c *connector.Config) { c.NATS.Embedded.StoreDir = storeDir }))
	})
	t.Run("external", func(t *testing.T) {
		prepare(t)
		url := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: -1, JetStream: true}).ClientURL()
		configure := func(c *connector.Config) { c.NATS.URL = url }
		test(deployWithTotal(t, options, configure, configure))
	})
	t.Run("cluster", func(t *testing.T) {
		tier.Full(t)
		prepare(t)
		var configs []func(*connector.Config)
		routes := testnet.FreeAddresses(t, 3)
		for i, address := range routes {
			storeDir := natstest.StoreDir(t)
			configs = append(configs, func(c *connector.Config) {
				c.NATS.Embedded.StoreDir = storeDir
				c.Cluster.Name, c.Cluster.Listen, c.Cluster.Routes = fmt.Sprint("n", i), address, routes
			})
		}
		test(deployWithTotal(t, options, configs...))
	})
}

// deployWithTotal starts one node for each of the configs.
func deployWithTotal(t *testing.T, options []func(*connector.Config), configs ...func(*connector.Config)) *totalDeployment {
	d := &totalDeployment{T: t, options: options, configs: configs, nodes: make([]*rig.Server, len(configs))}
	for i := range d.nodes {
		d.start(i)
	}
	for _, n := range d.nodes {
		poll.Until(t, n.Ready)
	}
	return d
}

func (d *totalDeployment) start(node int) {
	d.nodes[node] = rig.Start(d.T, func(c *connector.Config) {
		c.Listeners.Admin.Address, c.NATS.Embedded.Listen = "127.0.0.1:0", "127.0.0.1:0"
		c.Limits.Body, c.Store.MaxBytes, c.Queues.SessionMaxBytes = 64<<10, 1<<20, 1<<20
		c.Queues.MaxTotalBytes, c.Queues.Sessions = maxTotalBytes, []string{"*-user*"}
		d.configs[node](c)
		for _, apply := range d.options {
			apply(c)
		}
	})
}

// connect connects to a node. The index wraps around.
func (d *totalDeployment) connect(node int) *rig.Client {
	return rig.Connect(d.T, d.nodes[node%len(d.nodes)].ListenerAddr("tcp"))
}

func (d *totalDeployment) jetStream() jetstream.JetStream {
	status := d.nodes[0].Status().NATS
	_, js := natstest.Connect(d.T, status.Address+status.ClientAddress)
	return js
}

// fill stores five large messages, and waits until all nodes reject messages.
func (d *totalDeployment) fill() {
	d.Helper()
	c := d.connect(0)
	for _, queue := range []string{"a", "b", "b", "c", "d-user1"} {
		c.PublishWithReceipt("/queue/"+queue, totalTestBody)
	}
	c.SendWithReceipt("DISCONNECT")
	_ = c.Close()
	for i := range d.nodes {
		poll.True(d.T, "the node rejects messages", func() bool {
			probe := d.connect(i)
			defer func() { _ = probe.Close() }()
			probe.Publish("/queue/a", "", "expires", "1", "receipt", "r") // An expired message is never stored.
			return probe.ReadAny().Get("message") == fullText
		})
	}
	d.awaitWarningCount("1")
}

func (d *totalDeployment) awaitWarningCount(count string) {
	d.Helper()
	for _, n := range d.nodes {
		poll.Equal(d.T, "warnings", func() (got, want any) {
			return rig.Metric(d.T, n.ListenerAddr("admin"), `natstomp_warnings{kind="queues_nearly_full"}`), count
		})
	}
}

func (d *totalDeployment) expectRejectedSend(node int, destination string) {
	d.Helper()
	c := d.connect(node)
	c.Publish(destination, totalTestBody, "receipt", "r")
	c.ExpectError(fullText)
	_ = c.Close()
}

func TestQueueTotalRejectsUntilDrained(t *testing.T) {
	runOnAllDeployments(t, func(d *totalDeployment) {
		d.connect(0).PublishWithReceipt("/topic-store/news", totalTestBody) // Stored topics do not count.
		d.fill()
		for i, destination := range []string{"/queue/a", "/queue/new", "/queue/e-user2", "/queue/a,/queue/b"} {
			d.expectRejectedSend(i, destination)
		}
		for _, secondQueue := range []string{"/queue/a", "/queue/b"} {
			c := d.connect(1)
			c.SendCommand("BEGIN", "transaction", "t")
			c.Publish("/queue/a", "small", "transaction", "t")
			c.Publish(secondQueue, totalTestBody, "transaction", "t")
			c.SendCommand("COMMIT", "transaction", "t", "receipt", "r")
			c.ExpectError(fullText)
		}

		c := d.connect(1)
		c.PublishWithReceipt("/topic-store/news", totalTestBody)
		c.Subscribe("a", "/queue/a", "ack", "client-individual")
		c.SendWithReceipt("NACK", "id", c.ExpectMessage(totalTestBody).Get("ack"), "requeue", "false")
		c.Subscribe("dead", "/queue/dlq.a", "ack", "client-individual")
		deadLetter := c.ExpectMessage(totalTestBody)
		d.expectRejectedSend(0, "/queue/a") // Dead letters and unacked messages count.
		c.Subscribe("c", "/queue/c", "ack", "client-individual")
		other := c.ExpectMessage(totalTestBody)
		c.SendCommand("BEGIN", "transaction", "t")
		c.SendCommand("ACK", "id", deadLetter.Get("ack"), "transaction", "t")
		c.SendCommand("ACK", "id", other.Get("ack"), "transaction", "t")
		c.SendWithReceipt("COMMIT", "transaction", "t", "x-dedup-id", "1")

		d.awaitWarningCount("0")
		d.connect(0).PublishWithReceipt("/queue/a", "last"+totalTestBody)
		c.ExpectMessage("last" + totalTestBody) // No rejected message precedes it.
	})
}

func TestQueueTotalHoldsAfterRestart(t *testing.T) {
	runOnAllDeployments(t, func(d *totalDeployment) {
		d.fill()
		d.nodes[0].Stop()
		d.start(0)
		poll.Until(d.T, d.nodes[0].Ready)
		d.awaitWarningCount("1") // The node has measured the queues.
		d.expectRejectedSend(0, "/queue/new")
	})
}

// TestConsumedMessagesDoNotCount sends several times the limit through a queue that is never full.
func TestConsumedMessagesDoNotCount(t *testing.T) {
	runOnAllDeployments(t, func(d *totalDeployment) {
		publisher, consumer, js := d.connect(0), d.connect(1), d.jetStream()
		consumer.Subscribe("a", "/queue/a")
		for range 12 {
			publisher.PublishWithReceipt("/queue/a", totalTestBody)
			consumer.ExpectMessage(totalTestBody)
			poll.True(d.T, "the queue is empty", func() bool { return rig.QueueLength(d.T, js, "a") == 0 })
		}
	})
}

func TestWaitingTransactionCompletesAtTheLimit(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := deployWithTotal(t, nil, func(*connector.Config) {})
	c, js := d.connect(0), d.jetStream()
	c.PublishWithReceipt("/queue/short", "first")
	rig.LimitMessages(t, js, "short", 1)
	c.SendCommand("BEGIN", "transaction", "t")
	c.Publish("/queue/short", totalTestBody, "transaction", "t")
	c.Publish("/queue/other", "x", "transaction", "t")
	c.SendWithReceipt("COMMIT", "transaction", "t")
	d.fill()
	rig.LimitMessages(t, js, "short", 10)
	c.Subscribe("s", "/queue/short")
	c.ExpectMessage("first")
	c.ExpectMessage(totalTestBody)
}

// TestOfflineQueueCounts stops the only NATS server that stores a queue.
func TestOfflineQueueCounts(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	ports, servers, urls := testnet.FreePorts(t, 3), map[string]*server.Server{}, []string{}
	routes := server.RoutesFromStr(fmt.Sprintf("nats://127.0.0.1:%d,nats://127.0.0.1:%d,nats://127.0.0.1:%d", ports[0], ports[1], ports[2]))
	for _, port := range ports {
		s := natstest.Start(t, &server.Options{
			ServerName: fmt.Sprint("n", port), Host: "127.0.0.1", Port: -1, JetStream: true, Routes: routes,
			Cluster: server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: port},
		})
		servers[s.Name()], urls = s, append(urls, s.ClientURL())
	}
	d := deployWithTotal(t, nil, func(c *connector.Config) { c.NATS.URL, c.NATS.Replicas = strings.Join(urls, ","), "1" })
	d.fill()
	s, err := d.jetStream().Stream(t.Context(), rig.QueueStream("a"))
	if err != nil {
		t.Fatal(err)
	}
	offline := servers[s.CachedInfo().Cluster.Leader]
	urls = slices.DeleteFunc(urls, func(url string) bool { return url == offline.ClientURL() })
	offline.Shutdown()
	conn, _ := natstest.Connect(t, urls[0])
	requests, err := conn.SubscribeSync("$JS.API.STREAM.LIST")
	// When the third measurement begins, two have ended. The first can fail during an election.
	for count := 0; count < 3 && err == nil; {
		var request *nats.Msg
		if request, err = requests.NextMsg(poll.Timeout); err == nil && strings.Contains(string(request.Data), `"_natstomp.\u003e"`) {
			count++
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	d.expectRejectedSend(0, "/queue/new")
}
