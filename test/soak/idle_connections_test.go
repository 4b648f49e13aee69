package soak_test

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	idleConnectionCount   = 10_000
	idleHeartbeatInterval = 10 * time.Second
	idleDuration          = 2 * time.Minute
)

// TestIdleConnectionMemory checks the resident memory of idle connections, each with a topic of its own and heart-beats
// in both directions. No connection may be dropped.
func TestIdleConnectionMemory(t *testing.T) {
	tier.Long(t)
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	rig.RunInSubprocess(t, "tcp", func(t *testing.T) {
		checkIdleConnectionMemory(t, 16<<10, func(srv *testserver.Server) (*stompclient.Conn, error) {
			return stompclient.Dial(srv.TCPAddr)
		})
	})
	rig.RunInSubprocess(t, "websocket", func(t *testing.T) {
		checkIdleConnectionMemory(t, 18<<10, func(srv *testserver.Server) (*stompclient.Conn, error) {
			return stompclient.DialWebSocket(srv.WebSocketURL)
		})
	})
}

func checkIdleConnectionMemory(t *testing.T, maxBytesEach int64, dial func(*testserver.Server) (*stompclient.Conn, error)) {
	t.Helper()
	srv := startOnOneCore(t, "--limits-connections", "0")
	before := srv.Memory(t, "VmRSS")
	bytesEach := func(field string) int64 { return (srv.Memory(t, field) - before) / idleConnectionCount }
	var clients errorGroup
	started := time.Now()
	for i := range idleConnectionCount {
		c, err := dial(srv)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		interval := idleHeartbeatInterval.Milliseconds()
		if _, err := c.Connect("1.2", "heart-beat", fmt.Sprintf("%d,%d", interval, interval)); err != nil {
			t.Fatal(err)
		}
		if err := c.Confirm(stompclient.New("SUBSCRIBE", "id", "sub-0", "destination", idleTopic(i)), poll.Timeout); err != nil {
			t.Fatal(err)
		}
		clients.start(func() error { return idleUntilMessage(c) })
	}
	t.Logf("connected in %v: %d bytes each", time.Since(started).Round(time.Millisecond), bytesEach("VmRSS"))
	cpuBefore := srv.CPUTime()
	time.Sleep(idleDuration)
	got := bytesEach("VmRSS")
	t.Logf("after %v: %d bytes each, %d at the peak, %v of CPU time", idleDuration, got, bytesEach("VmHWM"), srv.CPUTime()-cpuBefore)
	if got > maxBytesEach {
		t.Errorf("each connection takes %d bytes, want at most %d", got, maxBytesEach)
	}
	publisher := rig.Connect(t, srv.TCPAddr)
	for i := range idleConnectionCount {
		publisher.Publish(idleTopic(i), "done")
	}
	if err := clients.wait(); err != nil {
		t.Error(err)
	}
}

func idleTopic(i int) string { return fmt.Sprint("/topic/idle.", i) }

// startOnOneCore starts a server that uses one core, and moves the test process to another.
func startOnOneCore(t *testing.T, args ...string) (srv *testserver.Server) {
	t.Helper()
	if _, err := testserver.Binary(); err != nil { // Build the binary first, so that the compiler can use all cores.
		t.Fatal(err)
	}
	coreLayout, err := testserver.StartOnServerCore(func() error {
		srv = testserver.Start(t, args...)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(coreLayout)
	return srv
}

// idleUntilMessage exchanges heart-beats with the server until a MESSAGE arrives.
func idleUntilMessage(c *stompclient.Conn) error {
	for deadline := time.Now().Add(3 * idleDuration); time.Now().Before(deadline); {
		heartbeatsBefore := c.HeartbeatCount()
		_, err := c.Expect("MESSAGE", idleHeartbeatInterval)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		if c.HeartbeatCount() == heartbeatsBefore {
			return fmt.Errorf("no heart-beat for %v", idleHeartbeatInterval)
		}
		if err := c.Write([]byte("\n")); err != nil {
			return err
		}
	}
	return errors.New("no MESSAGE")
}
