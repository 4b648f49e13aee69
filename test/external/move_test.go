package external_test

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCrashDuringMove kills each node of an embedded cluster in turn while it moves messages. In the end, the target
// must hold each message exactly once, and every node must count exactly those messages.
func TestCrashDuringMove(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const messageCount, killCount = 6_000, 6
	nodes := testserver.StartCluster(t)
	c := rig.Connect(t, nodes[0].TCPAddr)
	for i := range messageCount - 1 {
		c.SendFrame(rig.Send("/queue/source", strconv.Itoa(i)))
	}
	c.SendFrameWithReceipt(rig.Send("/queue/source", strconv.Itoa(messageCount-1)))
	move := func(srv *testserver.Server) error {
		out, err := srv.Command("queues", "move", "source", "target", "--listeners-admin-address", srv.AdminAddr)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return err
	}
	interruptedCount := 0
	for round := range killCount {
		srv := nodes[round%len(nodes)]
		nc, js := connectNative(t, srv.NATSURL)
		if round == 0 {
			// The next move then gets the messages of the interrupted move before recovery has completed that move.
			rig.ShortenAckWait(t, js, rig.QueueStream("source"))
		}
		progress, err := nc.SubscribeSync([]string{"_natstomp.redo.>", "stomp.queue.target"}[round%2])
		if err = errors.Join(err, nc.Flush()); err != nil {
			t.Fatal(err)
		}
		moveDone := make(chan error, 1)
		go func() {
			moveDone <- move(srv)
			nc.Close()
		}()
		_, _ = progress.NextMsg(poll.Timeout) // This fails if the move ends first, for example during an election.
		srv.Kill()
		if <-moveDone != nil {
			interruptedCount++
		}
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
		testserver.WaitUntilReady(t, nodes...)
	}
	if interruptedCount == 0 {
		t.Error("no move was interrupted")
	}
	t.Logf("%d of %d moves were interrupted", interruptedCount, killCount)
	expectMetrics := func(srv *testserver.Server, lines ...string) error {
		text := rig.HTTPGet(t, "http://"+srv.AdminAddr+"/metrics/per-object")
		for _, line := range lines {
			if !strings.Contains(text, line+"\n") {
				return fmt.Errorf("%s is missing from\n%s", line, text)
			}
		}
		return nil
	}
	poll.Until(t, func() error {
		return errors.Join(move(nodes[0]), expectMetrics(nodes[0], `natstomp_queue_messages{host="",queue="source"} 0`))
	})
	_, js := connectNative(t, nodes[0].NATSURL)
	rig.WaitForRedo(t, js)
	for _, srv := range nodes {
		poll.Until(t, func() error {
			return expectMetrics(srv, fmt.Sprint(`natstomp_queue_messages{host="",queue="target"} `, messageCount))
		})
	}
	c = rig.Connect(t, nodes[1].TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/queue/target"))
	seen := make(map[string]bool)
	for range messageCount {
		seen[string(c.ExpectFrame("MESSAGE").Body)] = true
	}
	c.ExpectIdle()
	if len(seen) != messageCount {
		t.Errorf("got %d different messages, want %d", len(seen), messageCount)
	}
}

// TestClusterCountersExcludeMarkers lets all nodes of an embedded cluster dead-letter messages into one queue. Every
// node must report the counters of all nodes.
func TestClusterCountersExcludeMarkers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	for i := range 12 {
		c := rig.Connect(t, nodes[i%len(nodes)].TCPAddr)
		c.Subscribe("s", "/queue/work", "ack", "client-individual")
		c.SendFrame(rig.Send("/queue/work", "x"))
		c.SendWithReceipt("NACK", "id", c.ExpectMessage("x").Get("ack"), "requeue", "false")
		c.SendWithReceipt("DISCONNECT")
	}
	for _, srv := range nodes {
		poll.Until(t, func() error {
			text := rig.HTTPGet(t, "http://"+srv.AdminAddr+"/metrics/per-object")
			for _, line := range []string{`stored_total{counted_by="[^"]+",host="",queue="dlq.work"} 4\n`, `removed_total{counted_by="[^"]+",host="",queue="work"} 4\n`} {
				if len(regexp.MustCompile(line).FindAllString(text, -1)) != len(nodes) {
					return fmt.Errorf("want %s for each node in\n%s", line, text)
				}
			}
			return nil
		})
	}
}
