package external_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const unavailableMessage = "NATS is not available, try again later"

// TestStartBeforeNATS starts natstomp while NATS is down. It checks that CONNECT gets an ERROR, and that natstomp
// becomes ready by itself once NATS is up.
func TestStartBeforeNATS(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := newNATSServer(t, "")
	srv := testserver.StartWithoutWaiting(t, "--nats-url", n.url(), "--queues-declare", "/queue/declared")
	if !strings.Contains(srv.Log(), "not ready, retrying:") {
		t.Errorf("the startup banner does not say that the server is not ready:\n%s", srv.Log())
	}
	expectConnectRefused(t, srv)
	n.start(t)
	if err := srv.WaitReady(poll.Timeout); err != nil {
		t.Fatal(err)
	}
	if got, want := announcedDurability(t, srv), "nats;r=1"; got != want {
		t.Errorf("durability: got %q, want %q", got, want)
	}
	rig.Connect(t, srv.TCPAddr).SendFrameWithReceipt(rig.Send("/queue/late", "x"))
	_, js := connectNative(t, n.url())
	if _, err := js.Stream(t.Context(), rig.QueueStream("declared")); err != nil {
		t.Errorf("the declared queue: %v", err)
	}
}

// TestExitAfterConnectionIsClosed checks that the program survives an outage and a rejected login, but exits when NATS
// closes a connection with an error after which nats.go does not reconnect.
func TestExitAfterConnectionIsClosed(t *testing.T) {
	t.Parallel()
	const config = "max_control_line: 512\nauthorization { user: u, password: %s }"
	n := startSingleNATS(t, fmt.Sprintf(config, "right"))
	srv := testserver.Start(t, "--config", rig.WriteFile(t, "natstomp.yaml", "nats: {user: u, password: right}"), "--nats-url", n.url())
	restartNATS := func(password string) {
		n.stop()
		waitUntilNotReady(t, srv)
		n.config = fmt.Sprintf(config, password)
		n.start(t)
	}
	restartNATS("wrong")
	srv.WaitForLog(t, "uthorization")
	restartNATS("right")
	testserver.WaitUntilReady(t, srv)

	rig.Connect(t, srv.TCPAddr).Publish("/topic/a"+strings.Repeat(" ", 200)+"a", "x")
	poll.True(t, "the process exits", srv.HasExited)
	if err := srv.Stop(); err == nil || !strings.Contains(err.Error(), "exit status 1") {
		t.Errorf("got %v, want exit status 1", err)
	}
	srv.WaitForLog(t, "natstomp-data has closed and cannot reconnect (nats: maximum control line exceeded)")
}

// expectConnectRefused checks that CONNECT and the readiness check both report that NATS is unavailable.
func expectConnectRefused(t *testing.T, srv *testserver.Server) {
	t.Helper()
	conn, err := stompclient.Dial(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	c := rig.NewClient(t, conn)
	c.SendCommand("CONNECT", "accept-version", "1.2")
	if got := c.ReadAny(); got.Command != "ERROR" || got.Get("message") != unavailableMessage {
		t.Errorf("got %s, want ERROR %s", got, unavailableMessage)
	}
	text, err := srv.Readiness()
	if err != nil || !strings.HasPrefix(text, "not ready: NATS is not available") {
		t.Errorf("readiness: got %q (%v), want that NATS is not available", text, err)
	}
}

// waitUntilNotReady waits until natstomp has noticed that NATS is unavailable.
func waitUntilNotReady(t *testing.T, srv *testserver.Server) {
	t.Helper()
	poll.Until(t, func() error {
		text, err := srv.Readiness()
		if err == nil && text == "ok" {
			err = errors.New("still ready")
		}
		return err
	})
}

// TestSessionOverAnOutage checks that a session survives a NATS outage. Frames sent during the outage take effect
// afterwards, in order. Only topic messages without a receipt are dropped.
// Regression test for DIRACGrid/DIRAC#7851.
func TestSessionOverAnOutage(t *testing.T) {
	t.Parallel()
	n := startSingleNATS(t, "")
	srv := testserver.Start(t, "--nats-url", n.url(), "--nats-publish-timeout", "2m")
	c, sub := rig.Connect(t, srv.TCPAddr), rig.Connect(t, srv.TCPAddr)
	sub.SendFrameWithReceipt(rig.Subscribe("s", "/topic/out"))
	for _, body := range []string{"1", "2", "3"} {
		c.SendFrameWithReceipt(rig.Send("/queue/held", body))
	}
	c.SendFrameWithReceipt(rig.Send("/queue/out", "stored 0"))
	c.SendFrame(rig.Subscribe("held", "/queue/held", "ack", "client-individual"))
	var acks []string
	for range 3 {
		acks = append(acks, c.ReadAny().Get("ack"))
	}
	n.stop()
	waitUntilNotReady(t, srv)
	expectConnectRefused(t, srv)
	for _, f := range []stompclient.Frame{
		rig.Send("/topic/out", "dropped"),
		rig.Send("/topic/out", "waits 1", "receipt", "t1"),
		rig.Send("/topic/out", "dropped too"),
		rig.Send("/queue/out", "stored 1", "receipt", "q1"),
		rig.Send("/topic/out", "waits 2", "receipt", "t2"),
		stompclient.New("ACK", "id", acks[0]),                  // natstomp buffers the ACK until NATS is back.
		stompclient.New("ACK", "id", acks[1], "receipt", "a1"), // The RECEIPT arrives when NATS is back.
		stompclient.New("NACK", "id", acks[2], "x-delay", "0"), // natstomp buffers the NACK until NATS is back.
		rig.Subscribe("late", "/topic/out2", "receipt", "s1"),
		rig.Subscribe("queue", "/queue/out", "receipt", "s2"),
		stompclient.New("BEGIN", "transaction", "tx"),
		rig.Send("/queue/out", "stored 2", "transaction", "tx"),
		rig.Send("/queue/out", "stored 3", "transaction", "tx"),
		rig.Send("/topic/out", "waits 3", "transaction", "tx"),
		stompclient.New("COMMIT", "transaction", "tx", "receipt", "c1"),
	} {
		c.SendFrame(f)
	}
	// natstomp drops a topic message that requests no receipt only if it reads the message during the outage. So wait
	// until natstomp has read both such messages before restarting NATS.
	poll.True(t, "the frames up to t2 are read", func() bool {
		pendingReceiptCount, err := strconv.Atoi(rig.Metric(t, srv.AdminAddr, "natstomp_pending_receipts"))
		return err == nil && pendingReceiptCount >= 3
	})
	n.start(t)
	var receipts []string
	bodies := map[string][]string{}
	for len(receipts) < 7 || len(bodies["queue"]) < 4 || len(bodies["held"]) < 1 {
		switch f := c.ReadAny(); f.Command {
		case "RECEIPT":
			receipts = append(receipts, f.Get("receipt-id"))
		case "MESSAGE":
			bodies[f.Get("subscription")] = append(bodies[f.Get("subscription")], string(f.Body))
			// When NATS restarts, a stream with one replica may forget which messages it has delivered. natstomp
			// therefore marks every message that was stored before the restart as redelivered.
			if sentBeforeOutage := string(f.Body) == "3" || string(f.Body) == "stored 0"; sentBeforeOutage && f.Get("redelivered") != "true" {
				t.Errorf("got %s, want redelivered:true", f)
			}
		default:
			t.Fatalf("got %s", f)
		}
	}
	if got, want := strings.Join(receipts, " "), "t1 q1 t2 a1 s1 s2 c1"; got != want {
		t.Errorf("receipts: got %q, want %q", got, want)
	}
	if got, want := bodies["queue"], []string{"stored 0", "stored 1", "stored 2", "stored 3"}; !slices.Equal(got, want) {
		t.Errorf("queue: got %q, want %q", got, want)
	}
	if got, want := bodies["held"], []string{"3"}; !slices.Equal(got, want) {
		t.Errorf("requeued: got %q, want %q", got, want)
	}
	for _, want := range []string{"waits 1", "waits 2", "waits 3"} {
		if got := sub.ReadAny(); string(got.Body) != want {
			t.Errorf("topic: got %s, want %q", got, want)
		}
	}
	_, js := connectNative(t, n.url())
	// Of the three messages in the queue "held", the client acked two during the outage. Only the third must remain.
	poll.Until(t, func() error { return checkMessageCount(t, js, "held", 1) })
}

// checkMessageCount returns an error unless the stream of the queue holds exactly want messages.
func checkMessageCount(t *testing.T, js jetstream.JetStream, channel string, want uint64) error {
	t.Helper()
	s, err := js.Stream(t.Context(), rig.QueueStream(channel))
	if err == nil && s.CachedInfo().State.Msgs != want {
		err = fmt.Errorf("%d messages in the queue, want %d", s.CachedInfo().State.Msgs, want)
	}
	return err
}

// TestPublishTimeout keeps NATS unavailable for longer than nats.publish_timeout. A SEND that is waiting for NATS must
// then fail with an ERROR that has the SEND's receipt ID. Until then, the server must keep sending heart-beats.
// Regression test for DIRACGrid/DIRAC#7851.
func TestPublishTimeout(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startSingleNATS(t, "")
		srv := testserver.Start(t, "--nats-url", n.url(), "--limits-heartbeat", "100ms")
		queueClient, topicClient := rig.Connect(t, srv.TCPAddr, "heart-beat", "0,100"), rig.Connect(t, srv.TCPAddr, "heart-beat", "0,100")
		queueClient.SendFrameWithReceipt(rig.Send("/queue/late", "x"))
		n.stop()
		waitUntilNotReady(t, srv)
		for c, f := range map[*rig.Client]stompclient.Frame{
			queueClient: rig.Send("/queue/late", "y", "receipt", "late"),
			topicClient: rig.Send("/topic/late", "y", "receipt", "late"),
		} {
			start, heartbeatCount := time.Now(), c.HeartbeatCount()
			c.SendFrame(f)
			got := c.ReadAny()
			if heartbeatCount = c.HeartbeatCount() - heartbeatCount; heartbeatCount < 149 {
				t.Errorf("got %d heart-beats while the client waited, want one each 100 ms at least", heartbeatCount)
			}
			if got.Command != "ERROR" || got.Get("receipt-id") != "late" || got.Get("message") != "NATS did not confirm the operation within nats.publish_timeout" {
				t.Errorf("got %s, want the ERROR of nats.publish_timeout", got)
			}
			if elapsed := time.Since(start); elapsed < 15*time.Second || elapsed > 16*time.Second {
				t.Errorf("the ERROR came after %v, want 15 to 16 s", elapsed)
			}
		}
	})
}

// TestFaultsStopWithoutNATS stops natstomp while frames are waiting for an unavailable NATS server. natstomp must exit
// cleanly and in time. It must close the client connections without an ERROR, so that the clients resend their frames
// to another node.
func TestFaultsStopWithoutNATS(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, natsHangs := range map[string]bool{"down": false, "silent": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startSingleNATS(t, "")
			p := faultproxy.Start(t, n.addr())
			srv := testserver.Start(t, "--nats-url", p.URL())
			c := rig.Connect(t, srv.TCPAddr)
			c.SendFrameWithReceipt(rig.Send("/queue/stop", "x"))
			c.SendFrame(rig.Subscribe("s", "/queue/stop", "ack", "client"))
			c.ReadAny()
			pendingFrames := map[*rig.Client]stompclient.Frame{c: rig.Send("/queue/stop", "y", "receipt", "never")}
			for _, f := range []stompclient.Frame{
				rig.Send("/queue/new", "y", "receipt", "never"),
				rig.Send("/topic-store/a", "y", "receipt", "never"),
				rig.Frame("SUBSCRIBE", "id", "1", "destination", "/queue/other", "receipt", "never"),
				rig.Frame("SUBSCRIBE", "id", "1", "destination", "/topic-store/a", "durable", "true", "receipt", "never"),
				rig.Frame("UNSUBSCRIBE", "id", "1", "durable", "true", "receipt", "never"),
			} {
				pendingFrames[rig.Connect(t, srv.TCPAddr)] = f
			}
			if natsHangs {
				p.Pause()
			} else {
				n.stop()
				waitUntilNotReady(t, srv)
			}
			for c, f := range pendingFrames {
				c.SendFrame(f)
			}
			poll.True(t, "all frames are pending", func() bool {
				return rig.Metric(t, srv.AdminAddr, "natstomp_pending_receipts") == strconv.Itoa(len(pendingFrames))
			})
			start := time.Now()
			if err := srv.Stop(); err != nil {
				t.Error(err)
			}
			t.Logf("stopped in %v", time.Since(start))
			for c, f := range pendingFrames {
				if err := c.ExpectClose(poll.Timeout); err != nil {
					t.Errorf("after %s: %v", f, err)
				}
			}
		})
	}
}

// TestDeletedStream deletes the stream of a queue that two nodes use. It checks that the stream is recreated, that the
// loss is counted, and that both nodes keep working.
func TestDeletedStream(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, "")
	a, b := testserver.Start(t, "--nats-url", n.url()), testserver.Start(t, "--nats-url", n.url())
	_, js := connectNative(t, n.url())
	publisher, reader := rig.Connect(t, a.TCPAddr), rig.Connect(t, b.TCPAddr)
	publisher.SendFrameWithReceipt(rig.Send("/queue/deleted/q", "x"))
	reader.SendFrame(rig.Subscribe("s", "/queue/deleted/q"))
	reader.ReadAny()
	if err := js.DeleteStream(t.Context(), rig.QueueStream("deleted.q")); err != nil {
		t.Fatal(err)
	}
	publisher.SendFrameWithReceipt(rig.Send("/queue/deleted/q", "y"))
	if f := reader.ReadAny(); string(f.Body) != "y" {
		t.Errorf("got %s, want y", f)
	}
	for _, srv := range []*testserver.Server{a, b} {
		if text, err := srv.Readiness(); text != "ok" {
			t.Errorf("readiness: got %q (%v), want ok", text, err)
		}
	}
	if lostStreamCounts := rig.Metric(t, a.AdminAddr, "natstomp_lost_streams_total") + rig.Metric(t, b.AdminAddr, "natstomp_lost_streams_total"); lostStreamCounts == "00" {
		t.Error("no stream counts as lost")
	}
}

// TestLostStore restarts NATS with an empty or an outdated store. It checks that clients can continue and that natstomp
// reports the loss.
func TestLostStore(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"empty", "old"} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			n := startSingleNATS(t, "")
			srv := testserver.Start(t, "--nats-url", n.url())
			c := rig.Connect(t, srv.TCPAddr)
			storeDir, backupDir := filepath.Join(n.dir, "store"), filepath.Join(n.dir, "old")
			c.SendFrameWithReceipt(rig.Send("/queue/lost", "1"))
			if name == "old" {
				n.stop()
				if err := os.CopyFS(backupDir, os.DirFS(storeDir)); err != nil {
					t.Fatal(err)
				}
				n.start(t)
			}
			c.SendFrameWithReceipt(rig.Send("/queue/lost", "2"))
			n.stop()
			if err := os.RemoveAll(storeDir); err != nil {
				t.Fatal(err)
			}
			if name == "old" {
				if err := os.Rename(backupDir, storeDir); err != nil {
					t.Fatal(err)
				}
			}
			n.start(t)
			c.SendFrameWithReceipt(rig.Send("/queue/lost", "3"))
			poll.True(t, "the lost stream is counted", func() bool { return rig.Metric(t, srv.AdminAddr, "natstomp_lost_streams_total") == "1" })
		}))
	}
}
