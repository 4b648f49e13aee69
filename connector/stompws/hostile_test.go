package stompws_test

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/stompws"
)

// runOnPipe runs test in a synctest bubble. A pipe has no buffer, so the server's writes block until the client reads.
func runOnPipe(t *testing.T, test func(t *testing.T, server *stompws.Conn, client net.Conn)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		socket, client := net.Pipe()
		server := stompws.NewServerConn(socket)
		defer server.Close()
		defer client.Close()
		test(t, server, client)
	})
}

// expectBytes checks the next bytes that the client receives.
func expectBytes(t *testing.T, client io.Reader, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil || string(got) != want {
		t.Fatalf("got %q, %v, want %q", got, err, want)
	}
}

func TestFramesWithoutDataDoNotExtendReadDeadline(t *testing.T) {
	t.Parallel()
	runOnPipe(t, func(t *testing.T, server *stompws.Conn, client net.Conn) {
		go func() { _, _ = io.Copy(io.Discard, client) }()
		noise := clientFrame(fin|opPing, "") + clientFrame(fin|opPong, "") + clientFrame(opText, "") + clientFrame(fin|opContinuation, "")
		clientDone := make(chan struct{})
		go func() {
			defer close(clientDone)
			for range 100 {
				_, _ = io.WriteString(client, noise)
				time.Sleep(300 * time.Millisecond)
			}
		}()
		start := time.Now()
		_ = server.SetReadDeadline(start.Add(10 * time.Second))
		if n, err := server.Read(make([]byte, 32)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != 10*time.Second {
			t.Errorf("got %d, %v after %v, want a timeout after 10s", n, err, time.Since(start))
		}
		_ = client.Close()
		<-clientDone
	})
}

// TestPingsOfClientThatDoesNotRead checks that such a client cannot block Read or make pongs pile up.
func TestPingsOfClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	socket, client := net.Pipe()
	server := stompws.NewServerConn(socket)
	defer server.Close()
	defer client.Close()
	pings := strings.Repeat(clientFrame(fin|opPing, strings.Repeat("p", 100)), 1_000) + clientFrame(fin|opPing, "last")
	go func() { _, _ = io.WriteString(client, pings+clientFrame(fin|opText, "data")) }()
	expectBytes(t, server, "data")
	server.SendCloseFrame(1000, "")
	var output []byte
	for buf := make([]byte, 4096); !strings.HasSuffix(string(output), "\x88\x02\x03\xe8"); {
		n, err := client.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		output = append(output, buf[:n]...)
	}
	if len(output) > 4096 || !strings.Contains(string(output), "\x8a\x04last") {
		t.Errorf("got %d bytes that end in %q, want a few pongs including the last", len(output), output[max(0, len(output)-20):])
	}
}

// TestPongIgnoresExpiredWriteDeadline checks that the deadline of an earlier write does not fail a later pong.
func TestPongIgnoresExpiredWriteDeadline(t *testing.T) {
	t.Parallel()
	runOnPipe(t, func(t *testing.T, server *stompws.Conn, client net.Conn) {
		_ = server.SetWriteDeadline(time.Now().Add(time.Second))
		time.Sleep(time.Minute)
		go func() { _, _ = io.WriteString(client, clientFrame(fin|opPing, "1")+clientFrame(fin|opText, "a")) }()
		expectBytes(t, server, "a")
		expectBytes(t, client, "\x8a\x011")
		synctest.Wait()
		start := time.Now()
		if _, err := server.Write([]byte("\n")); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) > 0 {
			t.Errorf("got %v after %v, want the deadline to apply again", err, time.Since(start))
		}
	})
}

func TestCloseGivesUpOnClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	runOnPipe(t, func(t *testing.T, server *stompws.Conn, _ net.Conn) { expectCloseTimeout(t, server) })
}

// expectCloseTimeout checks that Close gives up after exactly a second on the fake clock.
func expectCloseTimeout(t *testing.T, conn net.Conn) {
	t.Helper()
	start := time.Now()
	if err := conn.Close(); err != nil || time.Since(start) != time.Second {
		t.Errorf("got %v after %v, want nil after 1s", err, time.Since(start))
	}
}

// TestWriteFailsAfterPeerClose matters for ack:auto, because a browser discards messages after its close frame.
func TestWriteFailsAfterPeerClose(t *testing.T) {
	t.Parallel()
	runOnPipe(t, func(t *testing.T, server *stompws.Conn, client net.Conn) {
		go func() { _, _ = io.WriteString(client, closeFrame(1001, "")) }()
		if _, err := server.Read(make([]byte, 32)); !errors.Is(err, io.EOF) {
			t.Errorf("Read: got %v, want EOF", err)
		}
		expectBytes(t, client, "\x88\x02\x03\xe9")
		if _, err := server.Write([]byte("\n")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Write: got %v, want %v", err, net.ErrClosed)
		}
	})
}

// TestCloseFrameReachesClientThatKeepsSending checks that the server does not reset the socket after a violation.
func TestCloseFrameReachesClientThatKeepsSending(t *testing.T) {
	t.Parallel()
	runOnPipe(t, func(t *testing.T, server *stompws.Conn, client net.Conn) {
		go func() {
			_, _ = io.Copy(io.Discard, server)
			_ = server.Close()
		}()
		_, _ = io.WriteString(client, "\x81\x00")
		expectBytes(t, client, "\x88\x2d\x03\xeaframes from client to server must be masked")
		if _, err := client.Write(make([]byte, 100_000)); err != nil {
			t.Errorf("the server closed the socket with unread input: %v", err)
		}
	})
}
