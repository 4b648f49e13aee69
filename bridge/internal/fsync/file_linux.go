package fsync

import (
	"bytes"
	"errors"
	"fmt"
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

// reserveSpace extends a file to size bytes, which can then be written even if the disk is full.
func reserveSpace(f *os.File, size int64) error { return unix.Fallocate(int(f.Fd()), 0, 0, size) }

// dirSyncCoversNewFiles reports whether the sync of a directory below dir is known to keep its new files in a power
// cut, although without their content. ext4 without its own journal would write their names, but not their inodes.
func dirSyncCoversNewFiles(dir string) bool {
	var (
		fileSystem unix.Statfs_t
		info       unix.Stat_t
	)
	if unix.Statfs(dir, &fileSystem) != nil || unix.Stat(dir, &info) != nil {
		return false
	}
	if fileSystem.Type == unix.XFS_SUPER_MAGIC {
		return true
	}
	number := uint64(info.Dev) //nolint:unconvert // The type depends on the architecture.
	device, _ := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(number), unix.Minor(number)))
	task, err := os.ReadFile("/sys/fs/ext4/" + filepath.Base(device) + "/journal_task")
	return err == nil && !bytes.HasPrefix(task, []byte("<none>"))
}

// identifyFile and identifyPath return the zero fileID after an error.
func identifyFile(f *os.File) fileID  { return identify(int(f.Fd()), "") }
func identifyPath(path string) fileID { return identify(unix.AT_FDCWD, path) }

func identify(fd int, path string) (id fileID) {
	var s unix.Statx_t
	if unix.Statx(fd, path, unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &s) != nil {
		return fileID{}
	}
	if id.inode = s.Ino; s.Mask&unix.STATX_BTIME != 0 {
		id.createdAt = s.Btime.Sec*1e9 + int64(s.Btime.Nsec)
	}
	return id
}

// readFromFile fills data from path if that is the file id, and reports whether it succeeded. os.Open would need five
// more system calls.
func readFromFile(path string, id fileID, data []byte, offset int64) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NOATIME, 0)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(fd) }() // Nothing was written.
	n, err := unix.Pread(fd, data, offset)
	return err == nil && n == len(data) && identify(fd, "") == id
}

// openFile opens path for reading if that is the file id, and otherwise returns nil. Reads do not change its inode.
func openFile(path string, id fileID) *os.File {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOATIME, 0)
	if err == nil && identifyFile(f) != id {
		_ = f.Close() // Nothing was written.
		return nil
	}
	return f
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
