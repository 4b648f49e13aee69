package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// syncData puts the content of a file on disk. Its times may be old there: to write them costs as much again.
func syncData(path string) error {
	return with(path, func(f *os.File) error {
		err := unix.Fdatasync(int(f.Fd()))
		for errors.Is(err, unix.EINTR) {
			err = unix.Fdatasync(int(f.Fd()))
		}
		if err != nil {
			return &syncError{&fs.PathError{Op: "fdatasync", Path: path, Err: err}}
		}
		return nil
	})
}

// InMemory says that the files of a directory are in memory, so that nothing makes them durable.
func InMemory(dir string) (bool, error) {
	kind, err := fileSystem(dir)
	return kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC, err
}

func fileSystem(dir string) (int64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return int64(s.Type) & 0xffffffff, nil //nolint:unconvert // It has 32 bits elsewhere.
}

// Reread has the files below dir read from the disk, before a server begins with them. After a sync that failed the system still shows
// what was written, as if it were on disk. What waits to be written stays.
func Reread(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return with(path, func(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) })
	})
}
