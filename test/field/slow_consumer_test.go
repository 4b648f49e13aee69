package field_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestReportSlowSubscriber checks that the backlog of a topic subscriber that does not read is bounded and visible in
// the admin API, and that dropped messages are counted exactly. Another subscriber gets every message, and delivery to
// the slow subscriber resumes when it reads again. It covers the reports FR-143 and FR-145.
func TestReportSlowSubscriber(t *testing.T) {
	t.Parallel()
	const count, maxPendingBytes = 400, 256 << 10
	srv := testserver.Start(t, "--limits-body", "64KiB", "--limits-pending-bytes", fmt.Sprint(maxPendingBytes, "B"), "--limits-slow-consumer", "drop",
		"--limits-write-stall", "120s")
	slow, fast := rig.Connect(t, srv.TCPAddr, "login", "slow"), rig.Connect(t, srv.TCPAddr, "login", "quick")
	publisher := rig.Connect(t, srv.TCPAddr, "login", "publisher")
	for _, c := range []*rig.Client{slow, fast} {
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/news")
	}
	body := bytes.Repeat([]byte{'x'}, 60_000)
	newMessage := func(n int) stompclient.Frame {
		return stompclient.New("SEND", "destination", "/topic/news", "n", strconv.Itoa(n)).WithBody(body)
	}
	for n := range count {
		publisher.SendFrame(newMessage(n))
		if got := fast.ExpectFrame("MESSAGE").Get("n"); got != strconv.Itoa(n) {
			t.Fatalf("the fast subscriber got message %s, want %d", got, n)
		}
	}
	// PendingBytes may exceed the limit, because it includes the message that is currently being written.
	if got := listSessions(t, srv)["slow"].PendingBytes; got == 0 || got > maxPendingBytes+2*len(body) {
		t.Errorf("the slow subscriber has %d pending bytes, want more than 0 and at most about %d", got, maxPendingBytes)
	}
	poll.Until(t, func() error {
		if got := listSessions(t, srv)["quick"].PendingBytes; got != 0 {
			return fmt.Errorf("the fast subscriber has %d pending bytes", got)
		}
		return nil
	})
	dropped, err := strconv.Atoi(rig.Metric(t, srv.AdminAddr, `natstomp_slow_consumers_total{action="drop"}`))
	if err != nil || dropped == 0 || dropped >= count {
		t.Fatalf("%d messages were dropped, %v: the test proves nothing", dropped, err)
	}
	for name, want := range map[string]int{"slow": dropped, "quick": 0} {
		if got := listSessions(t, srv)[name].Subscriptions[0].Dropped; got != want {
			t.Errorf("the admin API reports %d dropped messages for the %s subscriber, want %d", got, name, want)
		}
	}
	lastNumber := -1
	for range count - dropped {
		n, err := strconv.Atoi(slow.ExpectFrame("MESSAGE").Get("n"))
		if err != nil || n <= lastNumber || n >= count {
			t.Fatalf("the slow subscriber got message %d after %d, %v", n, lastNumber, err)
		}
		lastNumber = n
	}
	for n := count; n < count+10; n++ {
		publisher.SendFrame(newMessage(n))
		for name, c := range map[string]*rig.Client{"slow": slow, "quick": fast} {
			if got := c.ExpectFrame("MESSAGE").Get("n"); got != strconv.Itoa(n) {
				t.Fatalf("%s got message %s afterwards, want %d", name, got, n)
			}
		}
	}
	if err := checkMetric(t, srv, `natstomp_slow_consumers_total{action="drop"}`, strconv.Itoa(dropped)); err != nil {
		t.Error(err)
	}
}

// TestReportConsumerAtPrefetchLimit checks that the admin API and the metrics show the unacked messages of each
// subscription, so that a consumer at its prefetch limit can be distinguished from an idle consumer. Each ACK releases
// the next message. It covers the report FR-142.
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
		ID      string `json:"id"`
		Unacked int    `json:"unacked"`
		Dropped int    `json:"dropped"`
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
	byLogin := map[string]sessionInfo{}
	for _, s := range body.Data.Connections {
		byLogin[s.Login] = s
	}
	return byLogin
}
