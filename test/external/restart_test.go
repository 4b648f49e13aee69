package external_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// restartAll kills all servers, starts the given number of them again, and waits until the consumer of a queue has a
// leader. That consumer has then forgotten its deliveries.
func restartAll(t *testing.T, servers []*testserver.NATS, count int, queue string) {
	t.Helper()
	for _, n := range servers {
		n.Kill()
	}
	for _, n := range servers[:count] {
		n.Restart(t)
	}
	nc, js := connectNative(t, servers[0].URL())
	defer nc.Close()
	poll.UntilCleanedUp(t, time.Minute, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.Consumer(ctx, rig.QueueStream(queue), "stomp")
		return err
	})
}

// receive is like ExpectMessage, and also checks the header redelivered.
func receive(t *testing.T, c *rig.Client, body string, isRedelivered bool) stompclient.Frame {
	t.Helper()
	f := c.ExpectMessage(body)
	if (f.Get("redelivered") == "true") != isRedelivered {
		t.Errorf("got %s, want redelivered to be %v", f, isRedelivered)
	}
	return f
}

// TestCrashOfAllServers checks that subscriptions continue after the consumers in memory have lost their state, also if
// a server stays down. Second deliveries must be flagged, even by a node that has not seen the outage.
func TestCrashOfAllServers(t *testing.T) {
	tier.Long(t)
	for _, tt := range []struct {
		name, version string
		count         int
	}{{"three return", "", 3}, {"two return", "", 2}, {"oldest version", oldestVersion, 2}} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			servers := testserver.StartNATSClusterVersion(t, tt.version)
			for _, n := range servers { // A consumer in memory needs no memory storage.
				path := filepath.Join(n.Dir, "nats.conf")
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				rig.ReplaceFile(t, path, strings.Replace(string(text), "max_file_store", "max_memory_store: 0, max_file_store", 1))
			}
			args := []string{"--nats-url", testserver.NATSURLs(servers), "--nats-replicas", "3"}
			node := testserver.Start(t, args...)
			subscribe := func(node *testserver.Server, queue string, headerPairs ...string) *rig.Client {
				c := rig.Connect(t, node.TCPAddr)
				c.Subscribe("s", "/queue/"+queue, append(headerPairs, "ack", "client-individual")...)
				return c
			}
			producer, plain := rig.Connect(t, node.TCPAddr), subscribe(node, "plain")
			dispatched, left := subscribe(node, "dispatched", "activemq.exclusive", "true"), subscribe(node, "left")
			producer.PublishWithReceipt("/queue/plain", "delayed", "x-delay", "3600000")
			for queue, c := range map[string]*rig.Client{"plain": plain, "dispatched": dispatched, "left": left} {
				producer.PublishWithReceipt("/queue/"+queue, "old")
				receive(t, c, "old", false)
			}
			left.SendWithReceipt("UNSUBSCRIBE", "id", "s")

			restartAll(t, servers, tt.count, "plain")
			for queue, c := range map[string]*rig.Client{"plain": plain, "dispatched": dispatched} {
				c.SendWithReceipt("ACK", "id", receive(t, c, "old", true).Get("ack"))
				producer.PublishWithReceipt("/queue/"+queue, "new")
				receive(t, c, "new", false)
			}
			receive(t, subscribe(testserver.Start(t, args...), "left"), "old", true)
		})
	}
}

// TestCrashOfAllServersWhileHeld has clients settle messages whose deliveries the consumer has forgotten.
func TestCrashOfAllServersWhileHeld(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	servers := testserver.StartNATSCluster(t)
	args := []string{"--nats-url", testserver.NATSURLs(servers), "--nats-replicas", "3", "--nats-publish-timeout", "2m"} // No client may wait for that.
	nodes := []*testserver.Server{testserver.Start(t, args...), testserver.Start(t, args...)}
	take := func(node int, queue string) (*rig.Client, string) {
		c := rig.Connect(t, nodes[node].TCPAddr)
		c.Subscribe("s", queue, "ack", "client-individual", "prefetch-count", "1")
		return c, c.ExpectMessage("job").Get("ack")
	}
	commit := func(c *rig.Client, ack string) {
		c.SendCommand("BEGIN", "transaction", "t")
		c.SendCommand("ACK", "id", ack, "transaction", "t")
		c.Publish("/queue/results", "result", "transaction", "t")
		c.SendCommand("COMMIT", "transaction", "t", "receipt", "r")
	}
	producer := rig.Connect(t, nodes[0].TCPAddr)
	for _, queue := range []string{"/queue/acked", "/queue/acked", "/queue/committed", "/queue/results"} {
		producer.PublishWithReceipt(queue, "job")
	}
	take(0, "/queue/acked")
	acker, ack := take(0, "/queue/acked")
	first, firstAck := take(0, "/queue/committed")
	restartAll(t, servers, 3, "committed")

	// The client has room for only one message, so the consumer does not get to deliver the acked one again.
	acker.SendCommand("ACK", "id", ack, "receipt", "r")
	second, secondAck := take(1, "/queue/committed")
	commit(first, firstAck)
	commit(second, secondAck)
	if a, b := first.ReadAny(), second.ReadAny(); a.Command+b.Command != "RECEIPTERROR" && a.Command+b.Command != "ERRORRECEIPT" {
		t.Errorf("got %s and %s, want one RECEIPT and one ERROR", a, b)
	}
	for acker.ReadAny().Command != "RECEIPT" { // ReadAny fails when the connection is closed.
	}
	_, js := connectNative(t, testserver.NATSURLs(servers))
	for queue, want := range map[string]uint64{"acked": 1, "committed": 0, "results": 2} {
		poll.Equal(t, queue, func() (any, any) { return rig.QueueLength(t, js, queue), want }) // A marker stays for a minute.
	}
}
