package bridge_test

import (
	"runtime"
	"testing"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestAbandonInterruptsPendingSubscribe checks that shutdown does not wait for a SUBSCRIBE to which NATS never
// responds.
func TestAbandonInterruptsPendingSubscribe(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		node.MustSend("/topic-store/a", "x")
		// Watch for the stream info request, which is the first request that a SUBSCRIBE sends to NATS.
		streamInfoRequests := node.SubscribeNative("$JS.API.STREAM.INFO.STORE")
		node.Proxy.DropResponses()
		result := make(chan error, 1)
		route := node.Route("/topic-store/a", router.Subscribe)
		go func() {
			_, err := node.StoredTopics.Replay(storedtopic.ReplayRequest{Route: route, Receiver: bridgetest.NewReader(1)})
			result <- err
		}()
		if _, err := streamInfoRequests.NextMsg(poll.Timeout); err != nil {
			t.Fatal(err)
		}
		node.Streams.AbortPendingOperations()
		expectNoDelay(t, "interrupting the SUBSCRIBE", func() {
			if bridgetest.AwaitResult(t, "SUBSCRIBE", result) == nil {
				t.Error("the SUBSCRIBE succeeded")
			}
		})
	})
}

// TestHasSubscribersNeedsLittleMemory matters because thousands of subscriptions call HasSubscribers at the same time
// when the node stops.
func TestHasSubscribersNeedsLittleMemory(t *testing.T) {
	const callCount, maxBytesPerCall = 100, 64 << 10
	node := bridgetest.NewNode(t, nil)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range callCount {
		if found, err := node.Streams.HasSubscribers("unused"); found || err != nil {
			t.Fatalf("got %v and %v, want no subscriber", found, err)
		}
	}
	runtime.ReadMemStats(&after)
	if got := (after.TotalAlloc - before.TotalAlloc) / callCount; got > maxBytesPerCall {
		t.Errorf("a call allocates %d bytes, want at most %d", got, maxBytesPerCall)
	}
}
