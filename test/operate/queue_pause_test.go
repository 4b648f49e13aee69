package operate_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// expectFirstDelivery checks that the next frame is a message that has not been delivered before.
func expectFirstDelivery(t *testing.T, c *rig.Client, body string) stompclient.Frame {
	t.Helper()
	f := c.ExpectMessage(body)
	if f.Get("redelivered") == "true" {
		t.Errorf("flagged as redelivered: %s", f)
	}
	return f
}

// expectNoDelivery checks that c receives nothing while a message travels through another queue.
func expectNoDelivery(c *rig.Client) {
	c.Subscribe("probe", "/queue/probe")
	c.Publish("/queue/probe", "probe")
	c.ExpectMessage("probe")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "probe")
}

// TestPause pauses each kind of queue through one node, while its subscribers use another.
func TestPause(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, queue, sendTo, subscribeTo string
		headers                          []string
	}{
		{"plain", "q", "/queue/q", "/queue/q", nil},
		{"uncancelable pull", "q", "/queue/q", "/queue/q", nil},
		{"dispatched", "q", "/queue/q", "/queue/q", []string{"activemq.exclusive", "true"}},
		{"wildcard", "a.q", "/queue/a.q", "/queue/a.*", nil},
		{"dead letters", "dlq.q", "/queue/dlq.q", "/queue/dlq.q", nil},
		{"virtual topic", "Consumer.a.VirtualTopic.t", "/topic/VirtualTopic.t", "/queue/Consumer.a.VirtualTopic.t", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			first, second := startAPINodes(t, func(c *connector.Config) { c.Destinations.DurableTopics = []string{"/topic/VirtualTopic.>"} })
			producer, c := second.connect(), second.connect()
			if tt.name == "uncancelable pull" {
				second.connect().Subscribe("all", "/topic/>")
			}
			headers := append([]string{"ack", "client-individual"}, tt.headers...)
			c.Subscribe("s", tt.subscribeTo, headers...)
			for round := range 2 {
				producer.PublishWithReceipt(tt.sendTo, "held")
				held := expectFirstDelivery(t, c, "held")
				first.call("POST", "queues/"+tt.queue+"/pause", "", 200, `"paused":true,"silent_nodes":[]`)
				for i := range 3 {
					producer.PublishWithReceipt(tt.sendTo, strconv.Itoa(i))
				}
				c.SendWithReceipt("ACK", "id", held.Get("ack"))
				if expectNoDelivery(c); round == 1 { // A new subscriber starts paused.
					c.SendWithReceipt("DISCONNECT")
					c = second.connect()
					c.Subscribe("s", tt.subscribeTo, headers...)
					expectNoDelivery(c)
				}
				first.call("POST", "queues/"+tt.queue+"/resume", "", 200, `"paused":false`)
				for i := range 3 {
					c.SendCommand("ACK", "id", expectFirstDelivery(t, c, strconv.Itoa(i)).Get("ack"))
				}
				c.ExpectIdle()
			}
		})
	}
}

// TestPauseUnderLoad pauses a queue again and again while messages flow through it.
func TestPauseUnderLoad(t *testing.T) {
	t.Parallel()
	for name, headers := range map[string][]string{"plain": nil, "dispatched": {"activemq.exclusive", "true"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startAPINode(t, nil)
			producer, c := n.connect(), n.connect()
			c.Subscribe("s", "/queue/q", headers...)
			sentCount, receivedCount := 0, 0
			send := func(count int) {
				for range count {
					producer.Publish("/queue/q", strconv.Itoa(sentCount))
					sentCount++
				}
			}
			for round := range 20 {
				send(10 * round)
				n.call("POST", "queues/q/pause", "", 200, "")
				// The RECEIPT follows all messages that were delivered before the pause.
				c.SendCommand("BEGIN", "transaction", "t", "receipt", "r")
				c.SendCommand("ABORT", "transaction", "t")
				for f := c.ReadAny(); f.Command == "MESSAGE"; f = c.ReadAny() {
					if string(f.Body) != strconv.Itoa(receivedCount) {
						t.Fatalf("got %s, want message %d", f, receivedCount)
					}
					receivedCount++
				}
				send(1)
				producer.ExpectIdle()
				expectNoDelivery(c)
				n.call("POST", "queues/q/resume", "", 200, "")
				for ; receivedCount < sentCount; receivedCount++ {
					expectFirstDelivery(t, c, strconv.Itoa(receivedCount))
				}
			}
		})
	}
}

func TestPauseSurvivesRestart(t *testing.T) {
	t.Parallel()
	const virtualQueue = "Consumer.a.VirtualTopic.t"
	n := &node{testserver.Start(t), t}
	c := rig.Connect(t, n.TCPAddr)
	for _, queue := range []string{"q", virtualQueue} {
		c.Subscribe(queue, "/queue/"+queue)
		n.expectOutput("queues pause "+queue, "Paused queue "+queue+".")
	}
	c.PublishWithReceipt("/queue/q", "1")
	c.PublishWithReceipt("/topic/VirtualTopic.t", "2")
	n.run("queues", "set", "q", "--reset", "all")
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := n.Restart(); err != nil {
		t.Fatal(err)
	}
	c = rig.Connect(t, n.TCPAddr)
	c.Subscribe("q", "/queue/q")
	c.Subscribe("v", "/queue/"+virtualQueue)
	expectNoDelivery(c)
	n.expectOutput("status", "0 paused", ", paused")
	n.expectOutput("queues show q", "warning paused")
	n.waitForMetrics(map[string]string{"natstomp_queues_paused": "1"})
	for i, queue := range []string{"q", virtualQueue} {
		n.expectOutput("queues resume "+queue, "Resumed queue")
		expectFirstDelivery(t, c, strconv.Itoa(i+1))
	}
}

func TestPausedQueueKeepsWorking(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startAPINode(t, func(c *connector.Config) {
			c.Queues.Sessions = []string{"session-*"}
			c.Destinations.Bindings = []config.Binding{{Destination: "/queue/bound", Stream: "THEIRS", Consumer: "theirs"}}
		})
		n.call("POST", "queues/session-1/pause", "", 409, "session queue")
		n.call("POST", "queues/bound/pause", "", 409, "nats consumer pause")
		n.call("POST", "queues/missing/pause", "", 404, "not found")

		n.call("PUT", "queues/unused", `{}`, 200, "")
		n.call("POST", "queues/unused/pause", "", 200, "")
		n.call("PATCH", "queues/unused", `{"expires":"1s"}`, 200, "")
		n.call("PUT", "queues/witness", `{"expires":"2s"}`, 200, "")

		c := n.connect()
		c.Subscribe("s", "/queue/q", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
		n.call("POST", "queues/q/pause", "", 200, "")
		n.expectMetric(`natstomp_queue_paused{host="",queue="q"} 1`)
		n.fill("q", 1, "expiration", "100")
		n.fill("q", 2)
		poll.Equal(t, "the messages that have not expired", func() (got, want any) { return n.queue("q").MessageCount, uint64(2) })
		n.call("POST", "queues/q/redrive", `{}`, 200, `"messages":1,`)
		n.call("POST", "queues/q/move", `{"to":"other","limit":1}`, 200, `"messages":1,`)
		n.expectLength("q", 2)
		expectNoDelivery(c)

		time.Sleep(3 * time.Second)
		n.call("GET", "queues/witness", "", 404, "")
		n.call("GET", "queues/unused", "", 200, "")
	})
}

// TestQueueStateInCluster checks the replicas, the limits, the losses and the pause of a replicated queue.
func TestQueueStateInCluster(t *testing.T) {
	t.Parallel()
	servers := testserver.StartCluster(t)
	first, last := &node{servers[0], t}, &node{servers[2], t}
	first.run("queues", "create", "q", "--max-length", "3")
	c := rig.Connect(t, servers[1].TCPAddr)
	c.Subscribe("s", "/queue/q")
	first.run("queues", "pause", "q")
	first.sendNumbers("q", 5)
	expectNoDelivery(c)
	last.waitForOutput("queues show q", `warning +drops oldest, paused\n`, `lost +0 expired, 2 dropped`,
		`replicas +node-\d \(leader\), node-\d, node-\d\n`)
	last.run("queues", "resume", "q")
	for i := 2; i < 5; i++ {
		expectFirstDelivery(t, c, strconv.Itoa(i))
	}
}
