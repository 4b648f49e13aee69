package soak_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// pauseDuration is how long the process is paused. It exceeds every client timeout in TestProcessPause.
const pauseDuration = 8 * time.Second

// TestProcessPause pauses the server with SIGSTOP, as a VM migration would. During the pause, clients send heart-beats,
// read, complete a CONNECT, reply to a request and ack a message. The test checks that none of these clients times out,
// and that a client that really is silent is disconnected.
func TestProcessPause(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, "--limits-heartbeat", "1s", "--limits-write-stall", "4s", "--limits-connect-timeout", "4s")
	var clients sync.WaitGroup
	defer clients.Wait()
	stop := make(chan struct{})
	defer close(stop)
	tcpClient := rig.Connect(t, srv.TCPAddr, "heart-beat", "2000,0")
	clients.Go(func() { sendHeartbeats(t, tcpClient, stop) })
	ws, err := stompclient.DialWebSocket(srv.WebSocketURL)
	if err != nil {
		t.Fatal(err)
	}
	webSocketClient := rig.NewClient(t, ws)
	webSocketClient.Login("heart-beat", "2000,0")
	clients.Go(func() { sendHeartbeats(t, webSocketClient, stop) })

	queueConsumer := rig.Connect(t, srv.TCPAddr)
	queueConsumer.SendFrameWithReceipt(rig.Subscribe("w", "/queue/jobs", "ack", "client-individual", "x-ack-wait", "4000"))

	conn, _ := natstest.Connect(t, srv.NATSURL)
	requests := make(chan *nats.Msg, 1)
	if _, err := conn.ChanSubscribe("stomp.query.slow", requests); err != nil {
		t.Fatal(err)
	}
	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
	requester := rig.Connect(t, srv.TCPAddr)
	requester.SendFrameWithReceipt(rig.Subscribe("r", "/reply/r"))

	// Set up the lagging subscriber first, because that is slow. The clients below have timeouts that start as soon as
	// they connect, and these must not expire before the server is paused.
	readResult, startReading := connectLaggingSubscriber(t, srv)
	silentClient := rig.Connect(t, srv.TCPAddr, "heart-beat", "2000,0")
	queueConsumer.SendFrame(rig.Send("/queue/jobs", "job"))
	jobAckID := queueConsumer.ExpectMessage("job").Get("ack")
	requester.SendFrame(rig.Send("/query/slow", "?", "reply-to", "/reply/r", "timeout", "4000"))
	request := <-requests
	connectingClient := dialWithIncompleteConnect(t, srv)

	sendSignal(t, srv, syscall.SIGSTOP)
	poll.Until(t, func() error { return checkProcessSuspended(srv.PID()) })
	go startReading()
	queueConsumer.SendFrame(stompclient.New("ACK", "id", jobAckID, "receipt", "done"))
	connectingClient.SendRaw("\n\x00")
	if err := errors.Join(request.Respond([]byte("!")), conn.FlushTimeout(10*time.Millisecond)); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("got %v from a paused server, want %v", err, nats.ErrTimeout)
	}
	time.Sleep(pauseDuration)
	sendSignal(t, srv, syscall.SIGCONT)

	requester.ExpectMessage("!")
	queueConsumer.ExpectReceipt("done")
	connectingClient.ExpectFrame("CONNECTED")
	if err := silentClient.ExpectClose(poll.Timeout); err != nil {
		t.Errorf("the silent client: %v", err)
	}
	if err := <-readResult; err != nil {
		t.Errorf("the slow reader: %v", err)
	}
	for i, c := range []*rig.Client{tcpClient, webSocketClient} {
		c.SendWithReceipt("BEGIN", "transaction", fmt.Sprint(i))
	}
	if got := strings.Count(srv.WaitForLog(t, "client.timeout"), "client.timeout"); got != 1 {
		t.Errorf("%d clients were silent, want 1", got)
	}
	queueConsumer.SendWithReceipt("DISCONNECT") // Disconnect the first consumer, so that the next job can only go to nextConsumer.
	nextConsumer := rig.Connect(t, srv.TCPAddr)
	nextConsumer.SendFrameWithReceipt(rig.Subscribe("n", "/queue/jobs", "ack", "client"))
	nextConsumer.SendFrame(rig.Send("/queue/jobs", "next"))
	nextConsumer.ExpectMessage("next") // If the server had missed the first job's ACK, it would redeliver that job here instead.
	if strings.Contains(srv.Log(), "client.slow") {
		t.Error("a client that reads was logged as slow")
	}
}

func sendSignal(t *testing.T, srv *testserver.Server, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(srv.PID(), s); err != nil {
		t.Fatal(err)
	}
}

// checkProcessSuspended returns an error unless every thread of the process is stopped.
func checkProcessSuspended(pid int) error {
	statFiles, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, path := range statFiles {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		// In the /proc stat file, the thread's state follows the command name in parentheses. "T" means stopped.
		if _, state, _ := strings.Cut(string(text), ") "); !strings.HasPrefix(state, "T") {
			return fmt.Errorf("%s: %s", path, text)
		}
	}
	return err
}

// sendHeartbeats sends heart-beats until stop is closed.
func sendHeartbeats(t *testing.T, c *rig.Client, stop <-chan struct{}) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := c.Write([]byte("\n")); err != nil {
				t.Errorf("a client that sent its heart-beats was closed: %v", err)
				return
			}
		case <-stop:
			return
		}
	}
}

// dialWithIncompleteConnect opens a connection and sends a CONNECT frame without its end.
func dialWithIncompleteConnect(t *testing.T, srv *testserver.Server) *rig.Client {
	t.Helper()
	nc, err := net.Dial("tcp", srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	c := rig.NewClient(t, stompclient.NewConn(nc))
	c.SendRaw("CONNECT\naccept-version:1.2\nhost:x\n")
	return c
}

// connectLaggingSubscriber connects a subscriber and publishes more data than its socket can hold. Calling startReading
// makes the subscriber read all the data and send the outcome to result.
func connectLaggingSubscriber(t *testing.T, srv *testserver.Server) (result <-chan error, startReading func()) {
	t.Helper()
	nc, err := net.Dial("tcp", srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	c := rig.NewClient(t, stompclient.NewConn(nc))
	c.Login()
	c.SendFrameWithReceipt(rig.Subscribe("t", "/topic/much"))
	// The 12 MiB stay below limits.pending_bytes, so the server does not disconnect the subscriber as too slow.
	const messages, size = 12, 1 << 20
	publisher := rig.Connect(t, srv.TCPAddr)
	for range messages {
		publisher.SendFrameWithReceipt(rig.Send("/topic/much", strings.Repeat("x", size)))
	}
	done := make(chan error, 1)
	return done, func() {
		got, err := int64(0), nc.SetReadDeadline(time.Now().Add(pauseDuration+poll.Timeout))
		if err == nil {
			got, err = io.CopyN(io.Discard, nc, messages*size)
		}
		if err != nil {
			err = fmt.Errorf("after %d bytes: %w", got, err)
		}
		done <- err
	}
}
