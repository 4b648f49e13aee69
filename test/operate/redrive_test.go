package operate_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// bury sends so many messages to a queue and has a client refuse all of them.
func bury(t *testing.T, address, queue string, count int) {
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

// dead is how many dead letters a queue has.
func (n *node) dead(name string) int {
	n.t.Helper()
	var q struct {
		Dead int `json:"dead_letters"`
	}
	if err := json.Unmarshal([]byte(n.run("queues", "show", name, "--output", "json")), &q); err != nil {
		n.t.Fatal(err)
	}
	return q.Dead
}

// TestRedrive: dead letters go back in their order, and are as they were.
func TestRedrive(t *testing.T) {
	first, second := two(t)
	const letters = 250
	bury(t, first.TCPAddr, "/queue/redriven/a", letters)
	if got := second.dead("redriven.a"); got != letters {
		t.Errorf("got %d dead letters, want %d", got, letters)
	}
	if out := second.run("queues", "redrive", "redriven.a"); !strings.Contains(out, "250 messages went back") {
		t.Errorf("got %s", out)
	}
	if out := second.run("queues", "redrive", "/queue/dlq/redriven/a"); !strings.Contains(out, "0 messages went back") {
		t.Errorf("got %s", out)
	}
	reader := rig.Connect(t, first.TCPAddr)
	reader.SendFrameWithReceipt(rig.Subscribe("s", "/queue/redriven/a"))
	for n := range letters {
		f := reader.ReadAny()
		if string(f.Body) != fmt.Sprint(n) || f.Get("n") != fmt.Sprint(n) || f.Get("x-dead-letter-reason") != "" || f.Get("redelivered") != "" {
			t.Fatalf("got %s, want message %d as it was", f, n)
		}
	}
	if out := first.run("queues", "redrive", "many.1"); !strings.Contains(out, "0 messages went back") {
		t.Errorf("got %s", out)
	}
	first.refused("there is no queue", "queues", "redrive", "nowhere")
}

// TestRedriveKilled: nodes beside the two are ended by SIGKILL while they move dead letters back. Each is back once.
func TestRedriveKilled(t *testing.T) {
	first, second := two(t)
	const letters, kills = 1_500, 3
	bury(t, first.TCPAddr, "/queue/killed", letters)
	nc, js := natstest.Connect(t, first.NATSURL)
	rig.ShortenAckWait(t, js, rig.QueueStream("dlq.killed"))
	for range kills {
		victim := &node{testserver.Start(t, "--limits-queues", "0", "--nats-url", first.NATSURL), t}
		back, err := nc.SubscribeSync("stomp.queue.killed")
		if err = errors.Join(err, nc.Flush()); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error)
		go func() {
			_, err := victim.try("queues", "redrive", "killed")
			ended <- err
		}()
		_, err = back.NextMsg(poll.Timeout)
		victim.Kill()
		cut := <-ended
		if err = errors.Join(err, back.Unsubscribe()); err != nil {
			t.Fatal(err)
		}
		left := second.dead("killed")
		t.Logf("the command: %v; %d dead letters are left", cut, left)
		if cut == nil || left < letters/2 {
			break // The next might find none.
		}
	}
	poll.True(t, "no dead letter is left", func() bool {
		second.run("queues", "redrive", "killed")
		return second.dead("killed") == 0
	})
	rig.WaitForRedo(t, js)
	c := rig.Connect(t, second.TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/queue/killed", "browser", "true"))
	seen := map[string]int{}
	for f := c.ExpectFrame("MESSAGE"); f.Get("browser") != "end"; f = c.ExpectFrame("MESSAGE") {
		seen[string(f.Body)]++
	}
	for n := range letters {
		if got := seen[fmt.Sprint(n)]; got != 1 {
			t.Errorf("message %d is back %d times", n, got)
		}
	}
	second.run("queues", "purge", "killed")
}

// TestRedriveStays: dead letters of topics stay, and an exclusive queue of them is open to others afterwards.
func TestRedriveStays(t *testing.T) {
	file := filepath.Join(t.TempDir(), "natstomp.yaml")
	if err := os.WriteFile(file, []byte("queues: {settings: [{queue: \"dlq.>\", exclusive: true}]}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := &node{testserver.Start(t, "--config", file), t}
	bury(t, n.TCPAddr, "/queue/mixed", 3)
	c := rig.Connect(t, n.TCPAddr, "client-id", "c")
	c.SendFrameWithReceipt(rig.Subscribe("d", "/topic/mixed", "ack", "client-individual", "durable", "true"))
	c.SendFrame(rig.Send("/topic/mixed", "event"))
	c.SendWithReceipt("NACK", "id", c.ReadAny().Get("ack"), "requeue", "false")
	if got := n.dead("mixed"); got != 4 {
		t.Errorf("got %d dead letters, want 4", got)
	}
	if out := n.run("queues", "redrive", "mixed"); !strings.Contains(out, "3 messages went back; 1 stayed") {
		t.Errorf("got %s", out)
	}
	c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/dlq/mixed"))
	if f := c.ReadAny(); string(f.Body) != "event" || f.Get("x-dead-letter-from") != "/topic/mixed" {
		t.Errorf("got %s, want the message of the topic", f)
	}
}
