//go:build unix

package broker

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// TestReleaseWithCopiedDescriptor checks that a fork of the host application does not keep the directory locked.
func TestReleaseWithCopiedDescriptor(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		lock, err := lockDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		fd, err := unix.Dup(int(lock.f.Fd()))
		if err := errors.Join(err, lock.release()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(fd) })
	}
}
