package operate_test

import (
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestShowQueueOfPausedDispatcher checks that a queue is still shown while its dispatching node does not respond.
func TestShowQueueOfPausedDispatcher(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	n := &node{testserver.Start(t), t}
	dispatchingNode := testserver.Start(t, "--nats-url", n.NATSURL)
	c := rig.Connect(t, dispatchingNode.TCPAddr)
	c.Publish("/queue/paused", "unwanted")
	c.Subscribe("s", "/queue/paused", "selector", "color = 'red'")
	n.waitForDispatcher("paused", 1)
	defer dispatchingNode.Kill()
	if err := syscall.Kill(dispatchingNode.PID(), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	want := "messages 1 (0 unacked) waiting 1 "
	if tier.IsLong() { // The mode is unknown for only 5 s. Then the paused node's lease expires, and the mode is plain.
		want = "mode unknown " + want
	}
	n.expectOutput("queues show paused", want)
}
