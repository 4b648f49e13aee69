package listen_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// singleConnListener is a listener whose Accept always returns nc.
type singleConnListener struct {
	net.Listener
	nc net.Conn
}

func (l singleConnListener) Accept() (net.Conn, error) { return l.nc, nil }

// newPipeWithStallTimeout returns a connection with a stall timeout of 10 s, and its peer.
func newPipeWithStallTimeout(t *testing.T) (nc, peer net.Conn) {
	t.Helper()
	inner, peer := net.Pipe()
	nc, err := listen.WithStallTimeout(singleConnListener{nc: inner}, 10*time.Second).Accept()
	if err != nil {
		t.Fatal(err)
	}
	if !listen.HasStallTimeout(nc) || listen.HasStallTimeout(peer) {
		t.Error("only the accepted connection should have a stall timeout")
	}
	return nc, peer
}

// TestStall checks that a write may take any time while the peer keeps reading, and that the connection is closed when
// the peer stops.
func TestStall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nc, peer := newPipeWithStallTimeout(t)
		go func() {
			for buf := make([]byte, 1); ; {
				time.Sleep(9 * time.Second)
				if n, _ := peer.Read(buf); n == 0 || buf[0] == '.' {
					return
				}
			}
		}()
		if n, err := nc.Write([]byte("a slow one.")); n != 11 || err != nil {
			t.Errorf("got %d, %v", n, err)
		}
		// The stall timeout applies only during a write, so an idle connection must stay open.
		time.Sleep(time.Hour)
		go func() { _, _ = io.CopyN(io.Discard, peer, 3) }()
		start := time.Now()
		n, err := nc.Write([]byte("nobody"))
		if took := time.Since(start); n != 3 || !errors.Is(err, os.ErrDeadlineExceeded) || took < 20*time.Second || took > 20100*time.Millisecond {
			t.Errorf("got %d, %v after %v", n, err, took)
		}
		if _, err := peer.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the connection is open: %v", err)
		}
	})
}

// TestStallAndDeadlines checks that SetDeadline still works on a connection with a stall timeout. An expired deadline
// must fail the write but keep the connection open. The deadline may be set before or during the write.
func TestStallAndDeadlines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nc, peer := newPipeWithStallTimeout(t)
		defer peer.Close()
		defer nc.Close()
		expectWriteTimeout := func(name string, want time.Duration) {
			t.Helper()
			start := time.Now()
			if n, err := nc.Write([]byte("x")); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != want {
				t.Errorf("%s: got %d, %v after %v", name, n, err, time.Since(start))
			}
		}
		setDeadline := func(at time.Time) {
			t.Helper()
			if err := nc.SetDeadline(at); err != nil {
				t.Fatal(err)
			}
		}
		setDeadline(time.Now().Add(3 * time.Second))
		expectWriteTimeout("a deadline", 3*time.Second)
		expectWriteTimeout("an expired deadline", 0)
		go func() {
			time.Sleep(2 * time.Second)
			setDeadline(time.Unix(1, 0))
		}()
		setDeadline(time.Time{})
		expectWriteTimeout("a deadline set during the write", 2*time.Second)
		setDeadline(time.Time{})
		go func() { _, _ = io.CopyN(io.Discard, peer, 1) }()
		if n, err := nc.Write([]byte("x")); n != 1 || err != nil {
			t.Errorf("after clearing the deadline: got %d, %v", n, err)
		}
	})
}
