package field_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestReportSlowSubscriber tests a topic subscriber that stops reading. Its backlog must be bounded and visible in the
// admin API, and its dropped messages must be counted exactly. Delivery must resume when it reads again. A second
// subscriber must get every message.
// Regression test for nats-io/nats-server#2488 and traffic-hunter/titan#129.
func TestReportSlowSubscriber(t *testing.T) {
	t.Parallel()
	const messageCount, maxPendingBytes = 400, 256 << 10
	srv := testserver.Start(t, "--limits-body", "64KiB", "--limits-pending-bytes", fmt.Sprint(maxPendingBytes, "B"), "--limits-slow-consumer", "drop",
		"--limits-write-stall", "120s")
	slowSubscriber, fastSubscriber := rig.Connect(t, srv.TCPAddr, "login", "slow"), rig.Connect(t, srv.TCPAddr, "login", "quick")
	publisher := rig.Connect(t, srv.TCPAddr, "login", "publisher")
	for _, c := range []*rig.Client{slowSubscriber, fastSubscriber} {
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/news")
	}
	body := bytes.Repeat([]byte{'x'}, 60_000)
	newMessage := func(n int) stompclient.Frame {
		return stompclient.New("SEND", "destination", "/topic/news", "n", strconv.Itoa(n)).WithBody(body)
	}
	for n := range messageCount {
		publisher.SendFrame(newMessage(n))
		if got := fastSubscriber.ExpectFrame("MESSAGE").Get("n"); got != strconv.Itoa(n) {
			t.Fatalf("the fast subscriber got message %s, want %d", got, n)
		}
	}
	// PendingBytes counts the output that is buffered for the client. It may exceed maxPendingBytes, because it also
	// includes the message that the server is currently writing to the socket.
	if got := listSessions(t, srv)["slow"].PendingBytes; got == 0 || got > maxPendingBytes+2*len(body) {
		t.Errorf("the slow subscriber has %d pending bytes, want more than 0 and at most about %d", got, maxPendingBytes)
	}
	poll.Until(t, func() error {
		if got := listSessions(t, srv)["quick"].PendingBytes; got != 0 {
			return fmt.Errorf("the fast subscriber has %d pending bytes", got)
		}
		return nil
	})
	droppedCount, err := strconv.Atoi(rig.Metric(t, srv.AdminAddr, `natstomp_slow_consumers_total{action="drop"}`))
	if err != nil || droppedCount == 0 || droppedCount >= messageCount {
		t.Fatalf("%d messages were dropped, %v: the test proves nothing", droppedCount, err)
	}
	for name, want := range map[string]int{"slow": droppedCount, "quick": 0} {
		if got := listSessions(t, srv)[name].Subscriptions[0].DroppedCount; got != want {
			t.Errorf("the admin API reports %d dropped messages for the %s subscriber, want %d", got, name, want)
		}
	}
	lastNumber := -1
	for range messageCount - droppedCount {
		n, err := strconv.Atoi(slowSubscriber.ExpectFrame("MESSAGE").Get("n"))
		if err != nil || n <= lastNumber || n >= messageCount {
			t.Fatalf("the slow subscriber got message %d after %d, %v", n, lastNumber, err)
		}
		lastNumber = n
	}
	for n := messageCount; n < messageCount+10; n++ {
		publisher.SendFrame(newMessage(n))
		for name, c := range map[string]*rig.Client{"slow": slowSubscriber, "quick": fastSubscriber} {
			if got := c.ExpectFrame("MESSAGE").Get("n"); got != strconv.Itoa(n) {
				t.Fatalf("%s got message %s afterwards, want %d", name, got, n)
			}
		}
	}
	if err := checkMetric(t, srv, `natstomp_slow_consumers_total{action="drop"}`, strconv.Itoa(droppedCount)); err != nil {
		t.Error(err)
	}
}

// TestReportConsumerAtPrefetchLimit checks that the admin API and the metrics show the unacked messages of each
// subscription. Operators need this number to tell a consumer at its prefetch limit from an idle consumer. The test
// also checks that the consumer receives one more message after each ACK.
// Regression test for nats-io/nats-server#4112.
func TestReportConsumerAtPrefetchLimit(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	c := rig.Connect(t, srv.TCPAddr, "login", "holds")
	c.SendWithReceipt("SUBSCRIBE", "id", "idle", "destination", "/queue/idle", "ack", "client-individual", "prefetch-count", "3")
	for range 10 {
		c.SendWithReceipt("SEND", "destination", "/queue/full")
	}
	c.SendFrame(stompclient.New("SUBSCRIBE", "id", "full", "destination", "/queue/full", "ack", "client-individual", "prefetch-count", "3"))
	var ackIDs []string
	for range 3 {
		ackIDs = append(ackIDs, c.ExpectFrame("MESSAGE").Get("ack"))
	}
	for n := 3; ; n++ {
		poll.Until(t, func() error {
			got := fmt.Sprint(listSessions(t, srv)["holds"].Subscriptions)
			if want := "[{idle 0 0} {full 3 0}]"; got != want {
				return fmt.Errorf("%s is shown, want %s", got, want)
			}
			return checkMetric(t, srv, "natstomp_unacked_messages", "3")
		})
		if n == 10 {
			return
		}
		c.SendFrame(stompclient.New("ACK", "id", ackIDs[0]))
		ackIDs = append(ackIDs[1:], c.ExpectFrame("MESSAGE").Get("ack"))
	}
}

// sessionInfo has the fields of a connection in the admin API that the tests check.
type sessionInfo struct {
	Login         string `json:"username"`
	PendingBytes  int    `json:"pending_bytes"`
	Subscriptions []struct {
		ID           string `json:"id"`
		UnackedCount int    `json:"unacked"`
		DroppedCount int    `json:"dropped"`
	} `json:"subscriptions"`
}

// listSessions returns the connections that the admin API reports, by login.
func listSessions(t *testing.T, srv *testserver.Server) map[string]sessionInfo {
	t.Helper()
	var body struct {
		Data struct {
			Connections []sessionInfo `json:"connections"`
		} `json:"data"`
	}
	if err := json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+srv.AdminAddr+"/api/stomp/connections")), &body); err != nil {
		t.Fatal(err)
	}
	sessionsByLogin := map[string]sessionInfo{}
	for _, s := range body.Data.Connections {
		sessionsByLogin[s.Login] = s
	}
	return sessionsByLogin
}
