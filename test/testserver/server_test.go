package testserver_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

// TestKillAndRestart checks that Restart after Kill starts a new process on the same store.
func TestKillAndRestart(t *testing.T) {
	t.Parallel()
	s := testserver.Start(t)
	nc, err := nats.Connect(s.NATSURL, nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
	c := rig.Connect(t, s.TCPAddr)
	if err := c.Send(stompclient.New("SEND", "destination", "/queue/a", "receipt", "r").WithBody([]byte("kept"))); err != nil {
		t.Fatal(err)
	}
	c.ExpectFrame("RECEIPT")
	pid := s.PID()
	s.Kill()
	s.Kill() // A second Kill has no effect.
	if err := c.ExpectClose(poll.Timeout); err != nil {
		t.Error(err)
	}
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
	if s.PID() == pid {
		t.Errorf("process id: got %d again", pid)
	}
	c = rig.Connect(t, s.TCPAddr)
	if err := c.Send(stompclient.New("SUBSCRIBE", "destination", "/queue/a", "id", "1")); err != nil {
		t.Fatal(err)
	}
	if got, want := string(c.ExpectFrame("MESSAGE").Body), "kept"; got != want {
		t.Errorf("body: got %q, want %q", got, want)
	}
	if got, want := strings.Count(s.Log(), "ready\n"), 2; got != want {
		t.Errorf("starts in the log: got %d, want %d", got, want)
	}
}

// TestStop checks that Terminate closes client connections, and that Stop may be called twice.
func TestStop(t *testing.T) {
	t.Parallel()
	s, err := testserver.Launch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := rig.Connect(t, s.TCPAddr)
	if err := s.Terminate(); err != nil {
		t.Error(err)
	}
	if err := c.ExpectClose(poll.Timeout); err != nil {
		t.Error(err)
	}
	for range 2 { // A second Stop has no effect.
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	}
}

// TestStopReportsUnexpectedExit checks that Stop returns an error if the process was killed from outside.
func TestStopReportsUnexpectedExit(t *testing.T) {
	t.Parallel()
	s, err := testserver.Launch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := rig.Connect(t, s.TCPAddr)
	if err := syscall.Kill(s.PID(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := c.ExpectClose(poll.Timeout); err != nil {
		t.Error(err)
	}
	if err := s.Stop(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("got %v, want it to say that the process was killed", err)
	}
}

// TestLaunchReportsStartupError checks that the error of Launch includes natstomp's own message.
func TestLaunchReportsStartupError(t *testing.T) {
	t.Parallel()
	_, err := testserver.Launch(t.TempDir(), "--limits-headers", "many")
	if err == nil || !strings.Contains(err.Error(), "limits.headers") {
		t.Errorf("got %v, want the error message about limits.headers", err)
	}
}
