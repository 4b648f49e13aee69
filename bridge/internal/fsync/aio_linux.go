package fsync

import (
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// aio hands the fdatasyncs of many files to the kernel in one call (io_submit(2), Linux 4.18), so that they share one commit of the file
// system's log and one flush of the disk. Goroutines do not achieve that: Go starts another thread only for a call that has blocked for a
// while, so on few cores their calls come one after the other, each with a flush of its own. The zero value is ready, for one goroutine.
type aio struct {
	context uintptr  // 0: none yet
	paths   []string // what was submitted
	open    uintptr  // how many of those are not over
}

// iocb is that of linux/aio_abi.h.
type iocb struct {
	data   uint64
	_      [2]uint32
	opcode uint16
	_      int16
	fd     uint32
	_      [5]uint64
}

// ioEvent is io_event of linux/aio_abi.h.
type ioEvent struct {
	data   uint64
	_      uint64
	result int64
	_      int64
}

// cmdFdatasync is IOCB_CMD_FDSYNC.
const cmdFdatasync = 3

// submit begins to put the content of files on disk, no more than most; await must follow. It leaves out those that it cannot open, and all
// that the kernel does not take: it may be old, or not allow the calls.
//
//nolint:gosec // Package unix has no functions for these calls.
func (a *aio) submit(paths []string) {
	if a.context == 0 {
		// Where it fails io_submit does, too. The single syncs that follow still gain by what is begun here.
		_, _, _ = unix.Syscall(unix.SYS_IO_SETUP, most, uintptr(unsafe.Pointer(&a.context)), 0)
	}
	var calls []*iocb
	for i, path := range paths {
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			continue
		}
		// All have their room on the disk then, before the first commit. What goes wrong is told to the sync.
		_ = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)
		calls = append(calls, &iocb{data: uint64(i), opcode: cmdFdatasync, fd: uint32(fd)})
	}
	taken, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.context, uintptr(len(calls)), uintptr(unsafe.Pointer(unsafe.SliceData(calls))))
	if errno == 0 {
		a.paths, a.open = paths, taken
	}
	for _, call := range calls {
		_ = unix.Close(int(call.fd)) // The kernel keeps the file for its sync.
	}
}

// await returns the indexes of the files that submit has put on disk. An error says that what was written may be lost.
//
//nolint:gosec // Package unix has no functions for these calls.
func (a *aio) await() (synced []int, err error) {
	var events [most]ioEvent
	for a.open > 0 {
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, a.context, a.open, a.open, uintptr(unsafe.Pointer(&events)), 0, 0)
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 { // A sync may have failed, and nobody will be told again.
			a.close()
			return nil, os.NewSyscallError("io_getevents", errno)
		}
		for _, e := range events[:n] {
			if e.result < 0 {
				err = &fs.PathError{Op: "fdatasync", Path: a.paths[e.data], Err: unix.Errno(-e.result)}
			} else {
				synced = append(synced, int(e.data))
			}
		}
		a.open -= n
	}
	return synced, err
}

// close gives back what the kernel holds.
func (a *aio) close() {
	if a.context != 0 {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.context, 0, 0) // Fails only where there is none.
		*a = aio{}
	}
}
