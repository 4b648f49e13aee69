package fsync

import (
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// asyncSyncer syncs many files with one call of io_submit(2), which supports fdatasync since Linux 4.18. The files then
// share one file system journal commit and one disk flush.
//
// One goroutine per file would not achieve that. Go starts another thread only after a system call has blocked for a
// while. On a machine with few cores, the syncs would therefore run one after another, each with its own flush.
//
// The zero value is ready to use. It is not safe for concurrent use.
type asyncSyncer struct {
	aioContextID     uintptr  // the kernel's AIO context; 0 until the first call of submitSyncs
	submittedPaths   []string // the files of the last call of submitSyncs
	pendingSyncCount uintptr  // number of submitted syncs that have not finished
}

// iocb describes one asynchronous I/O request. It mirrors struct iocb in linux/aio_abi.h.
type iocb struct {
	pathIndex uint64
	_         [2]uint32
	opcode    uint16
	_         int16
	fd        uint32
	_         [5]uint64
}

// ioEvent holds the result of one asynchronous I/O request. It mirrors struct io_event in linux/aio_abi.h.
type ioEvent struct {
	pathIndex     uint64
	_             uint64
	syscallResult int64
	_             int64
}

// The AIO opcodes, which the kernel calls IOCB_CMD_FSYNC and IOCB_CMD_FDSYNC.
const cmdFsync, cmdFdatasync = 2, 3

// submitSyncs starts syncing up to maxParallelSyncs files. The caller must then call awaitSyncs. submitSyncs skips
// files that it cannot open, and syncs that the kernel rejects because it is too old or forbids the call. If isFull is
// set, the syncs are like syncFully, and otherwise like syncData.
//
//nolint:gosec // Package unix has no functions for these calls.
func (a *asyncSyncer) submitSyncs(paths []string, isFull bool) {
	if a.aioContextID == 0 {
		// An error from io_setup is ignored. io_submit then fails too, and the Syncer falls back to syncing each file
		// separately.
		_, _, _ = unix.Syscall(unix.SYS_IO_SETUP, maxParallelSyncs, uintptr(unsafe.Pointer(&a.aioContextID)), 0)
	}
	opcode := uint16(cmdFdatasync)
	if isFull {
		opcode = cmdFsync
	}
	var requests []*iocb
	for i, path := range paths {
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			continue
		}
		// Start writing every file to disk before any sync is submitted. The file system then allocates space for all
		// files before its first journal commit, so one commit covers them all. A write error is reported by the sync.
		_ = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)
		requests = append(requests, &iocb{pathIndex: uint64(i), opcode: opcode, fd: uint32(fd)})
	}
	submittedCount, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.aioContextID, uintptr(len(requests)), uintptr(unsafe.Pointer(unsafe.SliceData(requests))))
	if errno == 0 {
		a.submittedPaths, a.pendingSyncCount = paths, submittedCount
	}
	for _, request := range requests {
		// The kernel keeps its own reference to the file until the sync is done, so the descriptor can be closed now.
		_ = unix.Close(int(request.fd))
	}
}

// awaitSyncs waits for the submitted syncs and returns the indexes of the paths that are now on disk. An error means
// that written data may be lost.
//
//nolint:gosec // Package unix has no functions for these calls.
func (a *asyncSyncer) awaitSyncs() (syncedIndexes []int, err error) {
	var events [maxParallelSyncs]ioEvent
	for a.pendingSyncCount > 0 {
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, a.aioContextID, a.pendingSyncCount, a.pendingSyncCount, uintptr(unsafe.Pointer(&events)), 0, 0)
		if errno == unix.EINTR {
			continue
		}
		// If io_getevents failed, it is unknown whether the syncs succeeded. Repeating them would not help, because the
		// kernel reports a write error only once. Treat the syncs as failed.
		if errno != 0 {
			a.close()
			return nil, os.NewSyscallError("io_getevents", errno)
		}
		for _, e := range events[:n] {
			if e.syscallResult < 0 {
				err = &fs.PathError{Op: "fdatasync", Path: a.submittedPaths[e.pathIndex], Err: unix.Errno(-e.syscallResult)}
			} else {
				syncedIndexes = append(syncedIndexes, int(e.pathIndex))
			}
		}
		a.pendingSyncCount -= n
	}
	return syncedIndexes, err
}

// close releases the kernel's AIO context.
func (a *asyncSyncer) close() {
	if a.aioContextID != 0 {
		// io_destroy fails only if the context does not exist, in which case there is nothing to release.
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.aioContextID, 0, 0)
		*a = asyncSyncer{}
	}
}
