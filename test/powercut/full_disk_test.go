//go:build linux

package powercut

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestShortLackOfResources acks the last message of a queue while no file can be created. The node must exit when the
// shortage is over, so that its service manager restarts it.
func TestShortLackOfResources(t *testing.T) {
	for name, exhaust := range map[string]func(*testing.T, *testserver.Server) (release func() error){
		"disk space": fillDisk, "file descriptors": takeFileDescriptors,
	} {
		t.Run(name, func(t *testing.T) {
			srv := startServerOnSimulatedDisk(t, "xfs", "fsync").srv
			c := rig.Connect(t, srv.TCPAddr)
			c.PublishWithReceipt("/queue/kept", "kept")
			c.PublishWithReceipt("/queue/orders", "last")
			c.SendFrame(rig.Subscribe("s", "/queue/orders", "ack", "client"))
			last := c.ExpectFrame("MESSAGE")
			release := exhaust(t, srv)
			c.SendCommand("ACK", "id", last.Get("ack"), "receipt", "r")
			srv.WaitForLog(t, "Critical write error")
			if err := release(); err != nil {
				t.Fatal(err)
			}
			_ = c.Close()
			poll.True(t, "the node has not exited", srv.HasExited)
			srv.Kill()
			if err := srv.Restart(); err != nil {
				t.Fatal(err)
			}
			c = rig.Connect(t, srv.TCPAddr)
			c.PublishWithReceipt("/queue/orders", "next")
			c.SendFrame(rig.Subscribe("s", "/queue/kept"))
			c.ExpectMessage("kept")
		})
	}
}

// fillDisk creates ever smaller files until not even an empty one fits.
func fillDisk(t *testing.T, srv *testserver.Server) (release func() error) {
	t.Helper()
	dir := filepath.Join(srv.StoreDir(), "ballast")
	err := os.Mkdir(dir, 0o700)
	for i, size := 0, int64(512<<20); err == nil; i++ {
		var f *os.File
		if f, err = os.Create(filepath.Join(dir, strconv.Itoa(i))); err == nil {
			for size > 0 && unix.Fallocate(int(f.Fd()), 0, 0, size) != nil {
				size /= 2
			}
			err = f.Close()
		}
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	return func() error { return os.RemoveAll(dir) }
}

func takeFileDescriptors(t *testing.T, srv *testserver.Server) (release func() error) {
	t.Helper()
	var limit unix.Rlimit
	err := unix.Prlimit(srv.PID(), unix.RLIMIT_NOFILE, nil, &limit)
	if err = errors.Join(err, unix.Prlimit(srv.PID(), unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}, nil)); err != nil {
		t.Fatal(err)
	}
	return func() error {
		if err := unix.Prlimit(srv.PID(), unix.RLIMIT_NOFILE, &limit, nil); !errors.Is(err, syscall.ESRCH) {
			return err
		}
		return nil // The node has already exited.
	}
}
