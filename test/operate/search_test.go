package operate_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// runOnNodeAndCluster runs each check on a single node and on a cluster. A check gets the node for commands and a node
// for clients, which differ in a cluster. The bulkChecks send many messages, and use the cluster only in the long tier.
func runOnNodeAndCluster(t *testing.T, checks, bulkChecks map[string]func(n, other *node), args ...string) {
	t.Helper()
	runAll := func(t *testing.T, srv, other *testserver.Server) {
		t.Helper()
		for name, check := range checks {
			t.Run(name, func(t *testing.T) { check(&node{srv, t}, &node{other, t}) })
		}
		for name, check := range bulkChecks {
			t.Run(name, func(t *testing.T) {
				if srv != other {
					tier.Long(t)
				}
				check(&node{srv, t}, &node{other, t})
			})
		}
	}
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		srv := testserver.Start(t, args...)
		runAll(t, srv, srv)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		nodes := testserver.StartCluster(t, args...)
		runAll(t, nodes[0], nodes[1])
	})
}

// find runs a command that prints messages as JSON lines.
func (n *node) find(args ...string) (messages []adminapi.Message) {
	n.t.Helper()
	for line := range strings.Lines(n.run(args...)) {
		var m adminapi.Message
		if strings.HasPrefix(line, "{") && json.Unmarshal([]byte(line), &m) == nil {
			messages = append(messages, m)
		}
	}
	return messages
}

// expectFound checks the bodies that a command prints against the space-separated list in want.
func (n *node) expectFound(want string, args ...string) {
	n.t.Helper()
	var bodies []string
	for _, m := range n.find(args...) {
		bodies = append(bodies, *m.Body)
	}
	if got := strings.Join(bodies, " "); got != want {
		n.t.Errorf("natstomp %s: got %.200q, want %q", strings.Join(args, " "), got, want)
	}
}

// sendOrders sends count messages. Message i has the body "o<i>;" and the headers n:i and parity:odd or even.
func (n *node) sendOrders(destination string, count int) *rig.Client {
	n.t.Helper()
	c := rig.Connect(n.t, n.TCPAddr)
	for i := range count {
		f := rig.Send(destination, fmt.Sprintf("o%d;", i), "n", strconv.Itoa(i), "parity", []string{"even", "odd"}[i%2])
		if i < count-1 {
			c.SendFrame(f)
		} else {
			c.SendFrameWithReceipt(f)
		}
	}
	return c
}

func TestSearch(t *testing.T) {
	t.Parallel()
	runOnNodeAndCluster(t, map[string]func(n, other *node){
		"unacked": checkPeekMarksUnacked, "redrive": checkRedriveMatches, "expired": checkPeekShowsExpired,
		"delete": checkDeleteMatches,
	}, map[string]func(n, other *node){
		"peek": checkPeekFilters, "pages": checkPeekPages, "all queues": checkSearchAllQueues,
		"move": checkMoveMatches, "depth": checkMoveDepth,
	}, "--queues-sessions", "*-user*")
}

func checkPeekFilters(n, other *node) {
	c := other.sendOrders("/queue/filters", 2_500)
	c.PublishWithReceipt("/queue/filters", "special", "note", "a:b\nc", "correlation-id", "c-1")
	n.expectFound("o2400;", "queues", "peek", "filters", "--contains", "o2400;")
	n.expectFound("o2497; o2499;", "queues", "peek", "filters", "--selector", "n > 2496", "--contains", "odd")
	n.expectFound("special", "queues", "peek", "filters", "--contains", "a:b\nc")
	n.expectFound("special", "queues", "peek", "filters", "--selector", "JMSCorrelationID = 'c-1'")
	// Neither the names of headers nor the values that the broker adds are searched.
	for _, text := range []string{"parity", "2501", "/queue/filters", "SPECIAL"} {
		n.expectMatch(`No message matches\.`, "queues", "peek", "filters", "--contains", text)
	}
	n.WaitForLog(n.t, `"continued":false,"queue":"filters"`)
	n.expectFailure("invalid selector: character 4", "queues", "peek", "filters", "--selector", "n >")
	n.expectFailure("must not be empty", "queues", "move", "filters", "elsewhere", "--contains", "")

	c.Subscribe("1", "/topic/filters", "durable-subscription-name", "filters", "selector", "parity = 'odd'")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	other.sendOrders("/topic/filters", 1_200)
	id := strings.Fields(strings.Split(n.run("subscriptions", "ls", "--search", "filters"), "\n")[1])[0]
	n.expectFound("o1197; o1199;", "subscriptions", "peek", id, "--selector", "n > 1196")
	n.expectMatch("Nothing was changed", "subscriptions", "purge", id, "--dry-run")
	n.expectFound("o1;", "subscriptions", "peek", id, "--count", "1")
}

// checkPeekPages checks that the pages of a peek have no gaps, and end with the messages that were there at the start.
func checkPeekPages(n, other *node) {
	c := other.sendOrders("/queue/pages", 2_300)
	messages := n.find("queues", "peek", "pages", "--count", "0")
	for i, m := range messages {
		if m.Position != i+1 || m.Headers["n"] != strconv.Itoa(i) {
			n.t.Fatalf("message %d is %+v", i, m)
		}
	}
	readPage := func(query string) (page adminapi.MessageList) {
		if err := json.Unmarshal([]byte(rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/api/v1/queues/pages/messages?selector=n>2297&"+query)), &page); err != nil {
			n.t.Fatal(err)
		}
		return page
	}
	first := readPage("limit=1")
	c.PublishWithReceipt("/queue/pages", "later", "n", "9999")
	second := readPage("cursor=" + first.NextCursor)
	if len(messages) != 2_300 || first.ExaminedCount != 2_299 || len(second.Messages) != 1 || second.Messages[0].Position != 2_300 || second.HasMore {
		n.t.Errorf("got %d messages, and the pages %+v and %+v", len(messages), first, second)
	}
	if status := n.fetchHTTPStatus(http.MethodGet, "/api/v1/queues/pages/messages?cursor=x"); status != http.StatusBadRequest {
		n.t.Errorf("got the status %d for an invalid cursor", status)
	}
}

func checkPeekMarksUnacked(n, other *node) {
	for _, queue := range []string{"held", "held-user1", "Consumer.held.VirtualTopic.held"} {
		c := rig.Connect(n.t, other.TCPAddr)
		c.Subscribe("worker", "/queue/"+queue, "ack", "client-individual", "prefetch-count", "1")
		other.sendOrders(strings.Replace("/queue/"+queue, "/queue/Consumer.held.", "/topic/", 1), 2)
		c.ExpectMessage("o0;")
		messages := n.find("queues", "peek", queue)
		if len(messages) != 2 || messages[0].UnackedBy == nil || messages[1].UnackedBy != nil {
			n.t.Fatalf("%s: got %+v", queue, messages)
		}
		if holder := messages[0].UnackedBy; holder.SubscriptionID != "worker" || holder.RemoteAddr != c.NetConn().LocalAddr().String() || holder.Node == "" {
			n.t.Errorf("%s: got the consumer %+v", queue, holder)
		}
	}
}

func checkSearchAllQueues(n, other *node) {
	c := other.sendOrders("/queue/all.a", 1_100)
	c.Subscribe("1", "/queue/Consumer.all.VirtualTopic.all")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	for _, destination := range []string{"/queue/all.a", "/queue/all.b", "/queue/all.b", "/topic/VirtualTopic.all"} {
		c.PublishWithReceipt(destination, "a \x1b needle")
	}
	c.Subscribe("2", "/queue/all.b", "ack", "client-individual")
	first := c.ExpectMessage("a \x1b needle")
	c.ExpectMessage("a \x1b needle")
	c.SendWithReceipt("NACK", "id", first.Get("ack"), "requeue", "false")
	n.expectBodies("all.b", "a \x1b needle")
	id := func(queue string) string { return n.find("queues", "peek", queue, "--contains", "needle")[0].ID }
	want := fmt.Sprintf("Consumer.all.VirtualTopic.all  -  #1  a ? needle\nall.a  %s  #1101  a ? needle\nall.b  %s  #1  a ? needle\ndlq.all.b  %s  #1  a ? needle\n",
		id("all.a"), id("all.b"), id("dlq.all.b"))
	if got := n.run("queues", "search", "--contains", "needle"); got != want {
		n.t.Errorf("got\n%swant\n%s", got, want)
	}
	// Pages of one message make the cursor pass from each queue to the next.
	var queues []string
	for page := (adminapi.MessageList{HasMore: true}); page.HasMore; {
		if err := json.Unmarshal([]byte(rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/api/v1/messages?contains=needle&limit=1&cursor="+page.NextCursor)), &page); err != nil {
			n.t.Fatal(err)
		}
		for _, m := range page.Messages {
			queues = append(queues, m.Queue)
		}
	}
	if got := strings.Join(queues, " "); got != "Consumer.all.VirtualTopic.all all.a all.b dlq.all.b" {
		n.t.Errorf("the pages have the queues %s", got)
	}
	n.expectFailure("no message matches", "queues", "search", "--contains", "haystack")
	n.expectFailure("is required", "queues", "search")
}

func checkDeleteMatches(n, other *node) {
	other.sendOrders("/queue/deleting", 1_300)
	n.expectMatch(`Matched 1298 messages\. Nothing was changed`, "queues", "delete-messages", "deleting", "--selector", "n between 1 and 1298", "--dry-run", "--yes")
	n.expectMatch(`Matched 1300 messages\. Nothing was changed`, "queues", "purge", "deleting", "--dry-run", "--yes")
	n.expectFailure("Delete 650 messages", "queues", "delete-messages", "deleting", "--contains", "odd")
	n.expectMatch(`Matched 0 messages\.`, "queues", "delete-messages", "deleting", "--contains", "nothing", "--yes")
	n.expectMatch("Deleted 1298 messages", "queues", "delete-messages", "deleting", "--selector", "n between 1 and 1298", "--yes")
	n.expectBodies("deleting", "o0; o1299;")
}

func checkMoveMatches(n, other *node) {
	c := other.sendOrders("/queue/moving", 2_200)
	id := n.find("queues", "peek", "moving", "--contains", "o2000;")[0].ID
	n.expectMatch(`Matched 1 message\. Nothing was changed`, "queues", "move", "moving", "moved", "--id", id, "--dry-run")
	n.expectFound("o2000;", "queues", "peek", "moving", "--contains", id)
	n.expectFailure("not found", "queues", "move", "moving", "moved", "--id", "zzz", "--dry-run")
	n.expectFailure("wildcard", "queues", "move", "moving", "moved.*", "--dry-run")
	n.expectMatch(`Matched 7 messages\. Nothing was changed`, "queues", "move", "moving", "moved", "--count", "7", "--dry-run")
	n.expectMatch(`Matched 0 messages\.`, "queues", "move", "moving", "moved", "--contains", "nothing")
	n.expectFailure("not found", "queues", "peek", "moved")
	n.expectMatch(`Matched 2 messages\.\nMoved 2 messages`, "queues", "move", "moving", "moved", "--contains", "odd", "--count", "2")
	n.expectMatch("Moved 1098 messages", "queues", "move", "moving", "moved", "--contains", "odd")
	n.expectOrders(c, "moved", 1, 2_200, 2)
	n.expectOrders(c, "moving", 0, 2_200, 2)
}

// expectOrders subscribes to a queue and checks that it delivers the orders from first to end, in order and unflagged.
func (n *node) expectOrders(c *rig.Client, queue string, first, end, step int) {
	c.Subscribe(queue, "/queue/"+queue)
	for i := first; i < end; i += step {
		if m := c.ExpectMessage(fmt.Sprintf("o%d;", i)); m.Get("redelivered") != "" {
			n.t.Fatalf("queue %s has flagged %s", queue, m)
		}
	}
}

// checkRedriveMatches redrives chosen dead letters out of a dead-letter queue that two queues share.
func checkRedriveMatches(n, other *node) {
	for _, queue := range []string{"redriven.a", "redriven.b"} {
		c := rig.Connect(n.t, other.TCPAddr)
		c.Subscribe("1", "/queue/"+queue, "ack", "client", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "redriven.dead")
		other.sendOrders("/queue/"+queue, 3)
		c.ExpectMessage("o0;")
		c.ExpectMessage("o1;")
		c.SendWithReceipt("NACK", "id", c.ExpectMessage("o2;").Get("ack"), "requeue", "false")
		c.SendWithReceipt("DISCONNECT")
	}
	n.expectMatch(`Matched 3 messages\. Nothing was changed`, "queues", "redrive", "redriven.a", "--dry-run")
	n.expectMatch(`Matched 2 messages\.\nMoved 2 dead letters`, "queues", "redrive", "redriven.b", "--contains", "even")
	n.expectBodies("redriven.b", "o0; o2;")
	n.expectBodies("redriven.dead", "o0; o1; o2; o1;")
	n.expectFailure("not found", "queues", "redrive", "redriven.typo", "--dry-run")
}

// checkMoveDepth moves a message at the greatest depth, and checks that a deeper one is refused.
func checkMoveDepth(n, other *node) {
	tier.Long(n.t)
	const depth = adminapi.MaxMoveDepth
	c := other.sendOrders("/queue/deep", depth+3)
	id := func(i int) string { return n.find("queues", "peek", "deep", "--selector", fmt.Sprint("n = ", i))[0].ID }
	n.expectFailure("nothing was moved", "queues", "move", "deep", "deep.out", "--id", id(0), "--id", id(depth+2))
	n.expectFailure("nothing was moved", "queues", "move", "deep", "deep.out", "--selector", fmt.Sprint("n > ", depth))
	n.expectFailure("not found", "queues", "peek", "deep.out")
	// The gap that a deleted message leaves does not count.
	n.run("queues", "delete-messages", "deep", "--id", id(depth), "--yes")
	n.expectMatch("Moved 1 message", "queues", "move", "deep", "deep.out", "--id", id(depth+1))
	n.expectBodies("deep.out", fmt.Sprintf("o%d;", depth+1))
	n.expectOrders(c, "deep", 0, depth, 1)
	c.ExpectMessage(fmt.Sprintf("o%d;", depth+2))
}

// checkPeekShowsExpired finds an expired message that cannot be dead-lettered before the message ahead of it.
func checkPeekShowsExpired(n, other *node) {
	c := rig.Connect(n.t, other.TCPAddr)
	c.PublishWithReceipt("/queue/expiring", "live", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "expiring.dead")
	c.PublishWithReceipt("/queue/expiring", "expired", "expiration", "1")
	n.expectFound("live expired", "queues", "peek", "expiring")
}

// TestPeekSkipsLongRun checks that a peek continues across requests in which a durable's selector skips all messages.
func TestPeekSkipsLongRun(t *testing.T) {
	tier.Long(t)
	n := &node{testserver.Start(t), t}
	const count = 500_000
	c := rig.Connect(t, n.TCPAddr)
	c.Subscribe("1", "/topic/run", "durable-subscription-name", "run", "selector", fmt.Sprint("n = ", count-1))
	c.SendWithReceipt("DISCONNECT")
	n.sendOrders("/topic/run", count)
	id := strings.Fields(strings.Split(n.run("subscriptions", "ls"), "\n")[1])[0]
	n.expectFound(fmt.Sprintf("o%d;", count-1), "subscriptions", "peek", id)
}

// TestSearchByMessageID checks that a random message-id matches as a whole, but not by chance.
func TestSearchByMessageID(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t, "--profile", "activemq"), t}
	c := n.sendOrders("/queue/jms", 2)
	c.Subscribe("1", "/queue/jms", "ack", "client")
	id := c.ExpectMessage("o0;").Get("message-id")
	n.expectFound("o0;", "queues", "peek", "jms", "--contains", id)
	n.expectFound("o0;", "queues", "peek", "jms", "--selector", "JMSMessageID = '"+id+"'")
	n.expectFound("", "queues", "peek", "jms", "--contains", id[5:15])
}
