package soak_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestRequestsInFlightDelayNoTopic checks that 1,000 pending requests do not delay topic messages on the same
// connection.
func TestRequestsInFlightDelayNoTopic(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := testserver.Start(t)
		nc, _ := natstest.Connect(t, srv.NATSURL)
		sub, err := nc.SubscribeSync("stomp.query.slow")
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		busyClient := rig.Connect(t, srv.TCPAddr)
		busyClient.Subscribe("reply", "/reply/a")
		busyClient.Subscribe("topic", "/topic/ping")
		start := time.Now()
		const inFlightRequestCount = 1000
		for i := range inFlightRequestCount {
			busyClient.SendFrame(rig.Send("/query/slow", "", "reply-to", "/reply/a", "correlation-id", fmt.Sprint(i)))
		}
		busyClient.Publish("/topic/ping", "ping")
		busyClient.ExpectMessage("ping")
		if elapsed := time.Since(start); elapsed != 0 {
			t.Errorf("the topic's message waited for %v", elapsed)
		}
		for range inFlightRequestCount {
			m, err := sub.NextMsg(poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if err := m.Respond(nil); err != nil {
				t.Fatal(err)
			}
		}
		seenCorrelationIDs := map[string]bool{}
		for range inFlightRequestCount {
			f := busyClient.ExpectFrame("MESSAGE")
			seenCorrelationIDs[f.Get("correlation-id")] = true
		}
		if len(seenCorrelationIDs) != inFlightRequestCount {
			t.Errorf("answered: got %d requests, want %d", len(seenCorrelationIDs), inFlightRequestCount)
		}
	})
}
