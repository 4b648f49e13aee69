package cluster_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// maxStall is how long receipts may stay away when a node of a cluster is killed: elections take 5 to 7 s.
const maxStall = 12 * time.Second

// TestClusterKill kills nodes of a cluster under load: the one that leads the queue's stream, then the one that the
// publishers' natstomp is connected to. Topics go on too, and no client of a natstomp is closed.
func TestClusterKill(t *testing.T) {
	t.Parallel()
	nodes := natsCluster(t)
	a, b := testserver.Start(t, "--nats-url", urls(nodes)), testserver.Start(t, "--nats-url", urls(nodes))
	c := rig.Connect(t, a.TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/kill", "first:0"))
	if got, want := durability(t, a), "nats;r=3"; got != want {
		t.Errorf("durability: got %q, want %q", got, want)
	}
	_, js := native(t, urls(nodes))
	l := newLoad("/queue/kill")
	for _, name := range []string{"p1", "p2"} {
		l.produce(t, a, name)
	}
	l.produce(t, b, "p3")
	l.consume(t, a)
	l.consume(t, b)
	topic := newTopicLoad(t, a, b)
	for _, victim := range []func() *natsServer{
		func() *natsServer { return leader(t, js, nodes, rig.QueueStream("kill")) },
		func() *natsServer { return homeOf(t, nodes, a) },
	} {
		l.more(t, 1_000)
		n := victim()
		n.kill()
		l.more(t, 1_000)
		n.start(t)
		l.more(t, 1_000)
	}
	topic.finish(t)
	l.finish(t, js)
	if l.gap > maxStall {
		t.Errorf("no receipt for %v, want at most %v", l.gap, maxStall)
	}
}

// TestOtherNodeGoesOn has the natstomp that serves a queue's consumer killed: what comes next is with the consumer on
// the other one at once, and what the first one held within the ack wait.
func TestOtherNodeGoesOn(t *testing.T) {
	t.Parallel()
	n := single(t, "")
	a, b := testserver.Start(t, "--nats-url", n.url()), testserver.Start(t, "--nats-url", n.url())
	ca, cb := rig.Connect(t, a.TCPAddr), rig.Connect(t, b.TCPAddr)
	ca.SendFrameWithReceipt(rig.Subscribe("s", "/queue/other", "ack", "client-individual", "prefetch-count", "1"))
	cb.SendFrameWithReceipt(rig.Send("/queue/other", "held"))
	if got := ca.ReadAny(); string(got.Body) != "held" {
		t.Fatalf("got %s, want the held message", got)
	}
	cb.SendFrameWithReceipt(rig.Subscribe("s", "/queue/other", "ack", "client-individual"))
	a.Kill()
	start := time.Now()
	cb.SendFrame(rig.Send("/queue/other", "next"))
	got := cb.ReadAny()
	if took := time.Since(start); string(got.Body) != "next" || got.Get("redelivered") != "" || took > recovery {
		t.Errorf("got %s after %v, want the next message within %v", got, took, recovery)
	}
	got = cb.ReadAny()
	if string(got.Body) != "held" || got.Get("redelivered") != "true" {
		t.Errorf("got %s, want the held message with redelivered:true", got)
	}
}

// TestOtherNodeServesADurable has the natstomp that serves a durable subscription killed: it goes on from the other one,
// with what comes next at once, and with what was not acknowledged.
func TestOtherNodeServesADurable(t *testing.T) {
	t.Parallel()
	for _, destination := range []string{"/topic-store/news", "/topic/news"} {
		t.Run(destination, func(t *testing.T) { otherNodeServesADurable(t, destination) })
	}
}

func otherNodeServesADurable(t *testing.T, destination string) {
	t.Parallel()
	n := single(t, "")
	flags := []string{"--nats-url", n.url(), "--destinations-durable-topics", "/topic/>"}
	a, b := testserver.Start(t, flags...), testserver.Start(t, flags...)
	sub := rig.Subscribe("d", destination, "durable", "true", "ack", "client-individual", "prefetch-count", "1")
	ca, cb := rig.Connect(t, a.TCPAddr, "client-id", "reader"), rig.Connect(t, b.TCPAddr, "client-id", "reader")
	pub := rig.Connect(t, b.TCPAddr)
	ca.SendFrameWithReceipt(sub)
	for _, body := range []string{"1", "2"} {
		pub.SendFrameWithReceipt(rig.Send(destination, body))
	}
	ca.SendFrame(stompclient.New("ACK", "id", ca.ReadAny().Get("ack")))
	if got := ca.ReadAny(); string(got.Body) != "2" { // Asked for behind the ACK, which has therefore arrived.
		t.Fatalf("got %s, want the second message", got)
	}
	a.Kill()
	start := time.Now()
	cb.SendFrameWithReceipt(sub)
	pub.SendFrame(rig.Send(destination, "3"))
	got := cb.ReadAny()
	if took := time.Since(start); string(got.Body) != "3" || got.Get("redelivered") != "" || took > recovery {
		t.Errorf("got %s after %v, want the next message within %v", got, took, recovery)
	}
	cb.SendFrame(stompclient.New("ACK", "id", got.Get("ack")))
	if got = cb.ReadAny(); string(got.Body) != "2" || got.Get("redelivered") != "true" {
		t.Errorf("got %s, want the second message with redelivered:true", got)
	}
}

// TestTopicDurablesInACluster makes durable subscriptions of topics on two natstomps at once, whose streams have three replicas, kills a
// node, and reads from each on the other natstomp what was sent meanwhile.
func TestTopicDurablesInACluster(t *testing.T) {
	t.Parallel()
	nodes := natsCluster(t)
	flags := []string{"--nats-url", urls(nodes), "--destinations-durable-topics", "/topic/>"}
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
			if err := c.Confirm(stompclient.New("DISCONNECT"), poll.Timeout); err != nil { // It takes nothing from now on.
				t.Errorf("durable %d: %v", i, err)
			}
			_ = c.Close()
		})
	}
	wg.Wait()
	var publishers, readers []*rig.Client // They live over the outage; a CONNECT in it is refused.
	for i := range count {
		publishers = append(publishers, rig.Connect(t, servers[i%2].TCPAddr))
		readers = append(readers, rig.Connect(t, servers[(i+1)%2].TCPAddr, "client-id", "reader"))
	}
	_, js := native(t, urls(nodes))
	leader(t, js, nodes, "DURABLE_TOPICS").kill()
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

// durability is what CONNECTED announces.
func durability(t *testing.T, srv *testserver.Server) string {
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

// homeOf is the NATS server that a natstomp is connected to: the one that its log names last, else that of the start
// block.
func homeOf(t *testing.T, nodes []*natsServer, srv *testserver.Server) *natsServer {
	t.Helper()
	at, found := -1, (*natsServer)(nil)
	log := srv.Log()
	for _, n := range nodes {
		for _, mark := range []string{"nats-server 2.15.3 " + n.name + " ", `"msg":"nats reconnected","role":"data","url":"` + n.url() + `"`} {
			if i := strings.LastIndex(log, mark); i > at {
				at, found = i, n
			}
		}
	}
	if found == nil {
		t.Fatalf("no server in the log of natstomp:\n%s", log)
	}
	return found
}
