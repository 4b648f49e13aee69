package operate_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// sessionQueueFlags turn on session queues, with the smallest size limit.
var sessionQueueFlags = []string{"--queues-sessions", "*-user*", "--queues-session-max-bytes", "1MiB"}

// expectMatch runs a command and checks that its output matches a regular expression.
func (n *node) expectMatch(pattern string, args ...string) {
	n.t.Helper()
	if out := n.run(args...); !regexp.MustCompile(pattern).MatchString(out) {
		n.t.Errorf("natstomp %s: got\n%s\nwant a match for %s", strings.Join(args, " "), out, pattern)
	}
}

// expectQueues checks the space-separated names of the ordinary queues.
func (n *node) expectQueues(want string) {
	n.t.Helper()
	var list struct{ Queues []queueInfo }
	if err := json.Unmarshal([]byte(n.run("queues", "ls", "--output", "json")), &list); err != nil {
		n.t.Fatal(err)
	}
	var names []string
	for _, q := range list.Queues {
		names = append(names, q.Name)
	}
	if got := strings.Join(names, " "); got != want {
		n.t.Errorf("got the queues %q, want %q", got, want)
	}
}

// holdMessages subscribes to a queue and sends messages to it. The returned client has received only the first one,
// and has not acked it. ackID identifies that message.
func (n *node) holdMessages(queue string, bodies ...string) (subscriber *rig.Client, ackID string) {
	n.t.Helper()
	subscriber, sender := rig.Connect(n.t, n.TCPAddr, "login", "ann"), rig.Connect(n.t, n.TCPAddr)
	subscriber.Subscribe("s", queue, "ack", "client-individual", "prefetch-count", "1")
	for _, body := range bodies {
		sender.SendFrameWithReceipt(rig.Send(queue, body))
	}
	return subscriber, subscriber.ExpectMessage(bodies[0]).Get("ack")
}

// waitForMetrics waits until the node's metrics have the given values.
func (n *node) waitForMetrics(wantByName map[string]string) {
	n.t.Helper()
	poll.Until(n.t, func() error {
		scrape := rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/metrics")
		for name, want := range wantByName {
			if !strings.Contains(scrape, "\n"+name+" "+want+"\n") {
				return fmt.Errorf("%s: got %v, want %s", name, metricValue(scrape, name), want)
			}
		}
		return nil
	})
}

// TestSessionQueuesAreSummedUp checks that the lists and the metrics of both nodes have totals for the session queues,
// and no entry for any one of them.
func TestSessionQueuesAreSummedUp(t *testing.T) {
	t.Parallel()
	first := &node{testserver.Start(t, sessionQueueFlags...), t}
	second := &node{testserver.Start(t, append([]string{"--nats-url", first.NATSURL}, sessionQueueFlags...)...), t}
	first.expectMatch(`\n\(session queues: 0 with messages\) +0 +0 +0 +- +0 B +0% .* -\n$`, "queues", "ls")

	first.holdMessages("/queue/a-user1", "1", "2", strings.Repeat("x", 900<<10))
	second.holdMessages("/queue/a-user2", "1", "2")
	discarder, ackID := second.holdMessages("/queue/a-user3", "1")
	discarder.SendWithReceipt("NACK", "id", ackID, "requeue", "false")
	rig.Connect(t, first.TCPAddr).SendFrameWithReceipt(rig.Send("/queue/orders", "1"))

	for n, subscribersAndDiscarded := range map[*node][2]string{first: {"1", "0"}, second: {"2", "1"}} {
		n.waitForMetrics(map[string]string{
			"natstomp_session_queues": "2", "natstomp_session_queues_messages": "5", "natstomp_session_queues_max_bytes": "1.048576e+06",
			"natstomp_session_queue_subscribers": subscribersAndDiscarded[0], "natstomp_session_queue_discarded_total": subscribersAndDiscarded[1],
			"natstomp_session_queue_abandoned_total": "0", "natstomp_queues": "1", "natstomp_queues_messages": "1",
		})
	}
	const table = `^QUEUE .*\n\(session queues: 2 with messages\) +5 +2 +3 +- +90\d.* KiB +100% .* full \(queues.session_max_bytes\)\norders +1 .*\n$`
	first.expectMatch(table, "queues", "ls")
	second.expectMatch(table, "top", "queues")
	second.expectUnhealthy(`\nqueues +1 total.*\nsession queues +3 with a subscriber, 2 with messages, 90\d.* KiB of 1.0 MiB, full\n`)
	serverMetrics, queueMetrics := first.scrapeMetrics(1)
	if got := metricValue(serverMetrics, "natstomp_session_queues_bytes"); got < 900<<10 || got > 910<<10 {
		t.Errorf("got %v bytes, want about 900 KiB", got)
	}
	if got := parseSeries(queueMetrics)["natstomp_queue_messages"]; len(got) != 1 {
		t.Errorf("got %q, want only the series of the ordinary queue", got)
	}
}

// TestSessionQueueByName checks the commands that take the name of a session queue. None of them may create an ordinary
// queue.
func TestSessionQueueByName(t *testing.T) {
	t.Parallel()
	first := &node{testserver.Start(t, sessionQueueFlags...), t}
	second := &node{testserver.Start(t, append([]string{"--nats-url", first.NATSURL}, sessionQueueFlags...)...), t}
	second.expectMatch(`\ntype +session queue\nmessages +0 \(0 unacked\)\n`, "queues", "show", "a-user1")
	second.expectMatch(`^$`, "queues", "peek", "a-user1")
	second.expectMatch(`Purged 0 messages`, "queues", "purge", "--yes", "a-user1")

	first.holdMessages("/queue/a-user2", "other")
	subscriber, ackID := first.holdMessages("/queue/a-user1", "one", "two", "three")
	for _, n := range []*node{first, second} {
		n.expectMatch(`\ntype +session queue\nmessages +3 \(1 unacked\)\nwaiting +2\noldest .* ago\nlimit +max_length: 3 of 10000, .*\n`+
			`JetStream +stream SESSIONS\nconsumers +1\n\n`+
			`SETTING .*\nmax_length +10000 +default\noverflow +reject-publish +default\n\nUNACKED .*\n1 +client-individual +\w+ +ann .*\n$`, "queues", "show", "/queue/a-user1")
		n.expectMatch(`^\{"position":1,"id":"\w+","unacked_by":\{.*"ann".*\},"destination":"/queue/a-user1".*"one"\}\n.*"two"\}\n.*"three"\}\n$`, "queues", "peek", "a-user1")
	}
	second.expectFailure("is a session queue", "queues", "delete", "unused-user3")
	second.expectFailure("has no dead letters", "queues", "redrive", "a-user1")
	if status := second.fetchHTTPStatus(http.MethodDelete, "/api/v1/queues/a-user1"); status != http.StatusConflict {
		t.Errorf("DELETE: got status %d, want 409", status)
	}

	second.expectMatch(`Purged 3 messages`, "queues", "purge", "--yes", "a-user1")
	if got := first.showQueue("a-user2").Messages; got != 1 {
		t.Errorf("got %d messages in another session queue, want 1", got)
	}
	subscriber.SendWithReceipt("ACK", "id", ackID)
	rig.Connect(t, second.TCPAddr).SendFrameWithReceipt(rig.Send("/queue/a-user1", "four"))
	subscriber.ExpectMessage("four")
	first.expectQueues("")
}

// TestExistingQueueBecomesSessionQueueWhenDeleted checks that operators can manage an ordinary queue whose name matches
// queues.sessions. Once it is deleted, a redrive of its dead letters must not create it again.
func TestExistingQueueBecomesSessionQueueWhenDeleted(t *testing.T) {
	t.Parallel()
	dir := natstest.StoreDir(t)
	srv, err := testserver.Launch(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Kill()
	createDeadLetters(t, srv.TCPAddr, "/queue/new-users", 2)
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	first := testserver.StartBinary(t, binary, dir, sessionQueueFlags...)
	n := &node{testserver.Start(t, append([]string{"--nats-url", first.NATSURL}, sessionQueueFlags...)...), t}
	n.expectQueues("dlq.new-users new-users")
	n.expectMatch(`\nmode +plain\n`, "queues", "show", "new-users")
	n.run("queues", "delete", "new-users", "--yes")
	n.expectMatch(`\ntype +session queue\n`, "queues", "show", "new-users")
	n.expectMatch(`Moved 0 dead letters .* Skipped 2 dead letters`, "queues", "redrive", "dlq.new-users")
	n.expectQueues("dlq.new-users")
}
