package cluster_test

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	diskSize = 1 << 30
	// shutdownIoctl is both EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN. With the flag withoutFlush, the file system drops
	// all data and metadata that it has not written yet.
	shutdownIoctl = 0x8004587d
	withoutFlush  = 2
)

// disk is a file system in an image file. It needs root.
type disk struct{ image, dir string }

// newDisk mounts an empty disk with ext4 until the test ends.
func newDisk(t *testing.T) *disk {
	t.Helper()
	return newDiskWith(t, "ext4")
}

// newDiskWith is like newDisk, for the file system "ext4" or "xfs".
func newDiskWith(t *testing.T, fileSystem string) *disk {
	t.Helper()
	d := &disk{image: filepath.Join(natstest.StoreDir(t), "image"), dir: t.TempDir()}
	must(t, os.WriteFile(d.image, nil, 0o600))
	must(t, os.Truncate(d.image, diskSize))
	if fileSystem == "xfs" {
		run(t, "mkfs.xfs", "-q", d.image)
	} else {
		run(t, "mkfs.ext4", "-q", "-m", "0", d.image)
	}
	run(t, "mount", "-o", "loop", d.image, d.dir)
	// Unmounting also detaches the loop device. If the test process was killed, a node may still be using the disk.
	runAtExit(t, `mountpoint -q "$0" && { fsfreeze --unfreeze "$0"; umount --lazy "$0"; }`, d.dir)
	return d
}

// writeBack writes each file to the disk with the given probability, and then commits the file system's own journal.
// The kernel may do both at any time.
func (d *disk) writeBack(t *testing.T, probability float64) {
	t.Helper()
	// Errors are expected, because a running node removes files.
	_ = filepath.WalkDir(d.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || rand.Float64() >= probability {
			return nil
		}
		if file, err := os.Open(path); err == nil {
			defer file.Close()
			must(t, unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER))
		}
		return nil
	})
	unrelated, err := os.CreateTemp(d.dir, "unrelated")
	must(t, err)
	must(t, errors.Join(unrelated.Sync(), unrelated.Close()))
}

// cutPower discards everything that has not been synced. The disk is unusable until restorePower.
func (d *disk) cutPower(t *testing.T) {
	t.Helper()
	dir, err := os.Open(d.dir)
	must(t, err)
	defer dir.Close()
	must(t, unix.IoctlSetPointerInt(int(dir.Fd()), shutdownIoctl, withoutFlush))
}

// restorePower mounts the disk again. No process may be using it.
func (d *disk) restorePower(t *testing.T) {
	t.Helper()
	run(t, "umount", d.dir)
	run(t, "mount", "-o", "loop", d.image, d.dir)
}

// fill takes all free space except freeBytes, until free is called.
func (d *disk) fill(t *testing.T, freeBytes int64) {
	t.Helper()
	ballast, err := os.OpenFile(filepath.Join(d.dir, "ballast"), os.O_WRONLY|os.O_CREATE, 0o600)
	must(t, err)
	defer ballast.Close()
	info, err := ballast.Stat()
	must(t, err)
	var stat unix.Statfs_t
	must(t, unix.Statfs(d.dir, &stat))
	if size := int64(stat.Bavail)*stat.Bsize - freeBytes; size > 0 {
		if err := unix.Fallocate(int(ballast.Fd()), 0, info.Size(), size); !errors.Is(err, unix.ENOSPC) {
			must(t, err)
		}
	}
}

func (d *disk) free(t *testing.T) {
	t.Helper()
	must(t, os.Remove(filepath.Join(d.dir, "ballast")))
}

// TestPowerCutAfterKill checks that a starting node syncs what its killed predecessor has written. A replica that was
// catching up continues after those messages, and would never fetch them again.
func TestPowerCutAfterKill(t *testing.T) {
	if !*disksFlag {
		t.Skip("make powercut runs this")
	}
	d, routes := newDisk(t), testnet.FreeAddresses(t, 3)
	srv := testserver.StartClusterNodeInDir(t, d.dir, "a", routes[0], routes)
	testserver.WaitUntilReady(t, srv,
		testserver.StartClusterNode(t, "b", routes[1], routes), testserver.StartClusterNode(t, "c", routes[2], routes))
	rig.Connect(t, srv.TCPAddr).PublishWithReceipt("/queue/a", "hello")
	path := filepath.Join(natstest.StreamDir(d.dir, rig.QueueStream("a")), "msgs", "1.blk")
	poll.True(t, "the block is empty", func() bool { info, err := os.Stat(path); return err == nil && info.Size() > 0 })
	// As after a catch-up, a snapshot covers the message. A new copy of its block is not synced.
	must(t, srv.Stop())
	want, err := os.ReadFile(path)
	must(t, errors.Join(err, os.Remove(path), os.WriteFile(path, want, 0o600), srv.Restart()))
	must(t, syscall.Kill(srv.PID(), syscall.SIGSTOP))
	d.cutPower(t)
	srv.Kill()
	d.restorePower(t)
	if got, err := os.ReadFile(path); !bytes.Equal(got, want) {
		t.Errorf("got %d bytes and the error %v, want %d bytes", len(got), err, len(want))
	}
}

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
