//go:build unix

package messaging_test

import (
	"errors"
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const requeuedError = "requeued"

// commitAck sends a transaction that acks m and sends body to /queue/out.
func commitAck(c *rig.Client, m stompclient.Frame, body string) {
	c.SendRaw(encodeTransaction([]stompclient.Frame{rig.Frame("ACK", "id", m.Get("ack"))}, sends("/queue/out", body)))
}

// TestSlowCommitAcksRemovedMessage holds a message for longer than JetStream's ack wait. The COMMIT must succeed,
// although the message has expired or was purged meanwhile.
func TestSlowCommitAcksRemovedMessage(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, fakeClock, func(t *testing.T, n *node) {
		workers, jobs := make(map[string]*rig.Client), make(map[string]stompclient.Frame)
		for destination, headers := range map[string][]string{
			"/queue/purged": nil, "/queue/expired": {"expiration", "10000"}, "/topic/a": {"expiration", "10000"},
		} {
			c := rig.Connect(t, n.ListenerAddr("tcp"), "client-id", destination)
			c.Subscribe("s", destination, subscribeHeaders(destination)...)
			n.connect().PublishWithReceipt(destination, "job", headers...)
			workers[destination], jobs[destination] = c, c.ExpectMessage("job")
		}
		n.callAdminAPI(http.MethodPost, "queues/purged/purge", &struct{}{})
		time.Sleep(broker.DefaultAckWait + time.Second)
		for destination, c := range workers {
			commitAck(c, jobs[destination], "done")
			c.ExpectReceipt("commit")
		}
		n.expectQueue("/queue/out", "done", "done", "done")
	})
}

// TestCommitAcksExpiredRedelivery checks a redelivered message, which natstomp looks up before the COMMIT if NATS is
// shared.
func TestCommitAcksExpiredRedelivery(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := deploy(t, external).nodes[0]
		c := n.connect()
		c.Subscribe("s", "/queue/in", "ack", "client-individual")
		n.connect().PublishWithReceipt("/queue/in", "job", "expiration", "5000")
		c.SendCommand("NACK", "id", c.ExpectMessage("job").Get("ack"))
		job := c.ExpectMessage("job")
		poll.True(t, "the job has expired", func() bool { return rig.QueueLength(t, n.js, "in") == 0 })
		commitAck(c, job, "done")
		c.ExpectReceipt("commit")
	})
}

// TestPausedNodeAndRedeliveryCommitOnce pauses a node until JetStream has redelivered its client's message to another
// node. Of the two COMMITs that ack the message, only the earlier one may succeed.
func TestPausedNodeAndRedeliveryCommitOnce(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	other := deploy(t, external, configureCommits).nodes[0]
	paused := testserver.Start(t, "--nats-url", other.cfg.NATS.URL, "--destinations-durable-topics", "/topic/a,/topic/b")
	sendSignal := func(signal os.Signal) {
		if process, err := os.FindProcess(paused.PID()); err != nil || errors.Join(process.Signal(signal), process.Release()) != nil {
			t.Errorf("failed to send %v", signal)
		}
	}
	type holder struct {
		*rig.Client
		job stompclient.Frame
	}
	holders := make(map[string][]holder) // in the order of their COMMITs
	subscribe := func(addr, destination string) *rig.Client {
		c := rig.Connect(t, addr, "client-id", destination)
		// With a larger prefetch, the paused node would have an open pull and get the redelivery itself.
		c.Subscribe("s", destination, append(subscribeHeaders(destination), "prefetch-count", "1")...)
		return c
	}
	isPausedFirst := map[string]bool{"/queue/a": true, "/queue/b": false, "/topic/a": true, "/topic/b": false}
	for destination := range isPausedFirst {
		c := subscribe(paused.TCPAddr, destination)
		other.send(destination, "job")
		holders[destination] = []holder{{c, c.ExpectMessage("job")}}
	}
	sendSignal(syscall.SIGSTOP)
	defer sendSignal(syscall.SIGCONT)
	time.Sleep(broker.DefaultAckWait)
	for destination := range isPausedFirst {
		c := subscribe(other.ListenerAddr("tcp"), destination)
		if h := (holder{c, c.ExpectMessage("job")}); isPausedFirst[destination] {
			holders[destination] = append(holders[destination], h)
		} else {
			holders[destination] = append([]holder{h}, holders[destination]...)
		}
	}
	sendSignal(syscall.SIGCONT)
	for _, h := range holders {
		commitAck(h[0].Client, h[0].job, "first")
		h[0].ExpectReceipt("commit")
	}
	rig.WaitForRedo(t, other.js)
	time.Sleep(broker.DefaultAckWait / 4) // The paused node's progress reports are on time again.
	for _, h := range holders {
		commitAck(h[1].Client, h[1].job, "second")
		h[1].ExpectError(requeuedError)
	}
	other.expectQueue("/queue/out", "first", "first", "first", "first")
}
