package operate_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// dispatchInfo is the field "dispatch" of the JSON output of "queues show".
type dispatchInfo struct {
	Mode, Node  string
	Exclusive   bool
	MaxPriority int `json:"max_priority"`
	Groups      int
	InWindow    int `json:"in_window"`
	SetAside    int `json:"set_aside"`
}

// waitForDispatcher waits until a queue's dispatcher holds or has set aside count messages, and returns the queue.
func (n *node) waitForDispatcher(name string, count int) (q queueInfo) {
	n.t.Helper()
	poll.Equal(n.t, "messages at the dispatcher", func() (got, want any) {
		q = n.showQueue(name)
		return q.Dispatch.InWindow + q.Dispatch.SetAside, count
	})
	return q
}

// expectOutput runs a command and checks that its output contains each text. Runs of white space count as one space.
func (n *node) expectOutput(command string, texts ...string) {
	n.t.Helper()
	out := n.run(strings.Fields(command)...)
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			n.t.Errorf("natstomp %s: got\n%s\nwant %q", command, out, text)
		}
	}
}

// TestShowDispatchedQueue checks that both nodes show the dispatcher and the consumers of all nodes, and count the
// messages in the dispatcher's window as waiting.
func TestShowDispatchedQueue(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	const name = "shown.paint"
	red, blue := rig.Connect(t, firstNode.TCPAddr), rig.Connect(t, secondNode.TCPAddr)
	red.Subscribe("red", "/queue/"+name, "ack", "client", "selector", "color = 'red'", "x-priority", "-3")
	// This selector has a terminal escape sequence, and a character of two bytes at the position where it is cut off.
	longSelector := "color IN ('blue', '\x1b[2J" + strings.Repeat("é", 1_000) + "')"
	blue.Subscribe("blue", "/queue/"+name, "ack", "client", "selector", longSelector)
	sender := rig.Connect(t, firstNode.TCPAddr)
	for i, color := range []string{"green", "green", "green", "green", "red", "red", "blue"} {
		headers := []string{"color", color}
		if color != "green" {
			headers = append(headers, "JMSXGroupID", color)
		}
		sender.Publish("/queue/"+name, fmt.Sprint(i), headers...)
	}
	red.ExpectMessage("4")
	red.ExpectMessage("5")
	blue.ExpectMessage("6")
	for _, n := range []*node{firstNode, secondNode} {
		q := n.waitForDispatcher(name, 4)
		if q.Messages != 7 || q.Waiting != 4 || q.Unacked != 3 || len(q.Readers) != 2 {
			t.Fatalf("got %+v", q)
		}
		if want := (dispatchInfo{Mode: "dispatched", Node: q.Readers[0].Node, Groups: 2, InWindow: 4}); q.Dispatch != want {
			t.Errorf("got %+v, want %+v", q.Dispatch, want)
		}
		if got, want := q.Readers[1].Selector, longSelector[:255]+"..."; got != want {
			t.Errorf("got the selector %q, want %q", got, want)
		}
		n.expectOutput("queues show "+name, "mode dispatched by "+q.Dispatch.Node+" messages 7 (3 unacked) waiting 4 (4 in the window, 0 set aside) groups 2",
			"red -3 - color = 'red'", "blue 0 - color IN ('blue', '?[2Jéé")
		n.expectOutput("queues ls", name+" 7 3 2 ")
	}
}

// TestMetricsOfDispatchedQueue checks that the messages in a dispatcher's window do not count as unacked. It has its
// own nodes, because only the 1,000 fullest queues have metrics, and the shared nodes may have that many.
func TestMetricsOfDispatchedQueue(t *testing.T) {
	t.Parallel()
	firstNode := &node{testserver.Start(t), t}
	secondNode := &node{testserver.Start(t, "--nats-url", firstNode.NATSURL), t}
	for color, n := range map[string]*node{"red": firstNode, "blue": secondNode} {
		c := rig.Connect(t, n.TCPAddr)
		c.Subscribe("s", "/queue/paint", "ack", "client", "selector", "color = '"+color+"'")
		c.Publish("/queue/paint", "unwanted")
		c.SendFrame(rig.Send("/queue/paint", color, "color", color))
		c.ExpectMessage(color)
	}
	for _, n := range []*node{firstNode, secondNode} {
		n.waitForDispatcher("paint", 2)
		const want = `natstomp_queue_unacked_messages{host="",queue="paint"} 2` + "\n"
		if !strings.Contains(rig.HTTPGet(t, "http://"+n.AdminAddr+"/metrics/per-object"), want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
}

// TestShowExclusiveQueue checks how the mode changes when a plain queue gets an exclusive consumer with priorities.
func TestShowExclusiveQueue(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	c := rig.Connect(t, firstNode.TCPAddr)
	c.Subscribe("plain", "/queue/shown.exclusive")
	secondNode.expectOutput("queues show shown.exclusive", "mode plain messages 0 (0 unacked) waiting 0 size")
	c.Subscribe("only", "/queue/shown.exclusive", "activemq.exclusive", "true", "x-max-priority", "9")
	secondNode.expectOutput("queues show shown.exclusive", ", exclusive, priorities 0 to 9 messages", "plain 0 - -", "only 0 requested -")
}

// TestShowVirtualQueueConsumer checks that a connection shows the options of its subscription to a virtual topic's
// queue, which the queues commands do not list.
func TestShowVirtualQueueConsumer(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	c := rig.Connect(t, firstNode.TCPAddr)
	c.Subscribe("s", "/queue/Consumer.shown.VirtualTopic.paint", "ack", "client", "selector", "color = 'red'", "x-priority", "2")
	c.Publish("/topic/VirtualTopic.paint", "unwanted")
	c.SendFrame(rig.Send("/topic/VirtualTopic.paint", "wanted", "color", "red"))
	c.ExpectMessage("wanted")
	secondNode.expectOutput("connections ls --cluster --search Consumer.shown --output json",
		`"unacked":1,"dropped":0,"selector":"color = 'red'","priority":2,"exclusive":false`)
}

// TestDispatchedBoundQueue checks the counts and the node's metrics for a bound queue whose unwanted messages exceed
// the dispatch window.
func TestDispatchedBoundQueue(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "natstomp.yaml", "destinations: {bindings: [{destination: /queue/jobs, stream: JOBS, consumer: workers}]}\n")
	n := &node{testserver.Start(t, "--config", file, "--queues-dispatch-window", "100"), t}
	_, js := natstest.Connect(t, n.NATSURL)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateConsumer(t.Context(), "JOBS", jetstream.ConsumerConfig{Durable: "workers"}); err != nil {
		t.Fatal(err)
	}
	c := rig.Connect(t, n.TCPAddr)
	for range 120 {
		c.SendFrame(rig.Send("/queue/jobs", "unwanted"))
	}
	c.Publish("/queue/jobs", "wanted", "wanted", "yes")
	c.Subscribe("s", "/queue/jobs", "ack", "client", "selector", "wanted = 'yes'")
	c.ExpectMessage("wanted")
	if q := n.waitForDispatcher("jobs", 120); q.Messages != 121 || q.Waiting != 120 || q.Unacked != 1 || q.Dispatch.SetAside == 0 {
		t.Errorf("got %+v", q)
	}
	for _, name := range []string{"natstomp_dispatchers", "natstomp_dispatched_messages_total", "natstomp_unacked_messages"} {
		if got := rig.Metric(t, n.AdminAddr, name); got != "1" {
			t.Errorf("%s: got %s, want 1", name, got)
		}
	}
	for _, name := range []string{"natstomp_dispatch_window_bytes", "natstomp_set_aside_messages_total"} {
		if rig.Metric(t, n.AdminAddr, name) == "0" {
			t.Errorf("%s is 0", name)
		}
	}
}

// TestPurgeDispatchedQueue checks that a purge on any node removes the messages in the dispatcher's window, and that
// their group goes on with the next message.
func TestPurgeDispatchedQueue(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	for i, n := range []*node{firstNode, secondNode} {
		name := fmt.Sprint("purged.", i)
		queue := "/queue/" + name
		sender, busy := rig.Connect(t, firstNode.TCPAddr), rig.Connect(t, firstNode.TCPAddr)
		busy.Subscribe("s", queue, "ack", "client", "prefetch-count", "1", "selector", "JMSXGroupID = 'g'")
		for range 10 {
			sender.Publish(queue, "purged", "JMSXGroupID", "g")
			sender.Publish(queue, "purged")
		}
		held := busy.ExpectMessage("purged")
		n.waitForDispatcher(name, 19)
		n.expectOutput("queues purge --yes "+name, "Purged 20 messages")
		if q := n.showQueue(name); q.Waiting != 0 || q.Dispatch.InWindow != 0 || q.Dispatch.SetAside != 0 {
			t.Errorf("got %+v", q)
		}
		busy.SendWithReceipt("ACK", "id", held.Get("ack"))
		late := rig.Connect(t, secondNode.TCPAddr)
		late.Subscribe("s", queue, "selector", "JMSXGroupID IS NULL")
		sender.Publish(queue, "new", "JMSXGroupID", "g")
		sender.Publish(queue, "new")
		busy.ExpectMessage("new")
		late.ExpectMessage("new")
	}
}

// TestDeleteDispatchedQueue checks that a queue can be deleted while its dispatcher outlives the last consumer, and
// that a new queue of the same name delivers only its own messages.
func TestDeleteDispatchedQueue(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	c := rig.Connect(t, firstNode.TCPAddr)
	for _, n := range []*node{firstNode, secondNode, firstNode} {
		c.Publish("/queue/deleted", "unwanted")
		c.Publish("/queue/deleted", "wanted", "JMSXGroupID", "g")
		c.Subscribe("s", "/queue/deleted", "ack", "client", "selector", "JMSXGroupID = 'g'")
		if f := c.ExpectMessage("wanted"); f.Get("redelivered") != "" {
			t.Errorf("got %s, want a first delivery", f)
		}
		n.waitForDispatcher("deleted", 1)
		n.expectFailure("has consumers", "queues", "delete", "deleted", "--yes")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
		n.expectOutput("queues delete deleted --yes", "Deleted queue deleted and 2 messages.")
		n.expectFailure("not found", "queues", "show", "deleted")
	}
	for _, n := range []*node{firstNode, secondNode} {
		if strings.Contains(n.Log(), "stream.lost") {
			t.Errorf("the deletion was logged as a lost stream:\n%s", n.LogTail(20))
		}
	}
}

// TestRedriveDispatchedQueue checks that a redrive moves, in order, the dead letters that wait at a dispatcher. The
// consumer of the dead-letter queue must keep its own message, and must get later ones.
func TestRedriveDispatchedQueue(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	const messageCount = 250
	for i, n := range []*node{firstNode, secondNode} {
		name := fmt.Sprint("picked.", i)
		createDeadLetters(t, firstNode.TCPAddr, "/queue/"+name, messageCount)
		inspector := rig.Connect(t, firstNode.TCPAddr)
		inspector.Subscribe("s", "/queue/dlq."+name, "ack", "client", "selector", "n = '0'")
		inspector.ExpectMessage("0")
		n.waitForDispatcher("dlq."+name, messageCount-1)
		n.expectOutput("queues redrive "+name, "Moved 249 dead letters")
		reader := rig.Connect(t, secondNode.TCPAddr)
		reader.Subscribe("s", "/queue/"+name, "selector", "n IS NOT NULL")
		for j := 1; j < messageCount; j++ {
			reader.ExpectMessage(fmt.Sprint(j))
		}
		reader.Publish("/queue/dlq."+name, "later", "n", "0")
		inspector.ExpectMessage("later")
	}
}

// TestModeOfSilentDispatcher checks that the mode is unknown while the node with the dispatcher does not respond, but
// still has its lease.
func TestModeOfSilentDispatcher(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := &node{testserver.Start(t), t}
		proxy := faultproxy.Start(t, strings.TrimPrefix(n.NATSURL, "nats://"))
		c := rig.Connect(t, testserver.Start(t, "--nats-url", proxy.URL()).TCPAddr)
		c.Publish("/queue/q", "unwanted")
		c.Subscribe("s", "/queue/q", "selector", "color = 'red'")
		bubble.Settle()
		proxy.Pause()
		defer proxy.Restore()
		n.expectInResponse("/api/v1/queues/q", `"mode":"unknown"`)
	})
}
