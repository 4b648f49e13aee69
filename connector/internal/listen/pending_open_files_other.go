//go:build !unix

package listen

import "math"

// openFileLimit returns the largest value, because this system has no limit on the open files of a process.
func openFileLimit() uint64 { return math.MaxUint64 }
