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

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// standstill is how long the process is stopped: longer than everything that clients are given in this test.
const standstill = 8 * time.Second

// TestStandstill stops the process for a while by SIGSTOP, as a moved machine does. Nobody may be late for what he did in
// time meanwhile: send heart-beats, read, finish his CONNECT, answer a request, acknowledge. Who really is silent goes.
func TestStandstill(t *testing.T) {
	srv := testserver.Start(t, "--limits-heartbeat", "1s", "--limits-write-stall", "4s", "--limits-connect-timeout", "4s")
	var clients sync.WaitGroup
	defer clients.Wait()
	over := make(chan struct{})
	defer close(over)
	onTCP := rig.Connect(t, srv.TCPAddr, "heart-beat", "2000,0")
	clients.Go(func() { beat(t, onTCP, over) })
	ws, err := stompclient.DialWebSocket(srv.WebSocketURL)
	if err != nil {
		t.Fatal(err)
	}
	onWebSocket := rig.NewClient(t, ws)
	onWebSocket.Login("heart-beat", "2000,0")
	clients.Go(func() { beat(t, onWebSocket, over) })

	worker := rig.Connect(t, srv.TCPAddr)
	worker.SendFrameWithReceipt(rig.Subscribe("w", "/queue/jobs", "ack", "client-individual", "x-ack-wait", "4000"))

	conn, _ := natstest.Connect(t, srv.NATSURL)
	asked := make(chan *nats.Msg, 1)
	if _, err := conn.ChanSubscribe("stomp.query.slow", asked); err != nil {
		t.Fatal(err)
	}
	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
	requester := rig.Connect(t, srv.TCPAddr)
	requester.SendFrameWithReceipt(rig.Subscribe("r", "/reply/r"))

	// From here on the clients' times run, so what takes long comes first.
	slow, read := behind(t, srv)
	silent := rig.Connect(t, srv.TCPAddr, "heart-beat", "2000,0")
	worker.SendFrame(rig.Send("/queue/jobs", "job"))
	job := worker.ExpectMessage("job").Get("ack")
	requester.SendFrame(rig.Send("/query/slow", "?", "reply-to", "/reply/r", "timeout", "4000"))
	request := <-asked
	half := dialHalf(t, srv)

	signal(t, srv, syscall.SIGSTOP)
	poll.Until(t, func() error { return stands(srv.PID()) })
	go read()
	worker.SendFrame(stompclient.New("ACK", "id", job, "receipt", "done"))
	half.SendRaw("\n\x00")
	if err := errors.Join(request.Respond([]byte("!")), conn.FlushTimeout(10*time.Millisecond)); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("got %v of a server that stands still, want %v", err, nats.ErrTimeout)
	}
	time.Sleep(standstill) // That is the test.
	signal(t, srv, syscall.SIGCONT)

	requester.ExpectMessage("!")
	worker.ExpectReceipt("done")
	half.ExpectFrame("CONNECTED")
	if err := silent.ExpectClose(poll.Timeout); err != nil {
		t.Errorf("the silent client: %v", err)
	}
	if err := <-slow; err != nil {
		t.Errorf("the slow reader: %v", err)
	}
	for i, c := range []*rig.Client{onTCP, onWebSocket} {
		c.SendWithReceipt("BEGIN", "transaction", fmt.Sprint(i))
	}
	if got := strings.Count(srv.WaitForLog(t, "client.timeout"), "client.timeout"); got != 1 {
		t.Errorf("%d clients were silent, want 1", got)
	}
	worker.SendWithReceipt("DISCONNECT") // Else it gets the next message first.
	next := rig.Connect(t, srv.TCPAddr)
	next.SendFrameWithReceipt(rig.Subscribe("n", "/queue/jobs", "ack", "client"))
	next.SendFrame(rig.Send("/queue/jobs", "next"))
	next.ExpectMessage("next") // The job was done.
	if strings.Contains(srv.Log(), "client.slow") {
		t.Error("a client that reads is called slow")
	}
}

func signal(t *testing.T, srv *testserver.Server, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(srv.PID(), s); err != nil {
		t.Fatal(err)
	}
}

// stands says that every thread of a process has stopped.
func stands(pid int) error {
	states, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, path := range states {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		// The state follows the name, which is in brackets.
		if _, state, _ := strings.Cut(string(text), ") "); !strings.HasPrefix(state, "T") {
			return fmt.Errorf("%s: %s", path, text)
		}
	}
	return err
}

// beat sends heart-beats until over is closed.
func beat(t *testing.T, c *rig.Client, over <-chan struct{}) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := c.Write([]byte("\n")); err != nil {
				t.Errorf("a client that sent its heart-beats was closed: %v", err)
				return
			}
		case <-over:
			return
		}
	}
}

// dialHalf sends a CONNECT without its end.
func dialHalf(t *testing.T, srv *testserver.Server) *rig.Client {
	t.Helper()
	nc, err := net.Dial("tcp", srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	c := rig.NewClient(t, stompclient.NewConn(nc))
	c.SendRaw("CONNECT\naccept-version:1.2\nhost:x\n")
	return c
}

// behind connects a subscriber for whom more waits than its socket takes. It reads all of that once read is called, and result
// tells how it went.
func behind(t *testing.T, srv *testserver.Server) (result <-chan error, read func()) {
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
	const messages, size = 12, 1 << 20 // Less than limits.pending_bytes.
	publisher := rig.Connect(t, srv.TCPAddr)
	for range messages {
		publisher.SendFrameWithReceipt(rig.Send("/topic/much", strings.Repeat("x", size)))
	}
	ended := make(chan error, 1)
	return ended, func() {
		got, err := int64(0), nc.SetReadDeadline(time.Now().Add(standstill+poll.Timeout))
		if err == nil {
			got, err = io.CopyN(io.Discard, nc, messages*size)
		}
		if err != nil {
			err = fmt.Errorf("after %d octets: %w", got, err)
		}
		ended <- err
	}
}
