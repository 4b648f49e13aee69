//go:build linux || darwin

package broker

import (
	"math"

	"golang.org/x/sys/unix"
)

// syncWriteFlag makes the writes to a file synchronous. Unlike O_SYNC, it does not also write the file's timestamps.
const syncWriteFlag = unix.O_DSYNC

// diskSpace returns the bytes available to this process on the disk that holds dir, and the disk's total size. It
// returns an error if dir is not writable.
func diskSpace(dir string) (freeBytes, totalBytes int64, err error) {
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return 0, 0, err
	}
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, err
	}
	freeBytes, totalBytes = spaceFromStatfs(&s)
	return freeBytes, totalBytes, nil
}

// spaceFromStatfs converts the result of statfs to bytes. A RAM file system without a size limit reports zero blocks,
// which counts as unlimited.
func spaceFromStatfs(s *unix.Statfs_t) (freeBytes, totalBytes int64) {
	if s.Blocks == 0 {
		return math.MaxInt64, math.MaxInt64
	}
	return int64(s.Bavail) * int64(s.Bsize), int64(s.Blocks) * int64(s.Bsize)
}
