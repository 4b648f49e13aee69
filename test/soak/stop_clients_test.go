package soak_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestStopWithAllKindsOfClients sends SIGTERM while clients are not reading, are in the middle of a frame, have open
// transactions or have unacked messages. The server must exit with status 0. Clients that are reading must see
// the connection close without an ERROR. All unacked messages must be redelivered after a restart.
func TestStopWithAllKindsOfClients(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	const unackedPerConsumer, consumerCount = 20, 10
	producer := rig.Connect(t, srv.TCPAddr)
	fillQueue(t, producer, "/queue/held", consumerCount*unackedPerConsumer, 100)

	var readingClients []*rig.Client
	for range consumerCount {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/held", "ack", "client", "prefetch-count", fmt.Sprint(unackedPerConsumer)))
		for range unackedPerConsumer {
			c.ExpectFrame("MESSAGE")
		}
		readingClients = append(readingClients, c)
	}
	connectStalledSubscribers(t, srv, producer, 5)
	for i := range 10 {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendFrameWithReceipt(rig.Send("/queue/never", "in a transaction", "transaction", "t"))
		readingClients = append(readingClients, c)
		partialFrameClient := rig.Connect(t, srv.TCPAddr)
		partialFrameClient.SendRaw("SEND\ndestination:/queue/never\nreceipt:half\ncontent-length:100000\n\n" + strings.Repeat("x", 1+i*1000))
		readingClients = append(readingClients, partialFrameClient)
	}
	silentConn, err := net.Dial("tcp", srv.TCPAddr) // This client never sends anything.
	if err != nil {
		t.Fatal(err)
	}
	defer silentConn.Close()
	wsReadErr := make(chan error, 1)
	ws := openWebSocket(t, srv)
	go func() {
		_, _, err := ws.Read(t.Context())
		wsReadErr <- err
	}()

	if err := srv.Stop(); err != nil { // Stop returns an error if the exit status is not 0.
		t.Fatal(err)
	}
	for i, c := range readingClients {
		if f, err := c.Read(poll.Timeout); !errors.Is(err, io.EOF) {
			t.Errorf("client %d got %s (%v), want EOF", i, f, err)
		}
	}
	var closeErr websocket.CloseError
	if err := <-wsReadErr; !errors.As(err, &closeErr) || closeErr.Code != websocket.StatusGoingAway || closeErr.Reason != "server shutting down" {
		t.Errorf("the WebSocket ended with %v, want 1001", err)
	}

	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	nextConsumer := rig.Connect(t, srv.TCPAddr)
	nextConsumer.SendFrameWithReceipt(rig.Subscribe("n", "/queue/held", "ack", "auto"))
	for number := 1; number <= consumerCount*unackedPerConsumer; number++ {
		f := nextConsumer.ExpectFrame("MESSAGE")
		if got, err := parsePayload(f.Body); err != nil || got != number || f.Get("redelivered") != "true" {
			t.Fatalf("got %s (%v), want message %d, flagged", f, err, number)
		}
	}
	nextConsumer.SendFrameWithReceipt(rig.Subscribe("never", "/queue/never", "ack", "auto"))
	nextConsumer.SendFrame(rig.Send("/queue/never", "the first"))
	nextConsumer.ExpectMessage("the first")
}

// connectStalledSubscribers connects count subscribers that do not read, and publishes more than their sockets can
// hold.
func connectStalledSubscribers(t *testing.T, srv *testserver.Server, producer *rig.Client, count int) {
	t.Helper()
	for range count {
		c, err := net.Dial("tcp", srv.TCPAddr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if err := c.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
			t.Fatal(err)
		}
		stalledClient := rig.NewClient(t, stompclient.NewConn(c))
		stalledClient.Login()
		stalledClient.SendFrameWithReceipt(rig.Subscribe("t", "/topic/deaf"))
	}
	body := strings.Repeat("x", 1<<20)
	for range 12 { // The 12 MiB stay below limits.pending_bytes, so the server does not disconnect the subscribers as too slow.
		producer.SendFrameWithReceipt(rig.Send("/topic/deaf", body))
	}
}

// openWebSocket opens a STOMP session on a raw WebSocket, so that the test can inspect the close frame.
func openWebSocket(t *testing.T, srv *testserver.Server) *websocket.Conn {
	t.Helper()
	ws, _, err := websocket.Dial(t.Context(), srv.WebSocketURL, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ws.CloseNow() })
	if err := ws.Write(t.Context(), websocket.MessageText, []byte("CONNECT\naccept-version:1.2\nhost:x\n\n\x00")); err != nil {
		t.Fatal(err)
	}
	if _, text, err := ws.Read(t.Context()); err != nil || !strings.HasPrefix(string(text), "CONNECTED\n") {
		t.Fatalf("got %q, %v", text, err)
	}
	return ws
}
