package field_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestLateRepliesAndAcksAreCounted checks that a reply after the request's deadline and an ACK after the ack timeout
// are counted in the metrics and do not close the connection.
func TestLateRepliesAndAcksAreCounted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := testserver.Start(t)
		nc, _ := natstest.Connect(t, srv.NATSURL)
		sub, err := nc.SubscribeSync("stomp.query.late")
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		c := rig.Connect(t, srv.TCPAddr)
		c.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/a")
		c.SendFrame(stompclient.New("SEND", "destination", "/query/late", "reply-to", "/reply/a", "timeout", "50"))
		m, err := sub.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.ExpectFrame("MESSAGE").Get("x-error"); got != "timeout" {
			t.Errorf("got x-error %q, want timeout", got)
		}
		for range 3 {
			if err := m.Respond([]byte("late")); err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, func() error { return checkMetric(t, srv, `natstomp_dropped_replies_total{reason="late"}`, "3") })

		c.SendWithReceipt("SUBSCRIBE", "id", "q", "destination", "/queue/late", "ack", "client-individual", "x-ack-wait", "4000", "prefetch-count", "1")
		c.SendFrame(stompclient.New("SEND", "destination", "/queue/late"))
		firstDelivery := c.ExpectFrame("MESSAGE")
		redelivery := c.ExpectFrame("MESSAGE")
		c.SendWithReceipt("ACK", "id", firstDelivery.Get("ack"))
		c.SendWithReceipt("ACK", "id", redelivery.Get("ack"))
		if err := checkMetric(t, srv, "natstomp_late_acks_total", "1"); err != nil {
			t.Error(err)
		}
	})
}

func checkMetric(t *testing.T, srv *testserver.Server, metricName, want string) error {
	t.Helper()
	if got := rig.Metric(t, srv.AdminAddr, metricName); got != want {
		return fmt.Errorf("%s: got %s, want %s", metricName, got, want)
	}
	return nil
}

// TestSilentClientIsLogged checks that the server closes a client that is silent for twice its heart-beat interval, and
// logs client.timeout. A client that negotiated no heart-beats must stay connected.
func TestSilentClientIsLogged(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := testserver.Start(t)
		noHeartbeatClient := rig.Connect(t, srv.TCPAddr) // This client negotiates no heart-beats.
		start := time.Now()
		silentClient := rig.Connect(t, srv.TCPAddr, "heart-beat", "10000,0", "login", "silent")
		if err := silentClient.ExpectClose(time.Minute); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(start); elapsed != 20*time.Second+50*time.Millisecond {
			t.Errorf("closed after %v, want 20s and a grace period of 50ms", elapsed)
		}
		srv.WaitForLog(t, "client.timeout")
		noHeartbeatClient.SendWithReceipt("SEND", "destination", "/topic/x")
		for line := range strings.Lines(srv.Log()) {
			if strings.Contains(line, "client.timeout") && !strings.Contains(line, `"session":"silent"`) {
				t.Errorf("got %s, want the silent client only", line)
			}
		}
	})
}
