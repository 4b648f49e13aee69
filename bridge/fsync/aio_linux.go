package fsync

import (
	"io/fs"
	"unsafe"

	"golang.org/x/sys/unix"
)

// aio hands the fdatasyncs of many files to the kernel in one call (io_submit(2), Linux 4.18), so that they share one commit of the file
// system's log and one flush of the disk. Goroutines do not achieve that: Go starts another thread only for a call that has blocked for a
// while, so on few cores their calls come one after the other, each with a flush of its own. The zero value is ready, for one goroutine.
type aio struct {
	context uintptr // 0: none yet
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

// syncData puts the content of files on disk, no more than most, and calls done for each, by its index, with nil or a *syncError. It leaves
// out those that it cannot open, and all that the kernel does not take: it may be old, or not allow the calls.
func (a *aio) syncData(paths []string, done func(int, error)) {
	if a.context == 0 {
		if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, most, uintptr(unsafe.Pointer(&a.context)), 0); errno != 0 {
			return
		}
	}
	var calls []*iocb
	for i, path := range paths {
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			continue
		}
		defer unix.Close(fd)
		// All have their room on the disk then, before the first commit. What goes wrong is told to the sync.
		_ = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)
		calls = append(calls, &iocb{data: uint64(i), opcode: cmdFdatasync, fd: uint32(fd)})
	}
	open, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.context, uintptr(len(calls)), uintptr(unsafe.Pointer(unsafe.SliceData(calls))))
	if errno != 0 {
		return
	}
	failed := func(i uint64, err error) {
		done(int(i), &syncError{&fs.PathError{Op: "fdatasync", Path: paths[i], Err: err}})
	}
	var events [most]ioEvent
	for open > 0 {
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, a.context, open, open, uintptr(unsafe.Pointer(&events)), 0, 0)
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 { // One may have failed, and nobody will be told again.
			failed(calls[0].data, errno)
			a.close()
			return
		}
		for _, e := range events[:n] {
			if e.result < 0 {
				failed(e.data, unix.Errno(-e.result))
			} else {
				done(int(e.data), nil)
			}
		}
		open -= n
	}
}

// close gives back what the kernel holds.
func (a *aio) close() {
	if a.context != 0 {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.context, 0, 0) // Fails only where there is none.
		a.context = 0
	}
}
