package operate_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// queueInfo has the fields of the "queues" commands' JSON output that the tests check.
type queueInfo struct {
	Name      string
	Messages  int
	Unacked   int
	Waiting   int
	Consumers int
	Dispatch  dispatchInfo
	OldestAt  *time.Time `json:"oldest_at"`
	Readers   []struct {
		Connection, Node, Username string
		Unacked                    int
		Selector                   string
		Priority                   int
		Exclusive                  bool
	}
}

// showQueue runs "queues show" and decodes its output.
func (n *node) showQueue(name string) (q queueInfo) {
	n.t.Helper()
	if err := json.Unmarshal([]byte(n.run("queues", "show", name, "--output", "json")), &q); err != nil {
		n.t.Fatal(err)
	}
	return q
}

// countIntactQueues runs "queues ls" and counts the prefilled queues that still have all their messages.
func (n *node) countIntactQueues() (count int) {
	n.t.Helper()
	var list struct{ Queues []queueInfo }
	if err := json.Unmarshal([]byte(n.run("queues", "ls", "--output", "json")), &list); err != nil {
		n.t.Fatal(err)
	}
	for _, q := range list.Queues {
		if strings.HasPrefix(q.Name, "many.") && q.Messages == *messagesPerQueue && q.OldestAt != nil && time.Since(*q.OldestAt) < time.Hour {
			count++
		}
	}
	return count
}

// TestManyQueues checks that every node lists all queues, and that peek, purge and delete affect only the named queue.
func TestManyQueues(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	for _, n := range []*node{firstNode, secondNode, firstNode, secondNode} {
		if got := n.countIntactQueues(); got != prefilledQueueCount() {
			t.Errorf("got %d of the %d queues with %d messages", got, prefilledQueueCount(), *messagesPerQueue)
		}
	}
	tableRows := strings.Split(firstNode.run("queues", "ls", "--sort", "messages"), "\n")
	if len(tableRows) < prefilledQueueCount()+1 || !strings.HasPrefix(tableRows[0], "QUEUE ") || !strings.HasPrefix(tableRows[1], "many.") {
		t.Errorf("got %d lines, the first are %q", len(tableRows), tableRows[:2])
	}
	firstNode.expectFailure("invalid --sort \"x\"", "queues", "ls", "--sort", "x")

	for _, n := range []*node{firstNode, secondNode} {
		lines := strings.Split(strings.TrimSpace(n.run("queues", "peek", prefilledQueueName(prefilledQueueCount()/2), "--count", "1000")), "\n")
		for i, line := range lines {
			if want := fmt.Sprintf(`"body":"%d"`, i); len(lines) != *messagesPerQueue || !strings.Contains(line, want) {
				t.Fatalf("line %d of %d: got %s, want %s", i, len(lines), line, want)
			}
		}
	}
	wantOutput := fmt.Sprintf(" %d messages", *messagesPerQueue)
	if out := firstNode.run("queues", "purge", "--yes", prefilledQueueName(prefilledQueueCount()-2)); !strings.Contains(out, wantOutput) {
		t.Errorf("got %s, want %s", out, wantOutput)
	}
	if out := secondNode.run("queues", "delete", prefilledQueueName(prefilledQueueCount()-1), "--yes"); !strings.Contains(out, wantOutput) {
		t.Errorf("got %s, want %s", out, wantOutput)
	}
	if got, want := secondNode.countIntactQueues(), prefilledQueueCount()-2; got != want {
		t.Errorf("got %d full queues, want %d: messages of another queue were removed", got, want)
	}
}

// TestQueueInUse checks that both nodes show a queue's consumer and its unacked messages. A purge must leave the
// consumer connected. Deleting the queue must fail until the consumer has left.
func TestQueueInUse(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	sender := rig.Connect(t, firstNode.TCPAddr)
	for n := range 30 {
		sender.SendFrameWithReceipt(rig.Send("/queue/in.use", fmt.Sprint(n)))
	}
	reader := rig.Connect(t, secondNode.TCPAddr, "login", "ann")
	reader.SendFrameWithReceipt(rig.Subscribe("s", "/queue/in/use", "ack", "client", "prefetch-count", "10"))
	var lastMessage stompclient.Frame
	for range 10 {
		lastMessage = reader.ReadAny()
	}
	for _, n := range []*node{firstNode, secondNode} {
		q := n.showQueue("in.use")
		if q.Messages != 30 || q.Unacked != 10 || q.Consumers != 1 || len(q.Readers) != 1 || q.Readers[0].Username != "ann" || q.Readers[0].Unacked != 10 {
			t.Errorf("got %+v", q)
		}
		if text := n.run("queues", "show", "/queue/in/use"); !strings.Contains(text, "30 (10 unacked)") || !strings.Contains(text, q.Readers[0].Connection) {
			t.Errorf("got %s", text)
		}
		n.expectFailure("has consumers", "queues", "delete", "in.use")
	}
	if out := firstNode.run("queues", "purge", "--yes", "in.use"); !strings.Contains(out, "Purged 30 messages from queue in.use.") {
		t.Errorf("got %s", out)
	}
	reader.SendWithReceipt("ACK", "id", lastMessage.Get("ack"))
	sender.SendFrameWithReceipt(rig.Send("/queue/in.use", "after"))
	if f := reader.ReadAny(); string(f.Body) != "after" {
		t.Errorf("got %s, want the message that came after the purge", f)
	}
	reader.SendWithReceipt("DISCONNECT")
	poll.True(t, "the queue has no consumer", func() bool { return secondNode.showQueue("in.use").Consumers == 0 })
	if out := secondNode.run("queues", "delete", "in.use", "--yes"); !strings.Contains(out, "Deleted queue in.use and 1 message.") {
		t.Errorf("got %s", out)
	}
	for _, n := range []*node{firstNode, secondNode} {
		n.expectFailure(`queue "in.use" not found`, "queues", "show", "in.use")
		if strings.Contains(n.Log(), "stream.lost") {
			t.Errorf("the deletion was logged as a lost stream:\n%s", n.LogTail(20))
		}
	}
	sender.SendFrameWithReceipt(rig.Send("/queue/in.use", "again"))
	if q := secondNode.showQueue("in.use"); q.Messages != 1 {
		t.Errorf("got %+v, want the queue recreated", q)
	}
}

// TestPeek checks that "queues peek" shows messages without changing their number, order or delivery count.
func TestPeek(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	sender := rig.Connect(t, firstNode.TCPAddr)
	for n := range 30 {
		sender.SendFrameWithReceipt(rig.Send("/queue/peek", fmt.Sprint(n), "n", fmt.Sprint(n), "browser", "mine", "timestamp", "1"))
	}
	sender.SendFrameWithReceipt(rig.Send("/queue/peek", "\xff\x00"))
	for _, n := range []*node{firstNode, secondNode} {
		lines := strings.Split(n.run("queues", "peek", "peek", "--count", "1000"), "\n")
		if len(lines) != 32 { // The output ends with a newline, so the last element is empty.
			t.Fatalf("got %q", lines)
		}
		for i, line := range lines[:30] {
			var m struct {
				Destination, Body string
				Headers           map[string]string
			}
			if err := json.Unmarshal([]byte(line), &m); err != nil || m.Body != fmt.Sprint(i) || m.Headers["n"] != m.Body || m.Destination != "/queue/peek" ||
				len(m.Headers["timestamp"]) != 13 { // The time of storage replaces the sender's value.
				t.Errorf("message %d: got %s, %v", i, line, err)
			}
		}
		if !strings.Contains(lines[30], `"body_base64":"/wA="`) {
			t.Errorf("got %s", lines[30])
		}
		if out := n.run("queues", "peek", "peek"); strings.Count(out, "\n") != 11 || !strings.Contains(out, "The queue has more messages.") {
			t.Errorf("got %s", out)
		}
	}
	reader := rig.Connect(t, secondNode.TCPAddr)
	reader.SendFrameWithReceipt(rig.Subscribe("s", "/queue/peek", "ack", "client"))
	for n := range 30 {
		if f := reader.ReadAny(); string(f.Body) != fmt.Sprint(n) || f.Get("redelivered") != "" || f.Get("x-delivery-count") != "1" {
			t.Errorf("got %s, want message %d for the first time", f, n)
		}
	}
	firstNode.expectFailure(`queue "nowhere" not found`, "queues", "peek", "nowhere")
}

// TestQueueCommandErrors checks that invalid queue operations fail with an explanation and the matching HTTP status.
func TestQueueCommandErrors(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	firstNode.expectFailure("queues.declare", "queues", "delete", "declared", "--yes")
	secondNode.expectFailure(`queue "nowhere" not found`, "queues", "delete", "nowhere", "--yes")
	secondNode.expectFailure(`queue "nowhere" not found`, "queues", "purge", "nowhere")
	secondNode.expectFailure("is not a queue", "queues", "purge", "/topic/x")
	secondNode.expectFailure("expected one queue name", "queues", "purge")
	// Without --yes the command asks for confirmation, and fails because it gets no input.
	firstNode.expectFailure(fmt.Sprintf("Delete queue many.3 and its %d messages (", *messagesPerQueue), "queues", "delete", "many.3")
	for _, tt := range []struct {
		method, path string
		status       int
	}{
		{http.MethodGet, "/api/v1/queues/many.1", http.StatusOK},
		{http.MethodGet, "/api/v1/queues/%2Fqueue%2Fmany%2F1", http.StatusOK},
		{http.MethodGet, "/api/v1/queues/many.*", http.StatusBadRequest},
		{http.MethodGet, "/api/v1/queues/nowhere", http.StatusNotFound},
		{http.MethodGet, "/api/v1/queues/many.1/messages?limit=x", http.StatusBadRequest},
		{http.MethodPost, "/api/v1/queues/nowhere/purge", http.StatusNotFound},
		{http.MethodDelete, "/api/v1/queues/nowhere", http.StatusNotFound},
		{http.MethodDelete, "/api/v1/queues/declared", http.StatusConflict},
	} {
		if got := firstNode.fetchHTTPStatus(tt.method, tt.path); got != tt.status {
			t.Errorf("%s %s: got %d, want %d", tt.method, tt.path, got, tt.status)
		}
	}
}

// TestShowQueueArguments checks that every node shows the arguments with which a client has created a queue.
func TestShowQueueArguments(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	rig.Connect(t, firstNode.TCPAddr).PublishWithReceipt("/queue/with.arguments", "x", "x-max-length", "17")
	if text := strings.Join(strings.Fields(secondNode.run("queues", "show", "with.arguments")), " "); !strings.Contains(text, "max_length 17 creator max_length_bytes none default overflow drop-head default") {
		t.Errorf("got %s", text)
	}
	secondNode.run("queues", "delete", "with.arguments", "--yes")
}

// TestWarningsOfSlowOnset waits for the warnings that need an old message or a long silence.
func TestWarningsOfSlowOnset(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		first, second := startAPINodes(t, nil)
		c := second.connect()
		c.Subscribe("1", "/queue/unmatched", "selector", "country = 'UK'")
		c.Subscribe("2", "/queue/delayed", "selector", "country = 'GB'")
		c.PublishWithReceipt("/queue/unmatched", "a", "country", "GB")
		c.PublishWithReceipt("/queue/delayed", "a", "country", "GB", "x-delay", "3600000")
		hanging := second.connect()
		hanging.Subscribe("1", "/queue/hanging", "ack", "client", "prefetch-count", "1")
		c.PublishWithReceipt("/queue/hanging", "held")
		hanging.ExpectMessage("held")
		c.Subscribe("3", "/queue/hanging")
		second.connect().Subscribe("1", "/queue/blocked") // This client never reads.
		for range 32 {
			c.PublishWithReceipt("/queue/blocked", strings.Repeat("x", 512<<10))
		}
		for deadline := time.Now().Add(adminapi.MaxAckSilence + time.Second); time.Now().Before(deadline); time.Sleep(2 * time.Second) {
			c.Publish("/queue/hanging", "b")
			c.ExpectMessage("b")
			first.queue("hanging") // This keeps a baseline for the rates.
		}
		for name, want := range map[string]string{
			"hanging": adminapi.WarningNotAcknowledged, "blocked": adminapi.WarningNotAcknowledged, "unmatched": adminapi.WarningUnmatched, "delayed": "",
		} {
			if got := first.queue(name).Warning; got != want {
				t.Errorf("queue %s has the warning %q, want %q", name, got, want)
			}
		}
	})
}
