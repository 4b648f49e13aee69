package natstest

import (
	"os"
	"syscall"
	"testing"
)

// StoreDir uses the in-memory file system at tmpfsDir if it has at least minFreeBytes available.
const (
	tmpfsDir     = "/dev/shm"
	minFreeBytes = 4 << 30
)

// StoreDir returns a temporary directory for a JetStream store, and removes it when the test ends.
//
// The directory is on an in-memory file system if that has enough space. JetStream syncs its files before it confirms a
// transaction and at shutdown. On a busy disk, a sync can take longer than nats.publish_timeout and fail the test.
// Files on the in-memory file system still survive when a server process is killed.
func StoreDir(tb testing.TB) string {
	tb.Helper()
	var fs syscall.Statfs_t
	if err := syscall.Statfs(tmpfsDir, &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < minFreeBytes {
		return tb.TempDir()
	}
	dir, err := os.MkdirTemp(tmpfsDir, "natstomp-test-")
	if err != nil {
		return tb.TempDir()
	}
	tb.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			tb.Error(err)
		}
	})
	return dir
}
