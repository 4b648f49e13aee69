package operate_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// createDeadLetters sends count messages to a queue and nacks each with requeue:false, which moves it to the
// dead-letter queue.
func createDeadLetters(t *testing.T, address, queue string, count int) {
	t.Helper()
	c := rig.Connect(t, address)
	for n := range count {
		c.SendFrame(rig.Send(queue, fmt.Sprint(n), "n", fmt.Sprint(n)))
	}
	c.SendFrameWithReceipt(rig.Subscribe("s", queue, "ack", "client-individual", "prefetch-count", "100"))
	for n := range count {
		nack := stompclient.New("NACK", "id", c.ReadAny().Get("ack"), "requeue", "false")
		if n < count-1 {
			c.SendFrame(nack)
		} else {
			c.SendFrameWithReceipt(nack)
		}
	}
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	c.SendWithReceipt("DISCONNECT")
}

// countDeadLetters returns the number of dead letters that "queues show" reports for a queue.
func (n *node) countDeadLetters(name string) int {
	n.t.Helper()
	var q struct {
		DeadLetters int `json:"dead_letters"`
	}
	if err := json.Unmarshal([]byte(n.run("queues", "show", name, "--output", "json")), &q); err != nil {
		n.t.Fatal(err)
	}
	return q.DeadLetters
}

// TestRedrive checks that "queues redrive" moves dead letters back to their queue in order, with their original
// headers.
func TestRedrive(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	const messageCount = 250
	createDeadLetters(t, firstNode.TCPAddr, "/queue/redriven/a", messageCount)
	if got := secondNode.countDeadLetters("redriven.a"); got != messageCount {
		t.Errorf("got %d dead letters, want %d", got, messageCount)
	}
	if out := secondNode.run("queues", "redrive", "redriven.a"); !strings.Contains(out, "Moved 250 dead letters back to queue redriven.a.") {
		t.Errorf("got %s", out)
	}
	if out := secondNode.run("queues", "redrive", "/queue/dlq/redriven/a"); !strings.Contains(out, "Moved 0 dead letters") {
		t.Errorf("got %s", out)
	}
	reader := rig.Connect(t, firstNode.TCPAddr)
	reader.SendFrameWithReceipt(rig.Subscribe("s", "/queue/redriven/a"))
	for n := range messageCount {
		f := reader.ReadAny()
		if string(f.Body) != fmt.Sprint(n) || f.Get("n") != fmt.Sprint(n) || f.Get("x-dead-letter-reason") != "" || f.Get("redelivered") != "" {
			t.Fatalf("got %s, want message %d unchanged", f, n)
		}
	}
	if out := firstNode.run("queues", "redrive", "many.1"); !strings.Contains(out, "Moved 0 dead letters") {
		t.Errorf("got %s", out)
	}
	firstNode.expectFailure(`queue "nowhere" not found`, "queues", "redrive", "nowhere")
}

// TestCrashDuringRedrive checks that each dead letter returns to its queue exactly once when the nodes that run the
// redrive are killed with SIGKILL.
func TestCrashDuringRedrive(t *testing.T) {
	tier.Long(t)
	firstNode, secondNode := sharedNodes(t)
	const messageCount, killCount = 1_500, 3
	createDeadLetters(t, firstNode.TCPAddr, "/queue/killed", messageCount)
	nc, js := natstest.Connect(t, firstNode.NATSURL)
	rig.ShortenAckWait(t, js, rig.QueueStream("dlq.killed"))
	for range killCount {
		nodeToKill := &node{testserver.Start(t, "--limits-queues", "0", "--nats-url", firstNode.NATSURL), t}
		redrivenSub, err := nc.SubscribeSync("stomp.queue.killed")
		if err = errors.Join(err, nc.Flush()); err != nil {
			t.Fatal(err)
		}
		commandDone := make(chan error)
		go func() {
			_, err := nodeToKill.tryRun("queues", "redrive", "killed")
			commandDone <- err
		}()
		_, err = redrivenSub.NextMsg(poll.Timeout)
		nodeToKill.Kill()
		commandErr := <-commandDone
		if err = errors.Join(err, redrivenSub.Unsubscribe()); err != nil {
			t.Fatal(err)
		}
		remainingDeadLetters := secondNode.countDeadLetters("killed")
		t.Logf("the command: %v; %d dead letters are left", commandErr, remainingDeadLetters)
		if commandErr == nil || remainingDeadLetters < messageCount/2 {
			// Too few dead letters remain for another redrive to last until its node is killed, so stop here.
			break
		}
	}
	poll.True(t, "no dead letter is left", func() bool {
		secondNode.run("queues", "redrive", "killed")
		return secondNode.countDeadLetters("killed") == 0
	})
	rig.WaitForRedo(t, js)
	c := rig.Connect(t, secondNode.TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/queue/killed", "browser", "true"))
	countByBody := map[string]int{}
	for f := c.ExpectFrame("MESSAGE"); f.Get("browser") != "end"; f = c.ExpectFrame("MESSAGE") {
		countByBody[string(f.Body)]++
	}
	for n := range messageCount {
		if got := countByBody[fmt.Sprint(n)]; got != 1 {
			t.Errorf("message %d is in the queue %d times", n, got)
		}
	}
	secondNode.run("queues", "purge", "--yes", "killed")
}

// TestRedriveSkipsDeletedSubscription checks that "queues redrive" leaves the dead letter of a deleted subscription in
// the dead-letter queue. That queue is exclusive here, so the test also checks that its dispatcher delivers the skipped
// message after the redrive.
func TestRedriveSkipsDeletedSubscription(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "natstomp.yaml")
	if err := os.WriteFile(file, []byte("queues: {settings: [{queue: \"dlq.>\", exclusive: true}]}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := &node{testserver.Start(t, "--config", file), t}
	createDeadLetters(t, n.TCPAddr, "/queue/mixed", 3)
	c := rig.Connect(t, n.TCPAddr, "client-id", "c")
	c.SendFrameWithReceipt(rig.Subscribe("d", "/topic/mixed", "ack", "client-individual", "durable", "true"))
	c.SendFrame(rig.Send("/topic/mixed", "event"))
	c.SendWithReceipt("NACK", "id", c.ReadAny().Get("ack"), "requeue", "false")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "d", "durable", "true")
	if got := n.countDeadLetters("mixed"); got != 4 {
		t.Errorf("got %d dead letters, want 4", got)
	}
	if out := n.run("queues", "redrive", "mixed"); !strings.Contains(out, "Moved 3 dead letters back to queue mixed. Skipped 1 dead letter ") {
		t.Errorf("got %s", out)
	}
	c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/dlq/mixed"))
	if f := c.ReadAny(); string(f.Body) != "event" || f.Get("x-dead-letter-from") != "/topic/mixed" {
		t.Errorf("got %s, want the message of the topic", f)
	}
}

// TestRedriveSkipsMessagesThatClientsSent sends a message directly to a dead-letter queue. The message must never enter
// another queue, even if its headers claim that it is a dead letter.
func TestRedriveSkipsMessagesThatClientsSent(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	c := rig.Connect(t, n.TCPAddr)
	c.Publish("/queue/dlq/payroll", "plain")
	for _, header := range [][]string{
		{"x-dead-letter-from", "/queue/payroll", "x-dead-letter-reason", "nack"},
		{"Nats-Stomp-Dead-From", "/queue/payroll", "Nats-Stomp-Dead-Reason", "nack"},
		{"nats-stomp-dead-from", "/queue/payroll"},
		{"Stomp-Headers", "Nats-Stomp-Dead-From=%2Fqueue%2Fpayroll"},
		{"x", "y\r\nNats-Stomp-Dead-From: /queue/payroll"},
	} {
		c.PublishWithReceipt("/queue/dlq/payroll", "forged", header...)
	}
	// A native client can set any header, but must not reach a different queue through this dead-letter queue.
	_, js := natstest.Connect(t, n.NATSURL)
	if _, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "stomp.queue.dlq.payroll", Header: nats.Header{"Nats-Stomp-Dead-From": {"/queue/other"}}}); err != nil {
		t.Fatal(err)
	}
	createDeadLetters(t, n.TCPAddr, "/queue/payroll", 1)
	if out := n.run("queues", "redrive", "payroll"); !strings.Contains(out, "Moved 1 dead letter back to queue payroll. Skipped 7 ") {
		t.Errorf("got %s", out)
	}
	c.Publish("/queue/payroll", "last")
	c.Subscribe("s", "/queue/payroll")
	c.ExpectMessage("0")
	c.ExpectMessage("last")
}

// TestRedriveLongestNames checks that the dead letters of queues with the longest possible names survive a restart, and
// can be read and redriven.
func TestRedriveLongestNames(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	// A destination without a prefix is a queue, so the name alone can have 512 bytes. A NATS subject can have 1,024
	// bytes, and encodes a space as 3 bytes.
	names := []string{"t" + strings.Repeat(".t", 31), strings.Repeat("b", 512), "s" + strings.Repeat(" ", 336) + "sss"}
	for _, name := range names {
		createDeadLetters(t, n.TCPAddr, name, 1)
	}
	if err := errors.Join(n.Stop(), n.Restart()); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if got := n.countDeadLetters(name); got != 1 {
			t.Fatalf("%s: got %d dead letters, want 1", name, got)
		}
		c := rig.Connect(t, n.TCPAddr)
		c.Subscribe("b", "/queue/dlq/"+name, "browser", "true")
		c.ExpectMessage("0")
		c.ExpectMessage("")
		if out := n.run("queues", "redrive", name); !strings.Contains(out, "Moved 1 dead letter ") {
			t.Fatalf("%s: got %s", name, out)
		}
		c.Subscribe("s", name)
		c.ExpectMessage("0")
	}
}

func TestDeadLettersOfSharedQueuesAndRetryLoops(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t, "--queues-dead-letter-queue", "dead"), t}
	c := rig.Connect(t, n.TCPAddr)
	target := func(queue string) []string {
		return []string{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", queue}
	}
	c.PublishWithReceipt("/queue/work", "1", target("retry")...)
	c.PublishWithReceipt("/queue/retry", "1", append(target("work"), "x-message-ttl", "600000")...)
	c.PublishWithReceipt("/queue/single", "1", append(target("parked"), "x-message-ttl", "600000")...)
	for _, queue := range []string{"parked", "plain", "dead"} {
		c.PublishWithReceipt("/queue/"+queue, "1")
	}
	for queue, columns := range map[string]string{
		"work": "0 +no consumers", "retry": "0 +-", "single": "1 +no consumers", "plain": "shared +no consumers",
	} {
		n.expectMatch(fmt.Sprintf(`\n%s .* %s\n`, queue, columns), "queues", "ls")
	}
	n.expectOutput("queues show plain", "dead letters shared", "dead-letter queue dead (shared with other queues)")
	n.expectOutput("queues show work", "dead-letter queue retry (a retry loop)")
}
