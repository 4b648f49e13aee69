package queue_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestExistsWithoutNotice creates queues of which the node gets no notice. The node must find them in NATS, and must
// not guess while NATS is unavailable.
func TestExistsWithoutNotice(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		check := func(channel string, mayUseCache, want bool) {
			t.Helper()
			if got, err := node.Queues.Exists(channel, mayUseCache); got != want || err != nil {
				t.Errorf("Exists(%s, %t) = %t, %v; want %t", channel, mayUseCache, got, err, want)
			}
		}
		check("a", true, false)
		check("b", true, false)
		for _, channel := range []string{"a", "b", "c"} {
			cfg := jetstream.StreamConfig{Name: queue.StreamName(channel), Subjects: []string{"stomp.queue." + channel}}
			if _, err := node.Broker.JS.CreateStream(t.Context(), cfg); err != nil {
				t.Fatal(err)
			}
		}
		check("a", false, true)
		check("b", true, false)
		check("c", true, true)
		time.Sleep(time.Second)
		check("b", true, true)

		check("d", true, false)
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		synctest.Wait()
		if _, err := node.Queues.Exists("d", true); err == nil {
			t.Error("Exists succeeded without NATS")
		}
	})
}
