package soak_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestRequestsInFlightDelayNoTopic checks that 1,000 pending requests do not slow down topic messages on the same
// connection. It alternates round trips on that connection and on a connection without requests.
func TestRequestsInFlightDelayNoTopic(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	nc, _ := natstest.Connect(t, srv.NATSURL)
	sub, err := nc.SubscribeSync("stomp.query.slow")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	busyClient, quietClient := rig.Connect(t, srv.TCPAddr), rig.Connect(t, srv.TCPAddr)
	for name, c := range map[string]*rig.Client{"busy": busyClient, "quiet": quietClient} {
		c.SendFrameWithReceipt(rig.Subscribe("reply", "/reply/a"))
		c.SendFrameWithReceipt(rig.Subscribe("topic", "/topic/ping/"+name))
	}
	const inFlightRequestCount = 1000
	for i := range inFlightRequestCount {
		busyClient.SendFrame(rig.Send("/query/slow", "", "reply-to", "/reply/a", "correlation-id", fmt.Sprint(i)))
	}
	var busyClientRoundTrips, quietClientRoundTrips []time.Duration
	for range 300 {
		busyClientRoundTrips = append(busyClientRoundTrips, measureRoundTrip(t, busyClient.Conn, "/topic/ping/busy"))
		quietClientRoundTrips = append(quietClientRoundTrips, measureRoundTrip(t, quietClient.Conn, "/topic/ping/quiet"))
	}
	slices.Sort(busyClientRoundTrips)
	slices.Sort(quietClientRoundTrips)
	got, baselineMedian := busyClientRoundTrips[len(busyClientRoundTrips)/2], quietClientRoundTrips[len(quietClientRoundTrips)/2]
	t.Logf("median round trip with %d requests in flight %v, without %v", inFlightRequestCount, got, baselineMedian)
	if got > 2*baselineMedian+time.Millisecond {
		t.Errorf("median round trip: got %v, want about the %v of a quiet connection", got, baselineMedian)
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
}

func measureRoundTrip(t *testing.T, c *stompclient.Conn, destination string) time.Duration {
	t.Helper()
	start := time.Now()
	if err := c.Send(rig.Send(destination, "")); err != nil {
		t.Fatal(err)
	}
	f, err := c.Expect("MESSAGE", poll.Timeout)
	if err != nil || f.Get("destination") != destination {
		t.Fatalf("got %s, %v, want the topic's message", f, err)
	}
	return time.Since(start)
}
