package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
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
//
// On a directory, the attribute also makes each creation and removal of a file wait for the disk. JetStream does both
// whenever a queue becomes empty, so a queue with few, small blocks gets spares instead. A spare is an empty file that
// has the attribute, and the name under which JetStream would write the compacted block. A block has its spares before
// any of its messages counts as synced, so its next compaction is synchronous whenever it comes.
//
// A compaction uses up a spare, and the next sync provides another. That is soon enough, because JetStream compacts a
// block of up to 2 MiB at most once a minute while it holds messages. For a larger block, the directory gets the
// attribute at the next sync, or when inotify reports that the block is full. To escape the guard, a block would have
// to grow by megabytes and be compacted twice before either of those.

const (
	// syncAttribute is the flag that "chattr +S" sets. New files inherit it from their directory.
	syncAttribute = 0x8
	// maxSmallBlocks is the number of blocks that can have spares. A queue has two while its block is being replaced.
	maxSmallBlocks = 2
)

// tempSuffixes follow a block's number in the names of the files that JetStream renames over that block. The first is
// for a compaction after acks, and the second for a purge.
var tempSuffixes = []string{".new", ".blk.tmp"}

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

// protectBlockDir makes JetStream's compactions of the listed blocks synchronous. It uses spares if mayUseSpares is set
// and the blocks are small. Call it before syncing the blocks, whenever their list may have changed or a block has
// outgrown its spares. It may list the directory again.
func (r *compactionGuard) protectBlockDir(d *trackedDir, mayUseSpares bool) error {
	mayUseSpares = r.watch(d.path) && mayUseSpares
	for {
		hadSpares := d.hasSpares
		if d.hasSpares = mayUseSpares && hasOnlySmallBlocks(d); d.hasSpares {
			if err := createSpares(d); isSyncError(err) {
				return err
			} else if err != nil { // The disk may be full.
				d.hasSpares, mayUseSpares = false, false
			}
		}
		hasChanged, err := setSyncAttribute(d.path, !d.hasSpares)
		if err != nil {
			return err
		}
		if !hasChanged && d.hasSpares == hadSpares {
			break
		}
		// A block may have grown, or a compaction may have begun, before the change took effect.
		d.listingValid = false
		if _, err := d.refreshListing(); err != nil {
			return err
		}
	}
	for _, name := range d.otherNames {
		if !d.hasSpares && tempFileBlockNumber(name) > 0 {
			if err := protectTempFile(d.filePath(name), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	if len(d.fileNames) == 0 {
		return nil
	}
	_, err := setSyncAttribute(d.filePath(d.fileNames[len(d.fileNames)-1]), false)
	return err
}

// watch makes run handle the new blocks in dir, and reports whether that succeeded.
func (r *compactionGuard) watch(dir string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watchedDirs == nil {
		return false
	}
	watchDescriptor, err := unix.InotifyAddWatch(r.fd, dir, unix.IN_CREATE)
	if err == nil {
		r.watchedDirs[watchDescriptor] = dir
	}
	return err == nil
}

// hasOnlySmallBlocks reports whether spares are enough for a directory. They do not cover the keys of encrypted blocks.
func hasOnlySmallBlocks(d *trackedDir) bool {
	return len(d.fileNames) <= maxSmallBlocks && !slices.ContainsFunc(d.fileNames, func(name string) bool {
		return blockNumber(name) == 0 || isLargeBlock(d.filePath(name))
	})
}

func isLargeBlock(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() > MaxSmallBlockBytes
}

// tempFileBlockNumber returns the number of the block that a temporary file would replace, or 0 for other files.
func tempFileBlockNumber(name string) int {
	for _, suffix := range tempSuffixes {
		if number, ok := strings.CutSuffix(name, suffix); ok {
			return blockNumber(number)
		}
	}
	return 0
}

// createSpares gives each listed block its spares. It reuses those of removed blocks, because deleting a file with the
// sync attribute would wait for the disk.
func createSpares(d *trackedDir) error {
	unused := slices.DeleteFunc(slices.Clone(d.otherNames), func(name string) bool {
		number := tempFileBlockNumber(name)
		_, err := os.Stat(d.filePath(blockName(number)))
		return number == 0 || !errors.Is(err, fs.ErrNotExist)
	})
	for _, block := range d.fileNames {
		for _, suffix := range tempSuffixes {
			// An existing file must be neither replaced nor truncated, because JetStream may be writing it.
			path := d.filePath(strings.TrimSuffix(block, ".blk") + suffix)
			if len(unused) > 0 {
				if err := unix.Renameat2(unix.AT_FDCWD, d.filePath(unused[0]), unix.AT_FDCWD, path, unix.RENAME_NOREPLACE); err == nil {
					unused = unused[1:]
				} else if !errors.Is(err, fs.ErrExist) {
					return err
				}
			}
			if err := protectTempFile(path, os.O_CREATE); err != nil {
				return err
			}
		}
	}
	return nil
}

// protectTempFile sets the sync attribute on a temporary file, and syncs what JetStream has written to it before.
func protectTempFile(path string, openFlags int) error {
	f, err := os.OpenFile(path, openFlags, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // Nothing is written.
	if hasChanged, err := setFileSyncAttribute(f, true); err != nil || !hasChanged {
		return err
	}
	if info, err := f.Stat(); err != nil || info.Size() == 0 {
		return err
	}
	return syncData(f)
}

// run waits for inotify to report new block files. It returns when close is called.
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
			if number := blockNumber(event.fileName); isWatched && number > 0 {
				r.wg.Go(func() { handleNewBlock(path, number) }) // This may wait for the disk.
			}
		}
	}
}

// handleNewBlock protects the block that has just become full, and turns off synchronous writes for the new one. After
// an error, the next sync tries again and reports it.
func handleNewBlock(dir string, number int) {
	if isLargeBlock(filepath.Join(dir, blockName(number-1))) {
		_ = enableSyncWrites(dir)
	}
	_, _ = setSyncAttribute(filepath.Join(dir, blockName(number)), false)
}

func blockName(number int) string { return strconv.Itoa(number) + ".blk" }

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

// setSyncAttribute is like setFileSyncAttribute, and a no-op if the file does not exist.
func setSyncAttribute(path string, enable bool) (hasChanged bool, err error) {
	err = withFile(path, func(f *os.File) (err error) {
		hasChanged, err = setFileSyncAttribute(f, enable)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return hasChanged, err
}

// setFileSyncAttribute sets or clears the sync attribute. It is a no-op if that is not supported or not permitted.
func setFileSyncAttribute(f *os.File, enable bool) (hasChanged bool, err error) {
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil && (flags&syncAttribute != 0) != enable {
		err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags^syncAttribute))
		hasChanged = err == nil
	}
	if errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EPERM) || errors.Is(err, errors.ErrUnsupported) {
		return false, nil
	}
	return hasChanged, err
}

// enableSyncWrites makes all writes to files that are later created in dir synchronous.
func enableSyncWrites(dir string) error {
	_, err := setSyncAttribute(dir, true)
	return err
}

// RefusesSyncAttribute tries the sync attribute on an existing file, and reports whether that failed. A Syncer
// cannot protect compacted blocks where the file system lacks the attribute, or where another user owns the files.
func RefusesSyncAttribute(path string) bool {
	_, setErr := setSyncAttribute(path, true)
	wasSet, clearErr := setSyncAttribute(path, false)
	return setErr != nil || clearErr != nil || !wasSet
}
