//go:build linux || darwin

package broker

import (
	"math"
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
