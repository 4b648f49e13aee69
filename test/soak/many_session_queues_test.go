package soak_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// Each connection subscribes to many queues, because a test cannot count on being allowed 50,000 sockets.
	sessionConnCount, sessionQueuesPerConn = 250, 200
	sessionQueueCount                      = sessionConnCount * sessionQueuesPerConn
	messagesPerSessionQueue                = 3

	maxSessionQueueRSS = 12 << 10 // in bytes
	// maxSessionReadDelay is longer than poll.Timeout, because a connection may have to wait for all the others.
	maxSessionReadDelay = time.Minute
)

// TestManySessionQueues fills 50,000 session queues with three messages each, which their subscribers do not ack. It
// checks the memory per queue, that the server restarts with all messages, and that it empties the queues of
// the sessions that end, but no others.
func TestManySessionQueues(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, "--queues-sessions", "*-user*", "--nats-embedded-durability", "fsync")
	emptyRSS := srv.Memory(t, "VmRSS")
	sessions := connectSessions(t, srv)
	measureStep(t, srv, "subscribe", func() { forEachSession(t, sessions, sessionConn.subscribe) })
	measureStep(t, srv, "send and deliver", func() {
		sender := rig.Connect(t, srv.TCPAddr)
		var group errorGroup
		group.start(func() error { return fillSessionQueues(sender.Conn) })
		for _, s := range sessions {
			group.start(func() error { return s.receive("") })
		}
		if err := group.wait(); err != nil {
			t.Fatal(err)
		}
	})
	measureStep(t, srv, "idle", func() { time.Sleep(15 * time.Second) })
	checkSessionQueueRSS(t, srv, emptyRSS)

	for _, kill := range []bool{false, true} {
		if kill {
			srv.Kill()
		}
		if err := errors.Join(srv.Stop(), srv.Restart()); err != nil {
			t.Fatal(err)
		}
		sessions = connectSessions(t, srv)
		measureStep(t, srv, "subscribe and redeliver", func() { forEachSession(t, sessions, sessionConn.resume) })
		checkSessionQueueRSS(t, srv, emptyRSS)
	}

	survivor := sessions[0]
	for _, s := range sessions[1:] {
		_ = s.Close()
	}
	_, js := natstest.Connect(t, srv.NATSURL)
	measureStep(t, srv, "purge", func() { waitForSessionMessages(t, js, sessionQueuesPerConn*messagesPerSessionQueue) })
	// The remaining messages must be those of the session that lives on.
	if err := survivor.Confirm(stompclient.New("DISCONNECT"), poll.Timeout); err != nil {
		t.Fatal(err)
	}
	survivor.Conn = rig.Connect(t, srv.TCPAddr).Conn
	if err := survivor.resume(); err != nil {
		t.Error(err)
	}
}

// sessionConn is a connection that subscribes to the sessionQueuesPerConn queues that start at number firstQueue.
type sessionConn struct {
	*stompclient.Conn
	firstQueue int
}

func connectSessions(t *testing.T, srv *testserver.Server) []sessionConn {
	t.Helper()
	sessions := make([]sessionConn, sessionConnCount)
	for i := range sessions {
		sessions[i] = sessionConn{rig.Connect(t, srv.TCPAddr).Conn, i * sessionQueuesPerConn}
	}
	return sessions
}

// forEachSession calls f for all sessions concurrently.
func forEachSession(t *testing.T, sessions []sessionConn, f func(sessionConn) error) {
	t.Helper()
	var group errorGroup
	for _, s := range sessions {
		group.start(func() error { return f(s) })
	}
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
}

func sessionQueueName(queue int) string { return fmt.Sprintf("/queue/updates-user%08d", queue) }

// sessionMessageBody returns the 256-byte body of message n of a queue.
func sessionMessageBody(queue, n int) string { return fmt.Sprintf("%0254d/%d", queue, n) }

func (s sessionConn) subscribeFrame(i int) stompclient.Frame {
	return rig.Subscribe(fmt.Sprint(i), sessionQueueName(s.firstQueue+i), "ack", "client-individual")
}

// subscribe subscribes to empty queues.
func (s sessionConn) subscribe() error {
	for i := range sessionQueuesPerConn {
		if err := s.Confirm(s.subscribeFrame(i), poll.Timeout); err != nil {
			return err
		}
	}
	return nil
}

// resume subscribes to queues whose messages have been delivered before, and receives these messages again.
func (s sessionConn) resume() error {
	for i := range sessionQueuesPerConn {
		if err := s.Send(s.subscribeFrame(i)); err != nil {
			return err
		}
	}
	return s.receive("true")
}

// receive reads all messages of the connection's queues without acking them. It checks their order, and that their
// redelivered header has the given value.
func (s sessionConn) receive(redelivered string) error {
	receivedCounts := make([]int, sessionQueuesPerConn)
	for range sessionQueuesPerConn * messagesPerSessionQueue {
		f, err := s.Expect("MESSAGE", maxSessionReadDelay)
		if err != nil {
			return err
		}
		i, err := strconv.Atoi(f.Get("subscription"))
		if err != nil {
			return err
		}
		if string(f.Body) != sessionMessageBody(s.firstQueue+i, receivedCounts[i]) || f.Get("redelivered") != redelivered {
			return fmt.Errorf("got %s, want message %d with redelivered %q", f, receivedCounts[i], redelivered)
		}
		receivedCounts[i]++
	}
	return nil
}

// fillSessionQueues sends all messages over one connection, as Spring does, and waits until they are stored.
func fillSessionQueues(c *stompclient.Conn) error {
	for n := range messagesPerSessionQueue {
		for queue := range sessionQueueCount - 1 {
			if err := c.Send(rig.Send(sessionQueueName(queue), sessionMessageBody(queue, n))); err != nil {
				return err
			}
		}
		const last = sessionQueueCount - 1
		if err := c.Confirm(rig.Send(sessionQueueName(last), sessionMessageBody(last, n)), poll.Timeout); err != nil {
			return err
		}
	}
	return nil
}

// measureStep calls step, and logs the elapsed time and the server's CPU time.
func measureStep(t *testing.T, srv *testserver.Server, name string, step func()) {
	t.Helper()
	start, startCPU := time.Now(), srv.CPUTime()
	step()
	elapsed, cpu := time.Since(start), srv.CPUTime()-startCPU
	t.Logf("%s: %v, with %v of CPU time (%.3f cores)", name, elapsed.Round(time.Millisecond), cpu, cpu.Seconds()/elapsed.Seconds())
}

// checkSessionQueueRSS checks how much the server's resident memory has grown since it was emptyRSS bytes.
func checkSessionQueueRSS(t *testing.T, srv *testserver.Server, emptyRSS int64) {
	t.Helper()
	bytesPerQueue := func(field string) int64 { return (srv.Memory(t, field) - emptyRSS) / sessionQueueCount }
	rss := bytesPerQueue("VmRSS")
	t.Logf("resident memory per queue: %d bytes, and %d at the peak", rss, bytesPerQueue("VmHWM"))
	if rss > maxSessionQueueRSS {
		t.Errorf("got %d bytes of resident memory per queue, want at most %d", rss, maxSessionQueueRSS)
	}
}

// waitForSessionMessages waits until all session queues together hold no more than want messages.
func waitForSessionMessages(t *testing.T, js jetstream.JetStream, want uint64) {
	t.Helper()
	poll.UntilCleanedUp(t, 5*time.Minute, func() error {
		s, err := js.Stream(t.Context(), sessionqueue.StreamName)
		if err == nil && s.CachedInfo().State.Msgs > want {
			err = fmt.Errorf("%d messages are left, want %d", s.CachedInfo().State.Msgs, want)
		}
		return err
	})
}
