//go:build !linux

package natstest

import "testing"

// StoreDir returns a temporary directory for a JetStream store, and removes it when the test ends.
func StoreDir(tb testing.TB) string {
	tb.Helper()
	return tb.TempDir()
}
