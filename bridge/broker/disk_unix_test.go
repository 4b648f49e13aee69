//go:build linux || darwin

package broker

import (
	"errors"
	"math"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSpaceFromStatfs(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name       string
		statfs     unix.Statfs_t
		free, size int64
	}{
		{"full", unix.Statfs_t{Bsize: 4096, Blocks: 10}, 0, 40_960},
		{"partly free", unix.Statfs_t{Bsize: 4096, Blocks: 10, Bavail: 2}, 8_192, 40_960},
		{"ramfs, and tmpfs with size=0", unix.Statfs_t{Bsize: 4096}, math.MaxInt64, math.MaxInt64},
	} {
		if free, size := spaceFromStatfs(&tt.statfs); free != tt.free || size != tt.size {
			t.Errorf("%s: got %d free of %d, want %d of %d", tt.name, free, size, tt.free, tt.size)
		}
	}
}

// TestHeldDiskSpaceIsNotFree checks that space for a transaction stays reserved although it is not written yet.
func TestHeldDiskSpaceIsNotFree(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.Mkdir(jetStreamDir(dir), 0o700)
	disk, monitorErr := newDiskMonitor(dir)
	freeBytes, _, spaceErr := diskSpace(dir)
	if err := errors.Join(err, monitorErr, spaceErr); err != nil {
		t.Fatal(err)
	}
	b, size := &Broker{disk: disk}, int(min(freeBytes/3*2, math.MaxInt))
	release, err := b.HoldDiskSpace(size)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.HoldDiskSpace(size); !errors.Is(err, ErrStoreUnavailable) {
		t.Errorf("holding the same space again: got %v, want %v", err, ErrStoreUnavailable)
	}
	release()
	if err := b.ReserveDiskSpace(size); err != nil {
		t.Errorf("after the release: %v", err)
	}
}
