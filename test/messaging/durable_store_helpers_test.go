package messaging_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

const (
	durableStreamName = "DURABLE_TOPICS"
	storeBytes        = 256 << 10
)

// durableDeployment is one or two nodes that share a store of storeBytes.
type durableDeployment struct {
	*testing.T
	nodes           []*rig.Server
	nc              *nats.Conn
	js              jetstream.JetStream
	connectionCount int
}

// deployDurableStore starts a node with an embedded server if natsURL is empty, and otherwise two nodes. They have the
// users alice and eve. configure may be nil.
func deployDurableStore(t *testing.T, natsURL string, configure func(*connector.Config)) *durableDeployment {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	usersFile := rig.WriteFile(t, "users.txt", fmt.Sprintf("alice:%s:\neve:%s:\n", hash, hash))
	d, nodeCount, listenAddr := &durableDeployment{T: t}, 2, ""
	if natsURL == "" {
		nodeCount, listenAddr = 1, testnet.FreeAddresses(t, 1)[0]
		natsURL = "nats://native:secret@" + listenAddr
	}
	for range nodeCount {
		node := rig.Start(t, func(c *connector.Config) {
			if listenAddr != "" {
				c.NATS.Embedded.Listen, c.NATS.Embedded.Users = listenAddr, []string{"native:secret"}
			} else {
				c.NATS = connector.DefaultConfig().NATS
				c.NATS.URL, c.Destinations.DurableTopics = natsURL, []string{"/topic/>"}
			}
			c.Auth.Mode, c.Auth.UsersFile = "users", usersFile
			c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, events, >, *, allow\np, *, queues, >, *, allow\n")
			c.Listeners.Admin.Address, c.Store.MaxBytes, c.Limits.Body = "127.0.0.1:0", storeBytes, 128<<10
			if configure != nil {
				configure(c)
			}
		})
		poll.Until(t, node.Ready)
		d.nodes = append(d.nodes, node)
	}
	d.nc, d.js = natstest.Connect(t, natsURL)
	return d
}

// startCluster starts three NATS servers and returns their URLs.
func startCluster(t *testing.T) string {
	t.Helper()
	var urls []string
	servers, _ := startServers(t)
	for _, srv := range servers {
		urls = append(urls, srv.ClientURL())
	}
	return strings.Join(urls, ",")
}

// startServers starts a cluster of three NATS servers. It also returns the options with which to restart them.
func startServers(t *testing.T) (servers []*server.Server, options []*server.Options) {
	t.Helper()
	var routes []string
	ports := testnet.FreePorts(t, 3)
	for _, port := range ports {
		routes = append(routes, fmt.Sprintf("nats-route://127.0.0.1:%d", port))
	}
	for i, port := range ports {
		opts := &server.Options{
			ServerName: "n" + strconv.Itoa(i), Host: "127.0.0.1", Port: -1, JetStream: true, JetStreamMaxStore: 1 << 40, StoreDir: natstest.StoreDir(t),
			Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: port}, Routes: server.RoutesFromStr(strings.Join(routes, ",")),
		}
		options, servers = append(options, opts), append(servers, natstest.Start(t, opts.Clone()))
	}
	_, js := natstest.Connect(t, servers[0].ClientURL())
	poll.Until(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "formed", Replicas: 3, Storage: jetstream.MemoryStorage})
		return err
	})
	return servers, options
}

// connect connects a user. It alternates between the nodes.
func (d *durableDeployment) connect(user string) *rig.Client {
	d.Helper()
	d.connectionCount++
	return rig.Connect(d.T, d.nodes[d.connectionCount%len(d.nodes)].ListenerAddr("tcp"), "login", user, "passcode", "secret")
}

// subscribeDurably attaches c to the durable subscription or the virtual topic's queue with the given name.
func subscribeDurably(c *rig.Client, name, destination string, headerPairs ...string) {
	if strings.HasPrefix(destination, "/topic/") {
		headerPairs = append(headerPairs, "durable-subscription-name", name)
	}
	c.SendFrame(rig.Subscribe(name, destination, headerPairs...))
}

// leaveSubscriptions creates a durable subscription on each destination, named by its index, and disconnects.
func (d *durableDeployment) leaveSubscriptions(user string, destinations ...string) {
	d.Helper()
	c := d.connect(user)
	for i, destination := range destinations {
		subscribeDurably(c, strconv.Itoa(i), destination, "receipt", "r")
		c.ExpectReceipt("r")
	}
	c.SendWithReceipt("DISCONNECT")
}

// paddedNumber returns a body of size bytes that starts with the number i.
func paddedNumber(i, size int) string {
	prefix := strconv.Itoa(i) + " "
	return prefix + strings.Repeat("x", max(size-len(prefix), 0))
}

// send sends count numbered messages to the destinations in turn, and waits for a receipt for the last one.
func (d *durableDeployment) send(user string, count, size int, destinations ...string) {
	d.Helper()
	c := d.connect(user)
	for i := range count - 1 {
		c.Publish(destinations[i%len(destinations)], paddedNumber(i, size))
	}
	c.SendFrameWithReceipt(rig.Send(destinations[(count-1)%len(destinations)], paddedNumber(count-1, size)))
	c.SendWithReceipt("DISCONNECT")
}

// expectAll checks that a subscription delivers count numbered messages in order, each for the first time.
func (d *durableDeployment) expectAll(user, name, destination string, count, size int) {
	d.Helper()
	c := d.connect(user)
	subscribeDurably(c, name, destination)
	for i := range count {
		if f := c.ExpectMessage(paddedNumber(i, size)); f.Get("redelivered") == "true" {
			d.Fatalf("message %d of %s is flagged as redelivered", i, destination)
		}
	}
	c.ExpectIdle()
}

func (d *durableDeployment) streamInfo() *jetstream.StreamInfo {
	d.Helper()
	s, err := d.js.Stream(d.Context(), durableStreamName)
	if err != nil {
		d.Fatal(err)
	}
	return s.CachedInfo()
}

// awaitSize waits until the stream has at most maxBytes.
func (d *durableDeployment) awaitSize(maxBytes uint64) {
	d.Helper()
	poll.Until(d.T, func() error {
		if bytes := d.streamInfo().State.Bytes; bytes > maxBytes {
			return fmt.Errorf("the stream has %d bytes, want at most %d", bytes, maxBytes)
		}
		return nil
	})
}
