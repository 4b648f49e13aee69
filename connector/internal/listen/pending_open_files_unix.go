//go:build unix

package listen

import (
	"math"
	"syscall"
)

// openFileLimit returns how many files the process may open.
func openFileLimit() uint64 {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxUint64
	}
	return uint64(limit.Cur) //nolint:unconvert // The field is signed on some systems.
}
