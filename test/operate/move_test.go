package operate_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// peekedMessage is one line of the output of "queues peek".
type peekedMessage struct {
	Position int
	ID, Body string
	Headers  map[string]string
}

// peekMessages returns the first 1,000 messages of a queue.
func (n *node) peekMessages(queue string) []peekedMessage {
	n.t.Helper()
	var list struct{ Messages []peekedMessage }
	if err := json.Unmarshal([]byte(rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/api/v1/queues/"+queue+"/messages?limit=1000")), &list); err != nil {
		n.t.Fatal(err)
	}
	return list.Messages
}

// expectBodies checks the bodies of a queue's messages against the space-separated list in want. It polls, because
// JetStream removes a message shortly after it has confirmed the ack.
func (n *node) expectBodies(queue, want string) {
	n.t.Helper()
	poll.Equal(n.t, "the messages of "+queue, func() (any, any) {
		var bodies []string
		for _, m := range n.peekMessages(queue) {
			bodies = append(bodies, m.Body)
		}
		return strings.Join(bodies, " "), want
	})
}

// sendNumbers sends the numbers from 0 to count-1 to a queue, and returns the client that has sent them.
func (n *node) sendNumbers(queue string, count int) *rig.Client {
	n.t.Helper()
	c := rig.Connect(n.t, n.TCPAddr)
	for i := range count - 1 {
		c.SendFrame(rig.Send("/queue/"+queue, strconv.Itoa(i)))
	}
	c.SendFrameWithReceipt(rig.Send("/queue/"+queue, strconv.Itoa(count-1)))
	return c
}

// moveResponse is the response to a request that moves messages.
type moveResponse struct {
	Messages, Stayed, Missing int
	More                      bool
	Until, Error              string
}

// postToQueue posts a JSON body to a path below /api/v1/queues.
func (n *node) postToQueue(path, body string) (status int, result moveResponse) {
	n.t.Helper()
	request, err := http.NewRequestWithContext(n.t.Context(), http.MethodPost, "http://"+n.AdminAddr+"/api/v1/queues/"+path, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		n.t.Fatal(err)
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil {
		n.t.Fatal(err)
	}
	return response.StatusCode, result
}

// TestMoveMessages runs the tests of moving and deleting messages on a node with an embedded server, and in the long
// tier also on a node with an external server.
func TestMoveMessages(t *testing.T) {
	t.Parallel()
	servers := map[string]*testserver.Server{"embedded": testserver.Start(t, "--queues-sessions", "*-user*")}
	if tier.IsLong() {
		servers["external"] = testserver.Start(t, "--queues-sessions", "*-user*", "--nats-url", testserver.Start(t).NATSURL)
	}
	for kind, srv := range servers {
		for name, test := range map[string]func(*node){
			"selection": checkMoveSelection, "stale IDs": checkStaleIDs, "unacked": checkMoveSkipsUnacked, "headers": checkMoveKeepsHeaders,
			"full target": checkMoveToFullQueue, "until": checkMoveIgnoresLaterMessages, "dead letters": checkChosenDeadLetters,
			"delete": checkDeleteMessages, "invalid requests": checkInvalidMoves, "competing consumer": checkMoveWhileConsuming,
			"redrive to a full queue": checkRedriveToFullQueue, "expired": checkMoveLeavesExpired,
		} {
			t.Run(kind+"/"+name, func(t *testing.T) { test(&node{srv, t}) })
		}
	}
}

// checkMoveSelection moves chosen messages, the first few messages, and all messages. Messages that stay must keep
// their order.
func checkMoveSelection(n *node) {
	c := n.sendNumbers("from", 8)
	messages := n.peekMessages("from")
	n.expectOutput("queues move from to --id "+messages[5].ID+" --id "+messages[3].ID, "Moved 2 messages from queue from to queue to.")
	n.expectOutput("queues move from to --id "+messages[1].ID, "Moved 1 message ")
	n.expectOutput("queues move /queue/from /queue/to --count 2", "Moved 2 messages")
	n.expectBodies("to", "3 5 1 0 2")
	n.expectOutput("queues move to from", "Moved 5 messages")
	n.expectBodies("to", "")
	c.Subscribe("s", "/queue/from")
	for body := range strings.FieldsSeq("4 6 7 3 5 1 0 2") {
		if f := c.ExpectMessage(body); f.Get("redelivered") != "" {
			n.t.Errorf("got %s, which no client has received before", f)
		}
	}
	if line := n.WaitForLog(n.t, `"queue":"to","to":"from","messages":5`); !strings.Contains(line, "messages.moved") {
		n.t.Errorf("got the audit event %s", line)
	}
	n.WaitForLog(n.t, `"queue":"from","to":"to","messages":1,"ids":"`+messages[1].ID+`","confirmed":true`)
}

// checkMoveLeavesExpired checks that a move neither takes nor deletes an expired message that is to be dead-lettered,
// and that a live message keeps its expiry.
func checkMoveLeavesExpired(n *node) {
	const farFuture = "33333333333333"
	c := rig.Connect(n.t, n.TCPAddr)
	c.Publish("/queue/expiring", "live", "expires", farFuture, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "expired")
	c.PublishWithReceipt("/queue/expiring", "late", "expires", "1")
	c.PublishWithReceipt("/queue/rescued", "first", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "expired")
	n.expectOutput("queues move expiring rescued", "Moved 1 message ")
	if got := n.peekMessages("rescued"); len(got) != 2 || got[1].Headers["expires"] != farFuture {
		n.t.Errorf("got %v, want the live message with its expiry", got)
	}
	// This queue has no dead-letter target, so it would delete a message that expires.
	n.expectOutput("queues move rescued untargeted", "Moved 2 messages ")
	if got := n.peekMessages("untargeted"); len(got) != 2 || got[1].Headers["expires"] != "" {
		n.t.Errorf("got %v, want the live message without an expiry", got)
	}
	c.Subscribe("1", "/queue/expiring")
	c.Subscribe("2", "/queue/expired")
	if f := c.ExpectMessage("late"); f.Get("subscription") != "2" {
		n.t.Errorf("got %s, want a dead letter", f)
	}
}

// checkStaleIDs checks that an ID matches no other message with the same sequence, in another queue or after its queue
// was recreated.
func checkStaleIDs(n *node) {
	n.sendNumbers("stale", 1)
	id := n.peekMessages("stale")[0].ID
	n.run("queues", "delete", "stale", "--yes")
	for _, queue := range []string{"stale", "stale.other"} {
		n.sendNumbers(queue, 1)
		n.expectFailure("1 chosen message not found", "queues", "move", queue, "elsewhere", "--id", id)
		n.expectFailure("1 chosen message not found", "queues", "delete-messages", queue, "--id", id, "--yes")
		n.expectBodies(queue, "0")
	}
}

// checkMoveSkipsUnacked checks that an unacked message is neither moved nor taken from its consumer.
func checkMoveSkipsUnacked(n *node) {
	consumer, ackID := n.holdMessages("/queue/held", "a", "b", "c")
	n.expectFailure("1 chosen message could not be moved", "queues", "move", "held", "held.to", "--id", n.peekMessages("held")[0].ID)
	n.expectOutput("queues move held held.to", "Moved 2 messages", "Skipped 1 message ")
	n.expectBodies("held.to", "b c")
	n.expectBodies("held", "a")
	consumer.SendWithReceipt("ACK", "id", ackID)
	consumer.ExpectIdle()
}

// checkMoveKeepsHeaders checks the headers, expiry and due time of moved messages. The delayed message is moved once
// before any subscription has seen it, and once after a subscription has postponed it.
func checkMoveKeepsHeaders(n *node) {
	c := rig.Connect(n.t, n.TCPAddr)
	expires := fmt.Sprint(time.Now().Add(2 * time.Hour).UnixMilli())
	headers := []string{"x-dedup-id", "once", "JMSXGroupID", "g", "expires", expires, "odd name", " x"}
	c.SendFrameWithReceipt(rig.Send("/queue/headers", "delayed", "x-delay", "3600000", "expires", expires))
	c.SendFrameWithReceipt(rig.Send("/queue/headers", "plain", headers...))
	before := n.peekMessages("headers")
	// The second move returns the message to a queue that remembers its deduplication ID.
	n.expectOutput("queues move headers headers.to", "Moved 2 messages")
	n.expectOutput("queues move headers.to headers", "Moved 2 messages")
	c.Subscribe("s", "/queue/headers")
	f := c.ExpectMessage("plain")
	for name, want := range before[1].Headers {
		if got := f.Get(name); got != want && name != "x-seq" && name != "timestamp" {
			n.t.Errorf("got %s:%s, want %s", name, got, want)
		}
	}
	n.expectBodies("headers", "delayed")
	n.expectOutput("queues move headers headers.to", "Moved 1 message ")
	n.expectBodies("headers", "")
	n.expectBodies("headers.to", "delayed")
	after := n.peekMessages("headers.to")[0].Headers
	dueBefore, _ := strconv.Atoi(before[0].Headers["x-due"])
	if due, _ := strconv.Atoi(after["x-due"]); due == 0 || due < dueBefore || due > dueBefore+60_000 || after["expires"] != expires {
		n.t.Errorf("got the headers %v, had %v", after, before[0].Headers)
	}
}

// checkMoveToFullQueue checks that a move fills its target, drops nothing, and leaves the other messages in order.
func checkMoveToFullQueue(n *node) {
	for target, arguments := range map[string][]string{
		"rejecting": {"x-max-length", "4", "x-overflow", "reject-publish"}, "dropping": {"x-max-length", "4"}, "dropping.bytes": {"x-max-length-bytes", "8"},
	} {
		source := "to." + target
		c := n.sendNumbers(source, 120)
		c.SendFrameWithReceipt(rig.Send("/queue/"+target, "first", arguments...))
		out, err := n.tryRun("queues", "move", source, target)
		if err == nil || !strings.Contains(out, "Moved 3 messages") || !strings.Contains(out, `queue "`+target+`" does not accept the next message: queue full`) {
			n.t.Fatalf("got %v: %s", err, out)
		}
		n.expectBodies(target, "first 0 1 2")
		c.Subscribe("s", "/queue/"+source)
		for i := 3; i < 120; i++ {
			c.ExpectMessage(strconv.Itoa(i))
		}
	}
}

// checkRedriveToFullQueue checks that a redrive drops nothing from a drop-head queue, whereas a SEND still does.
func checkRedriveToFullQueue(n *node) {
	createDeadLetters(n.t, n.TCPAddr, "/queue/latest", 3)
	n.run("queues", "set", "latest", "--max-length", "3")
	n.expectOutput("queues redrive latest --id "+n.peekMessages("dlq.latest")[0].ID, "Moved 1 dead letter back")
	c := rig.Connect(n.t, n.TCPAddr)
	c.PublishWithReceipt("/queue/latest", "a")
	n.expectFailure("does not accept the next message: queue full", "queues", "redrive", "latest")
	n.expectBodies("latest", "0 a 1")
	n.expectBodies("dlq.latest", "2")
	c.Publish("/queue/latest", "b")
	n.expectBodies("latest", "a 1 b")
}

// checkMoveIgnoresLaterMessages checks that a repeated request leaves the messages that have arrived since the first.
func checkMoveIgnoresLaterMessages(n *node) {
	c := n.sendNumbers("filling", 3)
	_, first := n.postToQueue("filling/move", `{"to":"filling.to","limit":1}`)
	c.SendFrameWithReceipt(rig.Send("/queue/filling", "later"))
	if _, second := n.postToQueue("filling/move", `{"to":"filling.to","until":"`+first.Until+`"}`); first.Messages != 1 || second.Messages != 2 || second.More || second.Stayed != 0 {
		n.t.Errorf("got %+v and %+v, want 1 and 2 messages", first, second)
	}
	n.expectBodies("filling", "later")
}

// checkChosenDeadLetters redrives and moves chosen dead letters. A message stops being a dead letter only when it
// returns to its original queue.
func checkChosenDeadLetters(n *node) {
	createDeadLetters(n.t, n.TCPAddr, "/queue/failing", 5)
	letters := n.peekMessages("dlq.failing")
	n.expectOutput("queues redrive failing --id "+letters[3].ID, "Moved 1 dead letter back")
	n.expectOutput("queues redrive dlq.failing --id "+letters[1].ID, "Moved 1 dead letter back")
	n.expectFailure("1 chosen message not found", "queues", "redrive", "failing", "--id", letters[1].ID)
	n.expectOutput("queues move dlq.failing failing --count 1", "Moved 1 message")
	n.expectOutput("queues move dlq.failing parked", "Moved 2 messages")
	n.expectBodies("failing", "3 1 0")
	n.expectBodies("parked", "2 4")
	for queue, want := range map[string]string{"failing": "", "parked": "/queue/failing"} {
		for _, m := range n.peekMessages(queue) {
			if got := m.Headers["x-dead-letter-from"]; got != want {
				n.t.Errorf("message %s in %s has x-dead-letter-from:%s, want %q", m.Body, queue, got, want)
			}
		}
	}
}

// checkDeleteMessages deletes a waiting and an unacked message from a plain, a dispatched and a session queue.
func checkDeleteMessages(n *node) {
	for queue, headers := range map[string][]string{"doomed": nil, "doomed.dispatched": {"selector", "n IS NULL"}, "doomed-user1": nil} {
		consumer := rig.Connect(n.t, n.TCPAddr)
		consumer.Subscribe("s", "/queue/"+queue, append(headers, "ack", "client-individual", "prefetch-count", "1")...)
		n.sendNumbers(queue, 3)
		ackID, messages := consumer.ExpectMessage("0").Get("ack"), n.peekMessages(queue)
		n.expectOutput(fmt.Sprintf("queues delete-messages %s --yes --id %s,%s,%[3]s", queue, messages[0].ID, messages[1].ID), "Deleted 2 messages")
		n.expectBodies(queue, "2")
		consumer.SendCommand("ACK", "id", ackID)
		consumer.ExpectMessage("2")
	}
	if line := n.WaitForLog(n.t, `"queue":"doomed","messages":2`); !strings.Contains(line, "messages.deleted") {
		n.t.Errorf("got the audit event %s", line)
	}
}

// checkInvalidMoves checks that no invalid request is treated as a request for all messages.
func checkInvalidMoves(n *node) {
	n.sendNumbers("kept", 1)
	id := n.peekMessages("kept")[0].ID
	for _, test := range []struct {
		path, body string
		status     int
		text       string
	}{
		{"kept/move", ``, 400, `"to" must name`},
		{"kept/move", `{"to":"/queue/kept"}`, 400, "to itself"},
		{"kept/move", `{"to":"/topic/x"}`, 400, "not a queue"},
		{"kept/move", `{"to":"x","limit":0}`, 400, "limit must be"},
		{"kept/move", `{"to":"x","ids":[]}`, 400, "ids must list"},
		{"kept/move", `{"to":"x","ids":["1"]}`, 400, "not a message ID"},
		{"kept/move", `{"to":"x","id":"` + id + `"}`, 400, "unknown field"},
		{"kept/move", `{"to":"x","limit":1,"ids":["` + id + `"]}`, 400, "cannot be combined"},
		{"kept/move", `{"to":"x-user1"}`, 409, "session queue"},
		{"x-user1/move", `{"to":"kept"}`, 409, "session queue"},
		{"nowhere/move", `{"to":"kept"}`, 404, "not found"},
		{"kept/redrive", `{"ids":[]}`, 400, "ids must list"},
		{"kept/messages/delete", ``, 400, "ids must list"},
		{"kept/messages/delete", `{"ids":[` + strings.Repeat(`"`+id+`",`, 1000) + `"` + id + `"]}`, 400, "1 to 1000"},
		{"nowhere/messages/delete", `{"ids":["` + id + `"]}`, 404, "not found"},
	} {
		if status, result := n.postToQueue(test.path, test.body); status != test.status || !strings.Contains(result.Error, test.text) {
			n.t.Errorf("%s %.80s: got %d %q, want %d %q", test.path, test.body, status, result.Error, test.status, test.text)
		}
	}
	n.expectFailure("--id must not be empty", "queues", "move", "kept", "x", "--id", "")
	n.expectFailure("--count must be at least 1", "queues", "move", "kept", "x", "--count", "0")
	n.expectFailure("canceled", "queues", "delete-messages", "kept", "--id", id)
	n.expectBodies("kept", "0")
}

// checkMoveWhileConsuming checks that each message is either consumed or moved, but not both.
func checkMoveWhileConsuming(n *node) {
	const messageCount = 600
	c := n.sendNumbers("contested", messageCount)
	c.Subscribe("s", "/queue/contested", "ack", "client-individual", "prefetch-count", "2")
	f, seen := c.ExpectFrame("MESSAGE"), make(map[string]bool)
	var result moveResponse
	moveDone := make(chan error, 1)
	go func() {
		out, err := n.tryRun("queues", "move", "contested", "contested.to")
		if err == nil {
			_, err = fmt.Sscanf(out, "Moved %d", &result.Messages)
		}
		sender, openErr := rig.Open(n.TCPAddr)
		if openErr == nil {
			defer sender.Close()
			openErr = sender.Confirm(rig.Send("/queue/contested", "end"), poll.Timeout)
		}
		moveDone <- errors.Join(err, openErr)
	}()
	for ; string(f.Body) != "end"; f = c.ExpectFrame("MESSAGE") {
		seen[string(f.Body)] = true
		c.SendCommand("ACK", "id", f.Get("ack"))
	}
	if err := <-moveDone; err != nil {
		n.t.Fatal(err)
	}
	if len(seen)+result.Messages != messageCount {
		n.t.Errorf("%d messages were consumed and %d moved, want %d in total", len(seen), result.Messages, messageCount)
	}
	if result.Messages > 0 {
		for _, m := range n.peekMessages("contested.to") {
			if seen[m.Body] {
				n.t.Errorf("message %s was consumed and moved", m.Body)
			}
		}
	}
}

// TestCrashDuringMove kills a node with SIGKILL while it moves messages. In the end, the target must hold each message
// exactly once, in order.
func TestCrashDuringMove(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	messageCount, killCount := tier.Pick(1_500, 40_000), tier.Pick(2, 25)
	n.sendNumbers("source", messageCount)
	interruptedCount := 0
	for round := range killCount {
		nc, _ := natstest.Connect(t, n.NATSURL)
		// Kill the node at the write of a redo record, in the middle of the copies, or at an ack.
		progress, err := nc.SubscribeSync([]string{"stomp.queue.target", "_natstomp.redo.>", "$JS.ACK.>"}[round%3])
		if err = errors.Join(err, nc.Flush()); err != nil {
			t.Fatal(err)
		}
		commandDone := make(chan error, 1)
		go func() {
			_, err := n.tryRun("queues", "move", "source", "target")
			commandDone <- err
		}()
		_, err = progress.NextMsg(poll.Timeout)
		n.Kill()
		commandErr := <-commandDone
		nc.Close()
		if err = errors.Join(err, n.Restart()); err != nil {
			t.Fatal(err)
		}
		if commandErr == nil || n.showQueue("source").Messages == 0 {
			break // On a busy machine, the move can end before the kill.
		}
		interruptedCount++
	}
	t.Logf("%d of %d moves were interrupted", interruptedCount, killCount)
	n.run("queues", "move", "source", "target")
	n.expectBodies("source", "")
	c := rig.Connect(t, n.TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/target", "end"))
	c.Subscribe("s", "/queue/target")
	for i := range messageCount {
		c.ExpectMessage(strconv.Itoa(i))
	}
	c.ExpectMessage("end")
}

// TestMoveKeepsMessageID checks that a message keeps its message-id on another node, and when it is moved,
// dead-lettered and redriven. A message that was sent without headers.jms gets its ID from where it was first stored.
func TestMoveKeepsMessageID(t *testing.T) {
	plainNode, _ := sharedNodes(t)
	n := startExtraNode(t, "--headers-jms")
	c := rig.Connect(t, n.TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/ids", "stamped"))
	plainClient := rig.Connect(t, plainNode.TCPAddr)
	plainClient.SendFrameWithReceipt(rig.Send("/queue/ids", "plain"))
	plainClient.SendFrameWithReceipt(rig.Send("/queue/ids", "delayed", "x-delay", "3600000"))
	browse := func(queue string) map[string]string {
		c.Subscribe(queue, "/queue/"+queue, "browser", "true")
		ids := map[string]string{}
		for f := c.ReadAny(); f.Get("browser") != "end"; f = c.ReadAny() {
			ids[string(f.Body)] = f.Get("message-id")
		}
		return ids
	}
	want := browse("ids")
	plainNode.expectOutput("queues move ids ids.2", "Moved 3 messages")
	c.Subscribe("s", "/queue/ids.2", "ack", "client")
	c.ExpectMessage("stamped")
	c.ExpectMessage("plain")
	c.SendWithReceipt("NACK", "id", want["plain"], "requeue", "false")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	n.run("queues", "redrive", "ids.2")
	n.expectOutput("queues move ids.2 ids.3", "Moved 3 messages")
	if got := browse("ids.3"); len(want) != 3 || !maps.Equal(got, want) {
		t.Errorf("got the IDs %v, want %v", got, want)
	}
}
