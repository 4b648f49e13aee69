//go:build !linux

package fsync

import (
	"os"
	"sync/atomic"
)

// syncData syncs a file to disk.
func syncData(f *os.File) error { return syncFully(f) }

// Files are not identified on this platform, so the journal is never used.
func identifyFile(*os.File) fileID { return fileID{} }
func identifyPath(string) fileID   { return fileID{} }

func readFromFile(string, fileID, []byte, int64) bool { return false }
func openFile(string, fileID) *os.File                { return nil }
func reserveSpace(*os.File, int64) error              { return nil }
func dirSyncCoversNewFiles(string) bool               { return false }

// asyncSyncer is a no-op on this platform. See aio_linux.go.
type asyncSyncer struct{}

func (*asyncSyncer) submitSyncs([]string, bool) {}

func (*asyncSyncer) awaitSyncs() ([]int, error) { return nil, nil }

func (*asyncSyncer) close() {}

// changeWatcher cannot detect file changes on this platform, so the Syncer checks all streams every time. See
// watch_linux.go.
type changeWatcher struct{}

func (*changeWatcher) watch(unchanged *atomic.Bool, _ string, _ ...string) { unchanged.Store(false) }

func (*changeWatcher) readChanges() {}

func (*changeWatcher) close() {}

// IsOnRAMFileSystem reports whether a directory is on a RAM file system. On this platform it always returns false.
func IsOnRAMFileSystem(string) (bool, error) { return false, nil }

// DropPageCache is a no-op on this platform. Only Linux is known to keep serving unwritten pages from its cache
// after a failed fsync.
func DropPageCache(string) error { return nil }

// hasOpenDeletedBlock always returns false on this platform. See deleted_linux.go.
func hasOpenDeletedBlock(string) bool { return false }

// compactionGuard is a no-op on this platform. See rewrite_linux.go.
type compactionGuard struct{}

func newCompactionGuard() *compactionGuard { return &compactionGuard{} }

func (*compactionGuard) protectBlockDir(*trackedDir, bool) error { return nil }

func (*compactionGuard) close() {}

func enableSyncWrites(string) error { return nil }

func setSyncAttribute(string, bool) (bool, error) { return false, nil }

func protectTempFile(string, int) error { return nil }

// RefusesSyncAttribute always returns false on this platform, where the attribute is not used.
func RefusesSyncAttribute(string) bool { return false }
