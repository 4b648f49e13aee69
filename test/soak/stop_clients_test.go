package soak_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// stopWithin is DESIGN section 8.
const stopWithin = 10 * time.Second

// TestStopWithAllKindsOfClients stops the server by SIGTERM while clients do what they like: some do not read, some are
// half way through a frame, some have open transactions or hold messages. It exits with 0 in time; who reads sees his
// receipts and then just the end, no ERROR; and every message that was not acknowledged comes back.
func TestStopWithAllKindsOfClients(t *testing.T) {
	srv := testserver.Start(t)
	const each, holders = 20, 10
	producer := rig.Connect(t, srv.TCPAddr)
	fill(t, producer, "/queue/held", holders*each, 100)

	var polite []*rig.Client
	for range holders {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/held", "ack", "client", "prefetch-count", fmt.Sprint(each)))
		for range each {
			c.ExpectFrame("MESSAGE")
		}
		polite = append(polite, c)
	}
	deafen(t, srv, producer, 5)
	for i := range 10 {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendFrameWithReceipt(rig.Send("/queue/never", "in a transaction", "transaction", "t"))
		polite = append(polite, c)
		half := rig.Connect(t, srv.TCPAddr)
		half.SendRaw("SEND\ndestination:/queue/never\nreceipt:half\ncontent-length:100000\n\n" + strings.Repeat("x", 1+i*1000))
		polite = append(polite, half)
	}
	mute, err := net.Dial("tcp", srv.TCPAddr) // It never says a word.
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	closed := make(chan error, 1)
	ws := openWebSocket(t, srv)
	go func() {
		_, _, err := ws.Read(t.Context())
		closed <- err
	}()

	begun := time.Now()
	if err := srv.Stop(); err != nil { // It says so if the exit code is not 0.
		t.Fatal(err)
	}
	took := time.Since(begun)
	t.Logf("stopped in %v", took)
	if took > stopWithin {
		t.Errorf("the stop took %v, want at most %v", took, stopWithin)
	}
	for i, c := range polite {
		if f, err := c.Read(poll.Timeout); !errors.Is(err, io.EOF) {
			t.Errorf("client %d got %s (%v), want just the end", i, f, err)
		}
	}
	var ce websocket.CloseError
	if err := <-closed; !errors.As(err, &ce) || ce.Code != websocket.StatusGoingAway || ce.Reason != "server shutting down" {
		t.Errorf("the WebSocket ended with %v, want 1001", err)
	}

	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	next := rig.Connect(t, srv.TCPAddr)
	next.SendFrameWithReceipt(rig.Subscribe("n", "/queue/held", "ack", "auto"))
	for number := 1; number <= holders*each; number++ {
		f := next.ExpectFrame("MESSAGE")
		if _, got, err := parsePayload(f.Body); err != nil || got != number || f.Get("redelivered") != "true" {
			t.Fatalf("got %s (%v), want message %d, flagged", f, err, number)
		}
	}
	next.SendFrameWithReceipt(rig.Subscribe("never", "/queue/never", "ack", "auto"))
	next.SendFrame(rig.Send("/queue/never", "the first"))
	next.ExpectMessage("the first")
}

// deafen connects clients that do not read and have more to read than their sockets take.
func deafen(t *testing.T, srv *testserver.Server, producer *rig.Client, count int) {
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
		deaf := rig.NewClient(t, stompclient.NewConn(c))
		deaf.Login()
		deaf.SendFrameWithReceipt(rig.Subscribe("t", "/topic/deaf"))
	}
	body := strings.Repeat("x", 1<<20)
	for range 12 { // Less than limits.pending_bytes.
		producer.SendFrameWithReceipt(rig.Send("/topic/deaf", body))
	}
}

// openWebSocket connects a client whose close frame is seen.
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
