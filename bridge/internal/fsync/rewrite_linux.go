package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/bridge/network"
)

// JetStream compacts a message block file when more than half of it has been consumed. It writes a new file, renames
// the new file over the old block, and syncs it only later. The file system may persist the rename before the contents,
// so a power cut can destroy all messages of the block, however old they are. This includes ext4: it starts to write
// the contents at the rename, but with its default option dioread_nolock, it does not wait for them.
//
// This package therefore sets the sync attribute (chattr +S) on the directory of the blocks. New files inherit the
// attribute, which makes writes to them synchronous. Ordinary new blocks do not need the attribute and would be slow
// with it. The attribute is therefore cleared on such a block when inotify reports its creation, or at the next sync.

// syncAttribute is the flag that "chattr +S" sets. New files inherit it from their directory.
const syncAttribute = 0x8

// compactionGuard keeps a power cut from destroying a message block file that JetStream has just compacted. It does so
// by making the writes to the compacted file synchronous. It is safe for concurrent use.
type compactionGuard struct {
	fd      int      // the file descriptor of the inotify instance
	inotify *os.File // the inotify(7) instance; nil if none was available
	wg      sync.WaitGroup

	mu          sync.Mutex
	watchedDirs map[int]string // guarded by mu; the watched directories by watch descriptor; nil after close
}

// newCompactionGuard starts a compactionGuard, which keeps a power cut from destroying a block file that JetStream has
// just compacted. The caller must close it.
func newCompactionGuard() *compactionGuard {
	if network.Simulated != nil { // The test's fake clock would stand still while run waits for events.
		return &compactionGuard{}
	}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return &compactionGuard{}
	}
	r := &compactionGuard{fd: fd, inotify: os.NewFile(uintptr(fd), "inotify"), watchedDirs: make(map[int]string)}
	r.wg.Go(r.run)
	return r
}

// protectBlockDir makes JetStream's compactions in a stream's block directory synchronous, by setting the sync
// attribute (chattr +S) on the directory. Ordinary appends must stay fast, so protectBlockDir clears the attribute on
// the newest block file and watches the directory for new ones. Call it whenever the directory is new or its list of
// blocks may have changed.
func (r *compactionGuard) protectBlockDir(blockDir *trackedDir) error {
	r.mu.Lock()
	if r.watchedDirs != nil {
		// The inotify watch is only an optimization, so an error is ignored. Without the watch, writes to a new block
		// file stay synchronous, and therefore slow, until the next sync clears the file's sync attribute.
		if watchDescriptor, err := unix.InotifyAddWatch(r.fd, blockDir.path, unix.IN_CREATE); err == nil {
			r.watchedDirs[watchDescriptor] = blockDir.path
		}
	}
	r.mu.Unlock()
	if err := enableSyncWrites(blockDir.path); err != nil || len(blockDir.fileNames) == 0 {
		return err
	}
	return setSyncAttribute(blockDir.filePath(blockDir.fileNames[len(blockDir.fileNames)-1]), false)
}

// run waits for inotify to report new block files, and turns off synchronous writes for each of them. It returns when
// close is called.
func (r *compactionGuard) run() {
	buffer := make([]byte, 4096)
	for {
		n, err := r.inotify.Read(buffer)
		if err != nil {
			return
		}
		for event := range parseInotifyEvents(buffer[:n]) {
			r.mu.Lock()
			path, isWatched := r.watchedDirs[event.watchDescriptor]
			if event.mask&unix.IN_IGNORED != 0 { // The directory was removed.
				delete(r.watchedDirs, event.watchDescriptor)
			}
			r.mu.Unlock()
			if isWatched && strings.HasSuffix(event.fileName, ".blk") {
				// If clearing the attribute fails, the next sync tries again and reports the error.
				_ = setSyncAttribute(filepath.Join(path, event.fileName), false)
			}
		}
	}
}

// close stops watching for new blocks. protectBlockDir can still be called afterwards.
func (r *compactionGuard) close() {
	r.mu.Lock()
	r.watchedDirs = nil
	r.mu.Unlock()
	if r.inotify != nil {
		_ = r.inotify.Close() // An inotify descriptor has no data to flush, so the error is ignored.
	}
	r.wg.Wait()
}

// setSyncAttribute sets or clears the sync attribute. It is a no-op if the file does not exist, or if the attribute
// is not supported or not permitted.
func setSyncAttribute(path string, enable bool) error {
	err := withFile(path, func(f *os.File) error {
		oldFlags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
		newFlags := oldFlags &^ syncAttribute
		if enable {
			newFlags |= syncAttribute
		}
		if err == nil && newFlags != oldFlags {
			err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(newFlags))
		}
		if errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EPERM) {
			return nil
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// enableSyncWrites makes all writes to files that are later created in dir synchronous.
func enableSyncWrites(dir string) error { return setSyncAttribute(dir, true) }

// RefusesSyncAttribute tries the sync attribute on an existing file, and reports whether that failed. A Syncer
// cannot protect compacted blocks where the file system lacks the attribute, or where another user owns the files.
func RefusesSyncAttribute(path string) bool {
	var flags uint32
	err := errors.Join(setSyncAttribute(path, true), withFile(path, func(f *os.File) (err error) {
		flags, err = unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
		return err
	}), setSyncAttribute(path, false))
	return err != nil || flags&syncAttribute == 0
}
