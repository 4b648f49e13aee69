package messaging_test

import (
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// passSize is so small that a store of storeBytes holds about 60 messages.
const passSize = 4 << 10

// pinCase is a subscription that leaves the message "pin" unacked, and acks all later ones.
type pinCase struct {
	name, destination string
	selector          string // may be empty
	pinTopic, topic   string
	deadLetterQueue   string
	host              string
}

var (
	unmatchedPin = pinCase{"unmatched", consumerQueue, "color IS NULL", virtualTopic, virtualTopic, "dlq.Consumer.a.VirtualTopic.a", ""}
	unackedPin   = pinCase{"unacked", "/topic/a", "", "/topic/a", "/topic/a", "dlq.a", ""}
)

func (p pinCase) connect(d *durableDeployment) *rig.Client {
	d.connectionCount++
	return rig.Connect(d.T, d.node(d.connectionCount).ListenerAddr("tcp"), "host", "/"+p.host, "login", "alice", "passcode", "secret")
}

func (p pinCase) selectorMatchesPin() bool { return p.selector == "size IS NULL" }

// start subscribes, and sends the pin.
func (p pinCase) start(d *durableDeployment) (worker *rig.Client) {
	worker = p.connect(d)
	headers := []string{"ack", "client-individual", "receipt", "r"}
	if p.selector != "" {
		headers = append(headers, "selector", p.selector)
	}
	subscribeDurably(worker, "worker", p.destination, headers...)
	worker.ExpectReceipt("r")
	p.connect(d).PublishWithReceipt(p.pinTopic, "pin", "color", "red")
	if p.selector == "" || p.selectorMatchesPin() {
		worker.ExpectMessage("pin")
	}
	return worker
}

// pass sends messages that the worker acks one by one.
func (p pinCase) pass(d *durableDeployment, worker *rig.Client, count, size int) {
	d.Helper()
	c := p.connect(d)
	for i := range count {
		c.PublishWithReceipt(p.topic, paddedNumber(i, size))
		worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(paddedNumber(i, size)).Get("ack"))
	}
}

// fill is like pass, but expects that the store fills up.
func (p pinCase) fill(d *durableDeployment, worker *rig.Client) {
	d.Helper()
	p.pass(d, worker, storeBytes/passSize*3/4, passSize)
	d.fillStore(p.connect(d), p.topic, func(body string) { worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(body).Get("ack")) })
}

// expectRedrive checks that the pin is the only dead letter, and that it returns to the subscription.
func (p pinCase) expectRedrive(d *durableDeployment, worker *rig.Client) {
	d.Helper()
	var list adminapi.MessageList
	d.nodes[0].callAdminAPI("GET", "queues/"+p.deadLetterQueue+"/messages", &list)
	if len(list.Messages) != 1 || *list.Messages[0].Body != "pin" || list.Messages[0].Headers["x-dead-letter-reason"] != "store_full" {
		d.Fatalf("got the dead letters %+v", list.Messages)
	}
	if got := d.storeFullCount(); got != 1 {
		d.Errorf("the metric has counted %d moves, want 1", got)
	}
	worker.SendWithReceipt("DISCONNECT")
	c := p.connect(d)
	headers := []string{"receipt", "r"}
	if p.selectorMatchesPin() {
		headers = append(headers, "selector", p.selector)
	}
	subscribeDurably(c, "worker", p.destination, headers...)
	c.ExpectReceipt("r")
	d.expectRedrive(p.deadLetterQueue, 1, 0)
	if f := c.ExpectMessage("pin"); f.Get("color") != "red" || f.Get("redelivered") != "true" || f.Get("x-dead-letter-reason") != "" {
		d.Errorf("got %s", f)
	}
	p.connect(d).Publish(p.topic, "end")
	c.ExpectMessage("end")
}

// storeFullCount returns the number of moves that all nodes have counted.
func (d *deployment) storeFullCount() (count int) {
	d.Helper()
	for _, n := range d.nodes {
		moves, err := strconv.Atoi(rig.Metric(d.T, n.ListenerAddr("admin"), `natstomp_dead_letters_total{reason="store_full"}`))
		if err != nil {
			d.Fatal(err)
		}
		count += moves
	}
	return count
}

func allowHostTest(t *testing.T) func(*connector.Config) {
	return func(c *connector.Config) {
		c.Destinations.Hosts = []string{"test"}
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\np, *, *, @test.>, *, allow\n")
	}
}

// TestPinIsMoved passes four times the size of the store beside one message that is never acked.
func TestPinIsMoved(t *testing.T) {
	t.Parallel()
	for _, p := range []pinCase{
		{"selector", "/topic/a", "size IS NULL", "/topic/a", "/topic/a", "dlq.a", ""},
		unmatchedPin, unackedPin,
		{"pin on the parent", "/topic/a/>", "", "/topic/a", "/topic/a/b", "dlq.a", ""},
		{"others on the parent", "/topic/a/>", "", "/topic/a/b", "/topic/a", "dlq.a.b", ""},
		{"wildcard queue", "/queue/Consumer.a.VirtualTopic.>", "color IS NULL", "/topic/VirtualTopic.b", virtualTopic, "dlq.Consumer.a.VirtualTopic.b", ""},
		{"parent of a queue", consumerQueue + ".>", "color IS NULL", virtualTopic, virtualTopic + ".b", "dlq.Consumer.a.VirtualTopic.a", ""},
		{"topic in a host", "/topic/a/*", "", "/topic/a/b", "/topic/a/c", "@test.dlq.a.b", "test"},
		{"queue in a host", consumerQueue, "color IS NULL", virtualTopic, virtualTopic, "@test.dlq.Consumer.a.VirtualTopic.a", "test"},
	} {
		t.Run(p.name, bubble.Wrap(func(t *testing.T) {
			d := deployDurableStore(t, single, allowHostTest(t))
			worker := p.start(d)
			p.pass(d, worker, 4*storeBytes/passSize, passSize)
			if w := d.awaitWarnings("subscription_behind", 1)[0]; !strings.Contains(w.Text, "store_full") {
				t.Errorf("got %q", w.Text)
			}
			p.expectRedrive(d, worker)
		}))
	}
}

// TestPinInLargeStore passes 200 MiB through a store of 48 MiB.
func TestPinInLargeStore(t *testing.T) {
	tier.Long(t)
	for _, p := range []pinCase{unmatchedPin, unackedPin} {
		t.Run(p.name, func(t *testing.T) {
			const size = 64 << 10
			d := deployDurableStore(t, single, func(c *connector.Config) { c.Store.MaxBytes = 48 << 20 })
			worker := p.start(d)
			p.pass(d, worker, 200<<20/size, size)
			p.expectRedrive(d, worker)
		})
	}
}

// TestPinIsMovedBeforeStoreIsFull leaves the move to a periodic round. The pin follows the messages of another topic,
// so it is far above its subscription's ack floor.
func TestPinIsMovedBeforeStoreIsFull(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		d.leaveSubscriptions("eve", "/topic/other")
		worker := d.connect("alice")
		worker.Subscribe("worker", "/topic/a", "durable-subscription-name", "worker", "ack", "client-individual")
		d.send("eve", 200, 1, "/topic/other")
		d.connect("eve").Publish("/topic/a", "pin", "color", "red")
		worker.ExpectMessage("pin")
		unackedPin.pass(d, worker, 40, passSize)
		if time.Sleep(time.Minute); d.storeFullCount() != 0 {
			t.Fatal("the pin was moved although the store has room")
		}
		unackedPin.pass(d, worker, 12, passSize)
		d.awaitWarnings("subscription_behind", 1)
		d.awaitWarnings("durable_store_full", 0)
		unackedPin.expectRedrive(d, worker)
		d.expectAll("eve", "0", "/topic/other", 200, 1)
	})
}

// TestPinMakesRoomForCommit commits more than the rest of a store that is less than 80% full.
func TestPinMakesRoomForCommit(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		worker, c := unackedPin.start(d), d.connect("eve")
		unackedPin.pass(d, worker, 40, passSize)
		c.SendCommand("BEGIN", "transaction", "t")
		c.Publish("/queue/dlq/a", "beside the move", "transaction", "t")
		for i := range 8 {
			c.Publish("/topic/a", paddedNumber(i, fillSize), "transaction", "t")
		}
		c.SendWithReceipt("COMMIT", "transaction", "t")
		for i := range 8 {
			worker.ExpectMessage(paddedNumber(i, fillSize))
		}
		d.expectRedrive("dlq.a", 1, 1)
		worker.ExpectMessage("pin")
	})
}

// TestPinBesideBacklog checks that the backlog of another subscription prevents the move only if it holds the same
// messages, and that the backlog stays complete.
func TestPinBesideBacklog(t *testing.T) {
	t.Parallel()
	p := pinCase{destination: "/topic/a/*", pinTopic: "/topic/a/pin", topic: "/topic/a/busy", deadLetterQueue: "dlq.a.pin"}
	for _, topic := range []string{"/topic/a/rare", "/topic/a/busy", "/topic/a/>"} {
		t.Run(topic, bubble.Wrap(func(t *testing.T) {
			d := deployDurableStore(t, single, nil)
			d.leaveSubscriptions("eve", topic)
			worker := p.start(d)
			if topic != "/topic/a/rare" {
				p.fill(d, worker)
				if time.Sleep(time.Minute); d.storeFullCount() != 0 {
					t.Error("the pin was moved in vain")
				}
				return
			}
			d.send("eve", 1, 10, topic)
			worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(paddedNumber(0, 10)).Get("ack"))
			p.pass(d, worker, 2*storeBytes/passSize, passSize)
			p.expectRedrive(d, worker)
			d.expectAll("eve", "0", topic, 1, 10)
		}))
	}
}

// TestBacklogIsNeverMoved fills the store with messages that a client holds, that no selector matches, and that wait
// for a client.
func TestBacklogIsNeverMoved(t *testing.T) {
	t.Parallel()
	for name, headers := range map[string][]string{
		"unacked": {"ack", "client-individual"}, "unmatched": {"selector", "color = 'red'"}, "waiting": {"ack", "client", "prefetch-count", "1"},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			d := deployDurableStore(t, single, nil)
			worker, c := d.connect("alice"), d.connect("eve")
			worker.Subscribe("0", consumerQueue, headers...)
			const count = storeBytes / passSize * 7 / 8
			d.send("eve", count, passSize, virtualTopic)
			c.ExpectRefusal(rig.Send(virtualTopic, paddedNumber(0, 4*fillSize)), storeFullText)
			if w := d.awaitWarnings("durable_store_full", 1)[0]; !strings.Contains(w.Text, "or raise store.max_bytes") {
				t.Errorf("got %q", w.Text)
			}
			_ = worker.Close()
			time.Sleep(time.Minute)
			c = d.connect("alice")
			c.Subscribe("0", consumerQueue)
			received := map[string]bool{}
			for len(received) < count {
				received[string(c.ExpectFrame("MESSAGE").Body)] = true
			}
			if got := d.storeFullCount(); got != 0 {
				t.Errorf("%d messages were moved", got)
			}
		}))
	}
}

// TestSparseBacklogIsNeverMoved fills the store while a consumer is behind on one message in 20.
func TestSparseBacklogIsNeverMoved(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		destination, header string
		slow, fast          []string
	}{
		"selectors": {consumerQueue, "color", []string{"selector", "color = 'red'", "prefetch-count", "1"}, []string{"selector", "color = 'blue'"}},
		"groups":    {consumerQueue, "JMSXGroupID", []string{"prefetch-count", "1"}, []string{}},
		"durable":   {virtualTopic, "color", []string{"selector", "color = 'red'", "prefetch-count", "100"}, nil},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			d := deployDurableStore(t, single, func(c *connector.Config) { c.Store.MaxBytes = 1 << 20 })
			slow, publisher := d.subscribeAs("slow", tc.destination, tc.slow...), d.connect("eve")
			publisher.PublishWithReceipt(virtualTopic, "first", tc.header, "red")
			slow.ExpectMessage("first")
			var fast *rig.Client
			if tc.fast != nil {
				fast = d.subscribeAs("", tc.destination, tc.fast...)
			}
			for i := 1; i < 220; i++ {
				color := map[bool]string{true: "red", false: "blue"}[i%20 == 0]
				publisher.PublishWithReceipt(virtualTopic, paddedNumber(i, passSize), tc.header, color)
				if fast != nil && color == "blue" {
					fast.SendWithReceipt("ACK", "id", fast.ExpectFrame("MESSAGE").Get("ack"))
				}
			}
			d.awaitWarnings("durable_store_full", 1)
			if got := d.storeFullCount(); got != 0 {
				t.Errorf("%d messages were moved", got)
			}
		}))
	}
}

// TestPinThatCannotMove checks that the pin stays, and that the warning remains, until the obstacle is removed.
func TestPinThatCannotMove(t *testing.T) {
	t.Parallel()
	t.Run("full dead-letter queue", bubble.Wrap(func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) {
			c.Queues.Settings = []config.QueueSetting{{Queue: "dlq.a", MaxLength: 1, Overflow: "reject-publish"}}
		})
		d.send("eve", 1, 1, "/queue/dlq/a")
		worker := unackedPin.start(d)
		unackedPin.fill(d, worker)
		if w := d.awaitWarnings("durable_store_full", 1)[0]; !strings.Contains(w.Text, "cannot be dead-lettered") {
			t.Errorf("got %q", w.Text)
		}
		d.nodes[0].callAdminAPI("POST", "queues/dlq.a/purge", new(any))
		unackedPin.pass(d, worker, 10, fillSize)
		unackedPin.expectRedrive(d, worker)
	}))
	t.Run("paused", bubble.Wrap(func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		worker := unmatchedPin.start(d)
		unmatchedPin.pass(d, worker, 45, passSize)
		d.nodes[0].callAdminAPI("POST", "queues/Consumer.a.VirtualTopic.a/pause", new(any))
		count := d.fillStore(d.connect("eve"), virtualTopic, nil)
		if d.awaitWarnings("durable_store_full", 1); d.storeFullCount() != 0 {
			t.Fatal("the pin of a paused queue was moved")
		}
		d.nodes[0].callAdminAPI("POST", "queues/Consumer.a.VirtualTopic.a/resume", new(any))
		for range count {
			worker.SendCommand("ACK", "id", worker.ExpectFrame("MESSAGE").Get("ack"))
		}
		d.awaitWarnings("durable_store_full", 0)
		unmatchedPin.expectRedrive(d, worker)
	}))
}

// TestPinWithSeveralNodes lets all nodes need room at the same time. Only one dead letter may lack the flag of a
// duplicate.
func TestPinWithSeveralNodes(t *testing.T) {
	t.Parallel()
	for _, kind := range tier.Pick([]deploymentKind{twoNodes}, []deploymentKind{twoNodes, cluster, externalCluster}) {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			d := deployDurableStore(t, kind, func(c *connector.Config) {
				if kind == cluster {
					c.Cluster.Token = strings.Repeat("t", 32)
				}
			})
			// This message is older than the subscription, whose replicated consumer has no ack floor yet.
			d.leaveSubscriptions("eve", "/topic/a")
			d.send("eve", 1, 1, "/topic/a")
			worker := unackedPin.start(d)
			d.connect("eve").SendWithReceipt("UNSUBSCRIBE", "id", "0", "durable-subscription-name", "0")
			unackedPin.pass(d, worker, 45, passSize)
			var senders sync.WaitGroup
			for range d.nodes {
				c := d.connect("eve")
				senders.Go(func() {
					if err := c.Confirm(rig.Send("/topic/a", paddedNumber(0, 5*fillSize)), poll.Timeout); err != nil {
						t.Error(err)
					}
				})
			}
			senders.Wait()
			var list adminapi.MessageList
			d.nodes[0].callAdminAPI("GET", "queues/dlq.a/messages", &list)
			unflaggedCount := 0
			for _, m := range list.Messages {
				if *m.Body != "pin" {
					t.Errorf("%.20q was moved", *m.Body)
				} else if m.Headers["redelivered"] == "" {
					unflaggedCount++
				}
			}
			if unflaggedCount != 1 {
				t.Errorf("got the dead letters %+v", list.Messages)
			}
			for range d.nodes {
				worker.SendCommand("ACK", "id", worker.ExpectFrame("MESSAGE").Get("ack"))
			}
			d.expectRedrive("dlq.a", len(list.Messages), 0)
			worker.ExpectMessage("pin")
		})
	}
}
