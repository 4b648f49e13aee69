package external_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCrashAfterReplicasAreAdded starts a node that announces three replicas while the streams have only one. Streams
// are in this state after a restore from an embedded server into a cluster. The messages must survive the loss of their
// original server.
func TestCrashAfterReplicasAreAdded(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := testserver.StartNATSCluster(t)
	args := []string{"--nats-url", testserver.NATSURLs(natsServers), "--destinations-stored-topics", "/topic/news", "--queues-sessions", "*-user*", "--nats-replicas"}
	oldNode := testserver.Start(t, append(args, "1")...)
	c := rig.Connect(t, oldNode.TCPAddr)
	for _, destination := range []string{"/queue/a", "/topic-store/log", "/topic/news", "/queue/a,/queue/b", "/queue/a-user1"} {
		c.SendFrameWithReceipt(rig.Send(destination, destination))
	}
	c.Subscribe("1", "/queue/dispatched", "activemq.exclusive", "true")
	_, js := connectNative(t, testserver.NATSURLs(natsServers))
	poll.Until(t, func() error { _, err := js.KeyValue(t.Context(), "natstomp_leases"); return err })
	if err := oldNode.Stop(); err != nil {
		t.Fatal(err)
	}
	originalServer := streamLeader(t, js, natsServers, rig.QueueStream("a"))

	srv := testserver.Start(t, append(args, "auto")...)
	poll.Until(t, func() error { return checkFullyReplicated(t, js) })
	originalServer.Kill()
	streamLeader(t, js, slices.DeleteFunc(slices.Clone(natsServers), func(n *testserver.NATS) bool { return n == originalServer }), rig.QueueStream("a"))
	waitForReadiness(t, srv, "ok")
	c = rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/a")
	c.ExpectMessage("/queue/a")
	c.ExpectMessage("/queue/a,/queue/b")
	if consumer, err := js.Consumer(t.Context(), rig.QueueStream("a"), "stomp"); err != nil || !consumer.CachedInfo().Config.MemoryStorage {
		t.Errorf("the consumer of the replicated queue is not in memory (%v)", err)
	}
}

// checkFullyReplicated returns an error unless every stream and consumer has three current replicas.
func checkFullyReplicated(t *testing.T, js jetstream.JetStream) error {
	check := func(name string, c *jetstream.ClusterInfo) error {
		if c == nil || len(c.Replicas) != 2 || !c.Replicas[0].Current || !c.Replicas[1].Current {
			return fmt.Errorf("%s does not have three current replicas", name)
		}
		return nil
	}
	var firstErr error
	streams := js.ListStreams(t.Context())
	for info := range streams.Info() {
		err := check(info.Config.Name, info.Cluster)
		if err == nil && strings.HasPrefix(info.Config.Name, "Q_") {
			var consumer jetstream.Consumer
			if consumer, err = js.Consumer(t.Context(), info.Config.Name, "stomp"); err == nil {
				err = check("the consumer of "+info.Config.Name, consumer.CachedInfo().Cluster)
			}
		}
		if firstErr == nil {
			firstErr = err
		}
	}
	if firstErr != nil {
		return firstErr
	}
	return streams.Err()
}

// TestOfflineStream kills the only server of a queue. The other queues must still be listed, a new node must become
// ready, and the offline stream must be reported.
func TestOfflineStream(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := testserver.StartNATSCluster(t)
	_, js := connectNative(t, testserver.NATSURLs(natsServers))
	srv := testserver.Start(t, "--nats-url", testserver.NATSURLs(natsServers), "--nats-replicas", "1")
	connectedServer := srv.ConnectedNATS(natsServers)
	c := rig.Connect(t, srv.TCPAddr)
	queueByServer := map[*testserver.NATS]string{}
	for i := 0; len(queueByServer) < len(natsServers); i++ {
		queue := fmt.Sprint("q", i)
		c.SendFrameWithReceipt(rig.Send("/queue/"+queue, "x"))
		queueByServer[streamLeader(t, js, natsServers, rig.QueueStream(queue))] = queue
	}
	serverToKill := natsServers[slices.IndexFunc(natsServers, func(n *testserver.NATS) bool { return n != connectedServer })]
	if s := streamLeader(t, js, natsServers, "natstomp_format"); s != connectedServer { // A new node reads this stream first.
		serverToKill = s
	}
	onlineQueue, offlineQueue := queueByServer[connectedServer], queueByServer[serverToKill]
	serverToKill.Kill()

	waitForOutput := func(node *testserver.Server, command string, want ...string) {
		t.Helper()
		poll.Until(t, func() error {
			out, err := node.Command(append(strings.Fields(command), "--listeners-admin-address", node.AdminAddr)...)
			for _, text := range want {
				if !strings.Contains(fmt.Sprint(out, err), text) {
					return fmt.Errorf("natstomp %s: got %s (%v), want %s", command, out, fmt.Sprint(err), text)
				}
			}
			return nil
		})
	}
	waitForOutput(srv, "queues ls", "\n"+onlineQueue+" ")
	waitForOutput(srv, "queues show "+offlineQueue, "is offline")
	newNode := testserver.Start(t, "--nats-url", connectedServer.URL(), "--nats-replicas", "1")
	waitForReadiness(t, newNode, "ok")
	waitForOutput(newNode, "status", "stream "+rig.QueueStream(offlineQueue)+" is offline", " offline and not listed")
	if got := rig.Metric(t, newNode.AdminAddr, `natstomp_warnings{kind="offline_stream"}`); got == "0" {
		t.Errorf("natstomp_warnings: got %s, want more", got)
	}
}

// waitForReadiness waits until the node's readiness text contains want.
func waitForReadiness(t *testing.T, node *testserver.Server, want string) {
	t.Helper()
	poll.Until(t, func() error {
		got, err := node.Readiness()
		if err == nil && !strings.Contains(got, want) {
			err = fmt.Errorf("readiness is %q, want %q", got, want)
		}
		return err
	})
}
