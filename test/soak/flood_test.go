package soak_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	floodConnCount = 200
	// maxFloodGrowthBytes is how much the server's memory may grow, in bytes, while floodConnCount connections send
	// incomplete frames. A server that allocated each body as soon as it saw the content-length would grow by 800 MiB
	// (200 times limits.body).
	maxFloodGrowthBytes = 160 << 20
)

// TestStatedLengths opens 200 connections that announce bodies they never send, or that send endless headers. The
// server's memory may grow only with the bytes actually sent. Other clients must be served meanwhile, and all
// connections must be released.
// Regression test for traffic-hunter/titan#128.
func TestStatedLengths(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, "--limits-connections", fmt.Sprint(floodConnCount+1), "--limits-connect-timeout", "60s")
	healthyClient := newEchoClient(t, srv)
	openFilesBefore := srv.OpenFileCount(t)
	for _, flood := range []struct {
		name, version, incompleteFrame string
		staysOpen                      bool // staysOpen is true if the server must keep the connection open and wait for the rest of the frame.
	}{
		{"4 GiB", "1.2", "SEND\ndestination:/topic/flood\ncontent-length:4294967296\n\nx", false},
		{"the largest body", "1.2", "SEND\ndestination:/topic/flood\ncontent-length:4194304\n\n" + strings.Repeat("x", 1<<10), true},
		{"the largest body to a queue", "1.2", "SEND\ndestination:/queue/flood\ncontent-length:4194304\n\nx", true},
		{"a header block before CONNECT", "", "CONNECT\n" + strings.Repeat("a:"+strings.Repeat("x", 7<<10)+"\n", 4), true},
		{"an endless header before CONNECT", "", "CONNECT\na:" + strings.Repeat("x", 128<<10), false},
		{"a header block", "1.2", "SEND\n" + strings.Repeat("a:"+strings.Repeat("x", 7<<10)+"\n", 8), true},
		{"endless headers", "1.2", "SEND\n" + strings.Repeat("a:"+strings.Repeat("x", 1<<10)+"\n", 128), false},
	} {
		memoryBefore := resetPeakMemory(t, srv)
		healthyClient.expectServedDuring(t, func() {
			// Wait until the server has closed the connections of the previous flood.
			waitForOpenFilesAtMost(t, srv, openFilesBefore)
			conns := openFloodConns(t, srv, flood.version, []byte(flood.incompleteFrame))
			if flood.staysOpen {
				expectStillOpen(t, conns)
			} else {
				expectLimitErrors(t, conns)
			}
			for _, c := range conns {
				_ = c.Close()
			}
			expectConnectionLimit(t, srv, floodConnCount+1, 1)
		})
		memoryGrowth := srv.Memory(t, "VmHWM") - memoryBefore
		t.Logf("%s: %d MiB more at the peak", flood.name, memoryGrowth>>20)
		if memoryGrowth > maxFloodGrowthBytes {
			t.Errorf("%s: the process grew by %d MiB, want at most %d MiB", flood.name, memoryGrowth>>20, maxFloodGrowthBytes>>20)
		}
	}
	waitForOpenFilesAtMost(t, srv, openFilesBefore)
}

// resetPeakMemory resets the peak memory (VmHWM) of the process and returns its current resident memory.
func resetPeakMemory(t *testing.T, srv *testserver.Server) int64 {
	t.Helper()
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", srv.PID()), []byte("5"), 0); err != nil {
		t.Fatal(err)
	}
	return srv.Memory(t, "VmRSS")
}

// openFloodConns opens floodConnCount connections and writes frameBytes to each. If version is not empty, each
// connection first sends CONNECT for that STOMP version.
func openFloodConns(t *testing.T, srv *testserver.Server, version string, frameBytes []byte) []*stompclient.Conn {
	t.Helper()
	conns := make([]*stompclient.Conn, floodConnCount)
	var group errorGroup
	for i := range conns {
		c, err := stompclient.Dial(srv.TCPAddr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		conns[i] = c
		group.start(func() error {
			if version != "" {
				if _, err := c.Connect(version); err != nil {
					return err
				}
			}
			_ = c.Write(frameBytes) // The server may close the connection before it has read everything.
			return nil
		})
	}
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
	return conns
}

// expectLimitErrors checks that each connection receives an ERROR that names a limit, and is then closed.
func expectLimitErrors(t *testing.T, conns []*stompclient.Conn) {
	t.Helper()
	for i, c := range conns {
		f, err := c.Read(poll.Timeout)
		if err != nil || f.Command != "ERROR" || !strings.Contains(f.Get("message"), "limits.") {
			t.Fatalf("connection %d: got %s (%v), want an ERROR that names a limit", i, f, err)
		}
		if err := c.ExpectClose(poll.Timeout); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}
}

// expectStillOpen checks that each connection accepts one more byte and has received no response.
func expectStillOpen(t *testing.T, conns []*stompclient.Conn) {
	t.Helper()
	for i, c := range conns {
		if err := c.Write([]byte("x")); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		if f, err := c.Read(time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("connection %d: got %s (%v), want silence", i, f, err)
		}
	}
}

// waitForOpenFilesAtMost waits until the process has at most limit open file descriptors.
func waitForOpenFilesAtMost(t *testing.T, srv *testserver.Server, limit int) {
	t.Helper()
	poll.Until(t, func() error {
		if n := srv.OpenFileCount(t); n > limit {
			return fmt.Errorf("%d descriptors, %d before", n, limit)
		}
		return nil
	})
}

// TestSlowloris opens 2,000 sockets that send CONNECT byte by byte or stay silent. The server must close each socket
// after limits.connect_timeout, with an ERROR if the socket has sent any data. Other clients must be served meanwhile,
// and all connections must be released.
func TestSlowloris(t *testing.T) {
	tier.Long(t)
	const socketCount, timeout = 2_000, 2 * time.Second
	srv := testserver.Start(t, "--limits-connections", fmt.Sprint(socketCount+1), "--limits-connect-timeout", timeout.String())
	healthyClient := newEchoClient(t, srv)
	openFilesBefore := srv.OpenFileCount(t)
	healthyClient.expectServedDuring(t, func() {
		socketLifetimes := make([]time.Duration, socketCount)
		var group errorGroup
		for i := range socketCount {
			openedAt := time.Now()
			c, err := stompclient.Dial(srv.TCPAddr)
			if err != nil {
				t.Fatal(err)
			}
			clientSendsData := i%5 != 0
			group.start(func() error {
				defer c.Close()
				if clientSendsData {
					group.start(func() error { return sendConnectSlowly(c) })
				}
				err := expectConnectTimeout(c, clientSendsData)
				socketLifetimes[i] = time.Since(openedAt)
				return err
			})
		}
		if err := group.wait(); err != nil {
			t.Error(err)
		}
		if shortest := slices.Min(socketLifetimes); shortest < timeout {
			t.Errorf("a socket was closed after %v, before limits.connect_timeout %v", shortest, timeout)
		}
		expectConnectionLimit(t, srv, socketCount+1, 1)
	})
	waitForOpenFilesAtMost(t, srv, openFilesBefore)
}

// sendConnectSlowly sends an incomplete CONNECT, one byte every 100 ms, until the connection is closed.
func sendConnectSlowly(c *stompclient.Conn) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for _, b := range []byte("CONNECT\naccept-version:1.2\n") {
		if err := c.Write([]byte{b}); err != nil {
			return nil //nolint:nilerr // The server is expected to close the connection.
		}
		<-tick.C
	}
	return nil
}

// expectConnectTimeout checks that the server closes c. If the client has sent any bytes, an ERROR must come first.
func expectConnectTimeout(c *stompclient.Conn, clientSendsData bool) error {
	if clientSendsData {
		f, err := c.Read(poll.Timeout)
		if err != nil || f.Command != "ERROR" || !strings.Contains(f.Get("message"), "limits.connect_timeout") {
			return unexpectedReadError(f, err, "the ERROR limits.connect_timeout")
		}
	}
	return c.ExpectClose(poll.Timeout)
}
