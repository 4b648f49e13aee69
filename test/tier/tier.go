// Package tier assigns tests to the three test targets of the Makefile.
//
//   - make test runs with -short. Its tests are fast and deterministic: they assert order and content, and never how
//     much time has passed.
//   - make test-full runs with the race detector, and adds the tests that call [Full].
//   - make test-long runs without the race detector, and adds the tests that call [Long]. It sets TEST_LONG=1.
package tier

import (
	"os"
	"testing"
)

// Full skips the test under -short. Call it in a test that waits for more than half a second, runs for more than two
// seconds, or checks that something does not happen too early.
func Full(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("runs in make test-full and make test-long")
	}
}

// Long skips the test unless TEST_LONG=1 is set. Call it in load, soak and kill tests, and in tests that put an upper
// bound on elapsed time.
func Long(tb testing.TB) {
	tb.Helper()
	if !IsLong() {
		tb.Skip("runs in make test-long (TEST_LONG=1)")
	}
}

// IsLong reports whether the tests run in the long tier. It must be called after the flags are parsed.
func IsLong() bool { return os.Getenv("TEST_LONG") == "1" && !testing.Short() }

// Pick returns the value for the current tier, such as a number of messages or kills. It must be called after the flags
// are parsed.
func Pick[T any](short, full, long T) T {
	switch {
	case testing.Short():
		return short
	case IsLong():
		return long
	}
	return full
}
