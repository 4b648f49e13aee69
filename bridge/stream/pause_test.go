package stream_test

import (
	"slices"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestPauseKeepsOrderOfUndeliveredMessage covers a message that finds the inbox of a canceled pull closed. JetStream
// may then hand out the next message first. Nacks in reverse order have the same effect.
func TestPauseKeepsOrderOfUndeliveredMessage(t *testing.T) {
	t.Parallel()
	node, c := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(2)
	node.MustSend("/queue/q", "a", "b")
	sub := node.Subscribe("/queue/q", c)
	defer node.AckAllAndStop(sub, c)
	c.ExpectBodies(t, "a", "b")
	sub.Halt()
	<-sub.Halted()
	for _, d := range slices.Backward(c.TakeUnacked()) {
		if _, err := node.Conn.Request(d.Reply, []byte("-NAK"), poll.Timeout); err != nil {
			t.Fatal(err)
		}
	}
	if err := sub.FetchUndeliveredForPause(); err != nil {
		t.Fatal(err)
	}
	c.ExpectBodies(t, "a", "b")
}
