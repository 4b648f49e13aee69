package bridge_test

import (
	"testing"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// TestStopDoesNotWaitForASubscriptionInTheMaking: NATS does not answer any more.
func TestStopDoesNotWaitForASubscriptionInTheMaking(t *testing.T) {
	n := newRemote(t, externalServer(t), topicStore)
	n.rig.stored("/topic-store/a", "x")
	made, err := n.nc.SubscribeSync("$JS.API.STREAM.INFO.STORE") // Its first call.
	if err == nil {
		err = n.nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	n.link.DropResponses()
	ended := make(chan error, 1)
	route := n.route("/topic-store/a", router.Subscribe)
	go func() {
		_, err := n.SubscribeOrdered(route, nil, stream.Start{}, stream.End{}, message.View{}, newReader(1))
		ended <- err
	}()
	if _, err := made.NextMsg(patience); err != nil {
		t.Fatal(err)
	}
	n.Streams.Abandon()
	soon(t, "the end", func() {
		if outcome(t, "SUBSCRIBE", ended) == nil {
			t.Error("subscribed")
		}
	})
}
