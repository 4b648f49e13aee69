package external_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// maxReceiptGap is the longest allowed time without a receipt after a NATS server is killed. A JetStream leader
// election takes 5 to 7 s.
const maxReceiptGap = 12 * time.Second

// TestClusterKill kills servers of a NATS cluster under load. It first kills and restarts the leader of the queue's
// stream. It then does the same to the server that a publishing node is connected to. Queues and topics must keep
// working, and no client may be disconnected.
func TestClusterKill(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := startNATSCluster(t)
	nodeA, nodeB := testserver.Start(t, "--nats-url", joinURLs(natsServers)), testserver.Start(t, "--nats-url", joinURLs(natsServers))
	c := rig.Connect(t, nodeA.TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/kill", "first:0"))
	if got, want := announcedDurability(t, nodeA), "nats;r=3"; got != want {
		t.Errorf("durability: got %q, want %q", got, want)
	}
	_, js := connectNative(t, joinURLs(natsServers))
	load := newQueueLoad("/queue/kill")
	for _, name := range []string{"p1", "p2"} {
		load.startProducer(t, nodeA, name)
	}
	load.startProducer(t, nodeB, "p3")
	load.startConsumer(t, nodeA)
	load.startConsumer(t, nodeB)
	topic := newTopicLoad(t, nodeA, nodeB)
	for _, pickVictim := range []func() *natsServer{
		func() *natsServer { return streamLeader(t, js, natsServers, rig.QueueStream("kill")) },
		func() *natsServer { return connectedNATSServer(t, natsServers, nodeA) },
	} {
		load.waitForReceipts(t, 1_000)
		n := pickVictim()
		n.kill()
		load.waitForReceipts(t, 1_000)
		n.start(t)
		load.waitForReceipts(t, 1_000)
	}
	topic.finish(t)
	load.finish(t, js)
	if load.longestReceiptGap > maxReceiptGap {
		t.Errorf("no receipt for %v, want at most %v", load.longestReceiptGap, maxReceiptGap)
	}
}

// TestQueueFailover kills a node whose client holds an unacked queue message. A consumer on another node must receive
// new messages at once. It must also receive the unacked message when JetStream's ack timeout expires.
func TestQueueFailover(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, "")
	nodeA, nodeB := testserver.Start(t, "--nats-url", n.url()), testserver.Start(t, "--nats-url", n.url())
	clientA, clientB := rig.Connect(t, nodeA.TCPAddr), rig.Connect(t, nodeB.TCPAddr)
	clientA.SendFrameWithReceipt(rig.Subscribe("s", "/queue/other", "ack", "client-individual", "prefetch-count", "1"))
	clientB.SendFrameWithReceipt(rig.Send("/queue/other", "held"))
	if got := clientA.ReadAny(); string(got.Body) != "held" {
		t.Fatalf("got %s, want the held message", got)
	}
	clientB.SendFrameWithReceipt(rig.Subscribe("s", "/queue/other", "ack", "client-individual"))
	nodeA.Kill()
	start := time.Now()
	clientB.SendFrame(rig.Send("/queue/other", "next"))
	got := clientB.ReadAny()
	if elapsed := time.Since(start); string(got.Body) != "next" || got.Get("redelivered") != "" || elapsed > maxRecoveryDelay {
		t.Errorf("got %s after %v, want the next message within %v", got, elapsed, maxRecoveryDelay)
	}
	got = clientB.ReadAny()
	if string(got.Body) != "held" || got.Get("redelivered") != "true" {
		t.Errorf("got %s, want the held message with redelivered:true", got)
	}
}

// TestDurableFailover kills the node that serves a durable subscription. It checks that the subscription resumes on
// another node, which delivers new messages at once and redelivers the unacked message.
func TestDurableFailover(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, destination := range []string{"/topic-store/news", "/topic/news"} {
		t.Run(destination, func(t *testing.T) { testDurableFailover(t, destination) })
	}
}

func testDurableFailover(t *testing.T, destination string) {
	t.Parallel()
	n := startSingleNATS(t, "")
	flags := []string{"--nats-url", n.url(), "--destinations-durable-topics", "/topic/>"}
	nodeA, nodeB := testserver.Start(t, flags...), testserver.Start(t, flags...)
	sub := rig.Subscribe("d", destination, "durable", "true", "ack", "client-individual", "prefetch-count", "1")
	clientA, clientB := rig.Connect(t, nodeA.TCPAddr, "client-id", "reader"), rig.Connect(t, nodeB.TCPAddr, "client-id", "reader")
	pub := rig.Connect(t, nodeB.TCPAddr)
	clientA.SendFrameWithReceipt(sub)
	for _, body := range []string{"1", "2"} {
		pub.SendFrameWithReceipt(rig.Send(destination, body))
	}
	clientA.SendFrame(stompclient.New("ACK", "id", clientA.ReadAny().Get("ack")))
	// The prefetch limit is 1, so natstomp fetches message 2 only after it has sent the ACK for message 1 to NATS. Once
	// message 2 arrives, the node can be killed without losing that ACK.
	if got := clientA.ReadAny(); string(got.Body) != "2" {
		t.Fatalf("got %s, want the second message", got)
	}
	nodeA.Kill()
	start := time.Now()
	clientB.SendFrameWithReceipt(sub)
	pub.SendFrame(rig.Send(destination, "3"))
	got := clientB.ReadAny()
	if elapsed := time.Since(start); string(got.Body) != "3" || got.Get("redelivered") != "" || elapsed > maxRecoveryDelay {
		t.Errorf("got %s after %v, want the next message within %v", got, elapsed, maxRecoveryDelay)
	}
	clientB.SendFrame(stompclient.New("ACK", "id", got.Get("ack")))
	if got = clientB.ReadAny(); string(got.Body) != "2" || got.Get("redelivered") != "true" {
		t.Errorf("got %s, want the second message with redelivered:true", got)
	}
}

// TestTopicDurablesInACluster creates durable topic subscriptions concurrently on two nodes. It then kills the leader
// of the JetStream stream that stores their messages. Each subscription must be able to resume on the other node, and
// must receive a message that is sent after the kill.
func TestTopicDurablesInACluster(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	natsServers := startNATSCluster(t)
	flags := []string{"--nats-url", joinURLs(natsServers), "--destinations-durable-topics", "/topic/>"}
	servers := []*testserver.Server{testserver.Start(t, flags...), testserver.Start(t, flags...)}
	const count = 8
	subscribe := func(i int) stompclient.Frame {
		return rig.Subscribe("d", fmt.Sprintf("/topic/replicated/%d", i), "activemq.subscriptionName", fmt.Sprint(i))
	}
	var wg sync.WaitGroup
	for i := range count {
		c := rig.Connect(t, servers[i%2].TCPAddr, "client-id", "reader")
		wg.Go(func() {
			if err := c.Confirm(subscribe(i), poll.Timeout); err != nil {
				t.Errorf("durable %d: %v", i, err)
			}
			// This client only creates the durable subscription. It disconnects now, so that it does not consume the
			// message that the test sends later.
			if err := c.Confirm(stompclient.New("DISCONNECT"), poll.Timeout); err != nil {
				t.Errorf("durable %d: %v", i, err)
			}
			_ = c.Close()
		})
	}
	wg.Wait()
	// Connect the clients before killing the stream leader, because natstomp refuses CONNECT during a NATS outage.
	var publishers, readers []*rig.Client
	for i := range count {
		publishers = append(publishers, rig.Connect(t, servers[i%2].TCPAddr))
		readers = append(readers, rig.Connect(t, servers[(i+1)%2].TCPAddr, "client-id", "reader"))
	}
	_, js := connectNative(t, joinURLs(natsServers))
	streamLeader(t, js, natsServers, "DURABLE_TOPICS").kill()
	for i, c := range publishers {
		c.SendFrameWithReceipt(rig.Send(fmt.Sprintf("/topic/replicated/%d", i), fmt.Sprint(i)))
	}
	for i, c := range readers {
		c.SendFrame(subscribe(i))
		for {
			f := c.ReadAny()
			if f.Command == "MESSAGE" {
				if string(f.Body) != fmt.Sprint(i) {
					t.Errorf("durable %d: got %s", i, f)
				}
				break
			}
		}
	}
}

// announcedDurability returns the durability header of the server's CONNECTED frame.
func announcedDurability(t *testing.T, srv *testserver.Server) string {
	t.Helper()
	c, err := stompclient.Dial(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	f, err := c.Connect("1.2")
	if err != nil {
		t.Fatal(err)
	}
	return f.Get("durability")
}

// connectedNATSServer returns the NATS server that srv is connected to. It takes the server's address from the latest
// reconnect in srv's log, or from the startup banner if srv has not reconnected.
func connectedNATSServer(t *testing.T, natsServers []*natsServer, srv *testserver.Server) *natsServer {
	t.Helper()
	latestLogOffset, latestServer := -1, (*natsServer)(nil)
	log := srv.Log()
	for _, n := range natsServers {
		for _, logText := range []string{"nats-server 2.15.3 " + n.name + " ", `"msg":"reconnected to NATS","role":"data","url":"` + n.url() + `"`} {
			if i := strings.LastIndex(log, logText); i > latestLogOffset {
				latestLogOffset, latestServer = i, n
			}
		}
	}
	if latestServer == nil {
		t.Fatalf("no server in the log of natstomp:\n%s", log)
	}
	return latestServer
}
