package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// syncData syncs the contents of a file with fdatasync. A full fsync would also write the file's timestamps, at twice
// the cost.
func syncData(f *os.File) error {
	err := unix.Fdatasync(int(f.Fd()))
	for errors.Is(err, unix.EINTR) {
		err = unix.Fdatasync(int(f.Fd()))
	}
	if err != nil {
		return &syncError{&fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}}
	}
	return nil
}

// IsOnRAMFileSystem reports whether dir is on a RAM file system, where syncing cannot make files durable.
func IsOnRAMFileSystem(dir string) (bool, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return false, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	fsType := int64(s.Type) & 0xffffffff //nolint:unconvert // The type of s.Type depends on the architecture.
	return fsType == unix.TMPFS_MAGIC || fsType == unix.RAMFS_MAGIC, nil
}

// DropPageCache evicts the files below dir from the page cache. Call it before the server starts.
//
// After a failed sync, Linux keeps serving the data from the cache, although that data never reached the disk. Evicting
// it makes the server read what is really on disk. Pages that are still waiting to be written are not evicted.
func DropPageCache(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return withFile(path, func(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) })
	})
}
