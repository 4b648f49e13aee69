package operate_test

import (
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestShowQueueOfPausedDispatcher checks that a queue is still shown while its dispatching node does not respond.
func TestShowQueueOfPausedDispatcher(t *testing.T) {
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
	n.expectOutput("queues show paused", "messages 1 (0 unacked) waiting 1 ")
}
