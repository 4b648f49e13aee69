package messaging_test

import (
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// expectRedrive redrives a queue, and checks the numbers of moved and skipped messages.
func (d *deployment) expectRedrive(queue string, movedCount, skippedCount int) {
	d.Helper()
	var result adminapi.RedriveResult
	if d.nodes[0].callAdminAPI("POST", "queues/"+queue+"/redrive", &result); result.MovedCount != movedCount || result.SkippedCount != skippedCount {
		d.Fatalf("redrive of %s: got %+v, want %d moved and %d skipped", queue, result, movedCount, skippedCount)
	}
}

// subscribeAs connects a durable subscriber that acks by hand. Its destination may be an exchange.
func (d *durableDeployment) subscribeAs(name, destination string, headerPairs ...string) *rig.Client {
	d.Helper()
	if !strings.HasPrefix(destination, "/queue/") {
		headerPairs = append(headerPairs, "durable-subscription-name", name)
	}
	c := d.connect("alice")
	c.Subscribe("s", destination, append(headerPairs, "ack", "client-individual")...)
	return c
}

func rejectNext(c *rig.Client, body string) {
	c.SendWithReceipt("NACK", "id", c.ExpectMessage(body).Get("ack"), "requeue", "false")
}

// TestRedriveReachesOneSubscription rejects a message twice in one subscription, beside every other kind of reader.
func TestRedriveReachesOneSubscription(t *testing.T) {
	t.Parallel()
	const wildcardQueue = "/queue/Consumer.a.VirtualTopic.*"
	for _, tt := range []struct {
		name, destination, topic, redriven string
		isStored                           bool
	}{
		{"topic", virtualTopic, virtualTopic, "VirtualTopic.a", false},
		{"virtual-topic queue", consumerQueue, virtualTopic, "Consumer.a.VirtualTopic.a", false},
		{"wildcard queue", wildcardQueue, virtualTopic, "dlq.Consumer.a.VirtualTopic.a", false},
		{"stored topic", virtualTopic, virtualTopic, "dlq.VirtualTopic.a", true},
		{"topic-store", "/topic-store/a/>", "/topic-store/a/b", "a.b", true},
		{"exchange", "/exchange/logs/a.#.c", "/exchange/logs/a.b.c", "ActiveMQ.DLQ", false},
	} {
		t.Run(tt.name, bubble.Wrap(func(t *testing.T) {
			d := deployDurableStore(t, single, func(c *connector.Config) {
				allowHostTest(t)(c)
				c.Destinations.Exchanges = []connector.Exchange{{Name: "logs", Type: "topic"}}
				if tt.isStored {
					c.Destinations.StoredTopics = []string{virtualTopic}
				}
				if tt.redriven == "ActiveMQ.DLQ" {
					c.Queues.DeadLetterQueue = tt.redriven
				}
			})
			worker, live := d.subscribeAs("worker", tt.destination), d.connect("eve")
			live.Subscribe("s", tt.topic)
			others := []*rig.Client{d.subscribeAs("other", tt.topic)}
			if tt.topic == virtualTopic {
				group := d.connect("eve")
				group.Subscribe("s", tt.topic, "x-group", "g")
				others = append(others, group, d.subscribeAs("", "/queue/Consumer.b.VirtualTopic.a"),
					d.subscribeAs("", "/queue/Consumer.c.VirtualTopic.a", "activemq.exclusive", "true"))
			}
			publisher := d.connect("eve")
			publisher.Publish(tt.topic, "dead", "color", "red")
			for range 2 {
				rejectNext(worker, "dead")
				var list adminapi.MessageList
				if d.nodes[0].callAdminAPI("GET", "queues/"+tt.redriven+"/dead-letters", &list); len(list.Messages) != 1 {
					t.Errorf("got the dead letters %+v", list.Messages)
				}
				d.expectRedrive(tt.redriven, 1, 0)
			}
			if f := worker.ExpectMessage("dead"); f.Get("color") != "red" || strings.Contains(f.String(), "Nats-") {
				t.Errorf("got %s", f)
			}
			if tt.isStored { // The two redriven copies are the newest messages of the topic.
				for _, start := range []string{"last", "last:1", "last-per-channel"} {
					replay := d.connect("eve")
					replay.Subscribe("s", tt.topic, "x-start", start)
					others = append(others, replay)
				}
			}
			publisher.Publish(tt.topic, "end")
			worker.ExpectMessage("end")
			if tt.isStored {
				replay := d.connect("eve")
				replay.SendFrame(rig.Subscribe("s", tt.topic, "x-start", "first"))
				others = append(others, replay)
			}
			for _, c := range append(others, live) {
				c.ExpectMessage("dead")
				c.ExpectMessage("end")
			}
		}))
	}
}

// TestRedrivenMessageLeavesOtherQueues checks that a message for another subscription is hidden from a peek, and does
// not stay in a queue in which no selector matches it.
func TestRedrivenMessageLeavesOtherQueues(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		worker := d.subscribeAs("", consumerQueue)
		d.send("eve", 1, 1, virtualTopic)
		rejectNext(worker, paddedNumber(0, 1))
		d.leaveSubscriptions("eve", "/queue/Consumer.b.VirtualTopic.a")
		d.expectRedrive("Consumer.a.VirtualTopic.a", 1, 0)
		for queue, want := range map[string]int{"Consumer.a.VirtualTopic.a": 1, "Consumer.b.VirtualTopic.a": 0} {
			var list adminapi.MessageList
			if d.nodes[0].callAdminAPI("GET", "queues/"+queue+"/messages", &list); len(list.Messages) != want {
				t.Errorf("%s shows %d messages, want %d", queue, len(list.Messages), want)
			}
		}
		d.subscribeAs("", "/queue/Consumer.b.VirtualTopic.a", "selector", "color = 'blue'")
		worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(paddedNumber(0, 1)).Get("ack"))
		if time.Sleep(time.Minute); d.streamInfo().State.Msgs != 0 {
			t.Error("the message is still stored")
		}
	})
}

// TestRedriveKeepsUnwantedDeadLetter replaces a subscription with others that would discard its dead letter.
func TestRedriveKeepsUnwantedDeadLetter(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) { c.Queues.DeadLetterQueue = "all" })
		d.leaveSubscriptions("eve", "/topic/a/>") // The topic remains stored.
		worker := d.subscribeAs("worker", "/topic/a/b")
		d.connect("eve").Publish("/topic/a/b", "dead", "color", "red")
		rejectNext(worker, "dead")
		for _, replacement := range [][]string{{"/topic/a/c"}, {"/topic/a/b", "selector", "color = 'blue'"}, {"/topic/a/*", "selector", "color = 'red'"}} {
			d.expectRedrive("other", 0, 0)
			worker.SendWithReceipt("UNSUBSCRIBE", "id", "s", "durable-subscription-name", "worker")
			d.expectRedrive("a.b", 0, 1)
			worker = d.subscribeAs("worker", replacement[0], replacement[1:]...)
			if replacement[0] != "/topic/a/*" {
				d.expectRedrive("all", 0, 1)
			}
		}
		d.expectRedrive("a.b", 1, 0)
		worker.ExpectMessage("dead")
	})
}

// TestRedriveKeepsRetainedMessages checks that a dead letter does not push out the last message of a stored topic.
func TestRedriveKeepsRetainedMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) {
			allowHostTest(t)(c)
			c.Store.MaxMessages = 1
		})
		worker, c := d.subscribeAs("worker", "/topic-store/a"), d.connect("eve")
		c.PublishWithReceipt("/topic-store/a", "dead")
		rejectNext(worker, "dead")
		c.PublishWithReceipt("/topic-store/a", "last")
		d.expectRedrive("a", 0, 1)
		c.Subscribe("s", "/topic-store/a", "x-start", "first")
		c.ExpectMessage("last")
	})
}

// TestRedriveAfterOtherMoves follows a dead letter through a queue that its subscriber has chosen, in which it fails
// again.
func TestRedriveAfterOtherMoves(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		worker := d.subscribeAs("worker", "/topic/a", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "failed")
		inspector := d.subscribeAs("", "/queue/failed")
		d.connect("eve").Publish("/topic/a", "dead")
		rejectNext(worker, "dead")
		rejectNext(inspector, "dead")
		inspector.SendWithReceipt("DISCONNECT")
		d.expectRedrive("failed", 1, 0)
		worker.ExpectIdle()
		callAdminAPI(t, d.nodes[0].AdminAddrWithToken(), "POST", "queues/failed/move", `{"to": "dlq.parked"}`, new(any))
		d.expectRedrive("dlq.parked", 1, 0)
		worker.ExpectMessage("dead")
	})
}

// TestRedriveIntoFullStore checks that the dead letters that do not fit stay in their queue.
func TestRedriveIntoFullStore(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const count = 20
		d := deployDurableStore(t, single, nil)
		worker, c := d.subscribeAs("worker", "/topic/a"), d.connect("eve")
		for i := range count {
			c.Publish("/topic/a", paddedNumber(i, fillSize))
			rejectNext(worker, paddedNumber(i, fillSize))
		}
		var result adminapi.RedriveResult
		d.nodes[0].callAdminAPI("POST", "queues/a/redrive", &result)
		if waiting := d.nodes[0].waitingTransactions(); result.MovedCount == 0 || result.MovedCount == count || !result.HasMore || len(waiting) > 0 {
			t.Fatalf("got %+v, and the waiting transactions %v", result, waiting)
		}
		for i := range count {
			if i == result.MovedCount {
				bubble.Settle()
				d.expectRedrive("a", count-i, 0)
			}
			worker.SendCommand("ACK", "id", worker.ExpectMessage(paddedNumber(i, fillSize)).Get("ack"))
		}
	})
}
