//go:build !linux && !darwin

package broker

import (
	"math"
	"os"
)

// syncWriteFlag makes the writes to a file synchronous.
const syncWriteFlag = os.O_SYNC

// diskSpace reports unlimited space, because it is not implemented for this platform.
func diskSpace(string) (freeBytes, totalBytes int64, err error) {
	return math.MaxInt64, math.MaxInt64, nil
}
