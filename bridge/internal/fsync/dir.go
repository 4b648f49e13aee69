package fsync

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// trackedDir tracks which files of a JetStream directory have been synced to disk. It relies on how JetStream writes:
// only the newest message block file is appended to. Any other file is changed by replacing it with a new file.
type trackedDir struct {
	path       string
	shouldSync func(name string) bool // selects the files that must be synced

	infoAtLastListing os.FileInfo // the directory's metadata at the last listing; nil before the first listing
	// listingValid is true if the cached fileNames can be reused until the directory's metadata changes. It is false
	// after a failed sync. It is also false if the directory had been modified just before it was listed, because a
	// further change might leave the modification time the same.
	listingValid   bool
	fileNames      []string               // the selected files, with the newest block last
	otherNames     []string               // the files that are not selected
	infoAtLastSync map[string]os.FileInfo // the metadata of each file at its last sync, by file name
	// hasSpares is true if the compactionGuard protects each block separately, which is enough only for small ones.
	hasSpares bool

	journal *journal // nil unless the directory holds blocks
	// newestFileID is the file that was the newest block when it was synced fully, so that its name is on disk.
	newestFileID fileID
	// lastGrowth is how many bytes the newest block had gained at its last sync. It needs no lock.
	lastGrowth atomic.Int64
}

// syncError is the error of a failed sync. It means that written data may be lost.
type syncError struct{ error }

// Unwrap returns the error of the system call.
func (e *syncError) Unwrap() error { return e.error }

// isSyncError also counts an I/O error of any other call. When XFS cannot write its log, it fails all later calls, so a
// sync ends before it reaches fsync.
func isSyncError(err error) bool {
	return errors.As(err, new(*syncError)) || errors.Is(err, syscall.EIO)
}

// isUnchanged reports whether a and b describe the same file or directory, with the same size and modification time.
func isUnchanged(a, b os.FileInfo) bool {
	return a != nil && b != nil && os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// isModTimeReliable reports whether a directory's modification time is old enough that the next change is certain to
// update it. Two changes in quick succession can get the same time. The kernel's clock advances in steps of up to 10
// ms, and some file systems store only whole seconds.
func isModTimeReliable(info os.FileInfo, now time.Time) bool {
	age := now.Sub(info.ModTime())
	return age > 3*time.Second || age > 20*time.Millisecond && info.ModTime().Nanosecond() != 0
}

// isListingCurrent reports whether the directory certainly still holds the files in d.fileNames.
func (d *trackedDir) isListingCurrent() bool {
	if !d.listingValid {
		return false
	}
	info, err := os.Stat(d.path)
	return err == nil && isUnchanged(d.infoAtLastListing, info)
}

// filePath returns the path of a file in the directory.
func (d *trackedDir) filePath(name string) string { return d.path + string(filepath.Separator) + name }

// refreshListing updates the cached list of the directory's files, unless the directory is certainly unchanged. It
// reports whether it read the directory again.
func (d *trackedDir) refreshListing() (wasListedAgain bool, err error) {
	now := time.Now()
	info, err := os.Stat(d.path)
	if err != nil || d.listingValid && isUnchanged(d.infoAtLastListing, info) {
		return false, err
	}
	var names []string
	err = withFile(d.path, func(f *os.File) (err error) {
		names, err = f.Readdirnames(-1)
		return err
	})
	if err != nil {
		return false, err
	}
	d.otherNames = slices.DeleteFunc(slices.Clone(names), d.shouldSync)
	d.fileNames = slices.DeleteFunc(names, func(name string) bool { return !d.shouldSync(name) })
	// A consumer's meta files come before o.dat, because a position without them counts as damage after a power cut.
	slices.SortFunc(d.fileNames, func(a, b string) int { return cmp.Or(blockNumber(a)-blockNumber(b), cmp.Compare(a, b)) })
	infoOfRemainingFiles := make(map[string]os.FileInfo, len(names))
	for _, name := range d.fileNames {
		if info := d.infoAtLastSync[name]; info != nil {
			infoOfRemainingFiles[name] = info
		}
	}
	d.infoAtLastListing, d.listingValid, d.infoAtLastSync = info, isModTimeReliable(info, now), infoOfRemainingFiles
	return true, nil
}

// blockNumber returns the number in a block's file name, or 0 for other files. Newer blocks have higher numbers.
func blockNumber(name string) int {
	number, _ := strconv.Atoi(strings.TrimSuffix(name, ".blk")) // 0 if the name is not that of a block
	return number
}

// sync syncs the files that have changed. It reports whether it had to list the directory again, which means that files
// may have been added, renamed or removed.
func (d *trackedDir) sync() (wasListedAgain bool, err error) {
	if wasListedAgain, err = d.refreshListing(); err != nil {
		return false, err
	}
	return wasListedAgain, d.syncListedFiles(wasListedAgain)
}

func (d *trackedDir) syncListedFiles(wasListedAgain bool) error {
	names := d.fileNames
	if !wasListedAgain && len(names) > 0 {
		names = names[len(names)-1:] // No file was added or replaced, so only the newest block can have changed.
	}
	for _, name := range names {
		// JetStream removes a block when all its messages are consumed.
		if err := d.syncFile(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// addTailToJournal reports whether the file that info describes is new or has only grown, and the journal has the new
// bytes.
func (d *trackedDir) addTailToJournal(info os.FileInfo) (isTaken bool) {
	name := info.Name()
	old := d.infoAtLastSync[name]
	id := d.newestFileID
	maxBytes := int64(maxTailBytes)
	if d.hasSpares { // The consumers keep up, so the block will probably be deleted before a checkpoint writes it.
		maxBytes = MaxSmallBlockBytes
	}
	switch {
	case d.journal == nil:
	case os.SameFile(old, info):
		isTaken = info.Size()-old.Size() <= maxBytes && d.journal.addAppend(d.filePath(name), id, old.Size(), info.Size())
	case old == nil && d.hasSpares && id != fileID{}: // The directory is safe once it has had a newest block.
		id = identifyPath(d.filePath(name))
		isTaken = info.Size() <= maxBytes && d.journal.addNewBlock(d.filePath(name), id, info.Size())
	}
	if isTaken {
		d.recordSync(info, id)
	}
	return isTaken
}

// recordSync records that the file id is safe as info describes it, and so is its name.
func (d *trackedDir) recordSync(info os.FileInfo, id fileID) {
	growth := info.Size()
	if old := d.infoAtLastSync[info.Name()]; old != nil {
		growth -= old.Size()
	}
	d.infoAtLastSync[info.Name()] = info
	if info.Name() == d.fileNames[len(d.fileNames)-1] {
		d.newestFileID = id
		d.lastGrowth.Store(growth)
	}
}

// syncFile syncs a file if it has changed since its last sync, or leaves that to the next commit of the journal.
func (d *trackedDir) syncFile(name string) error {
	path := d.filePath(name)
	if info, err := os.Stat(path); err != nil || isUnchanged(d.infoAtLastSync[name], info) || d.addTailToJournal(info) {
		return err
	}
	return withFile(path, func(f *os.File) error {
		// Read the file's size and modification time before syncing it, not afterwards. If the file grows during the
		// sync, the next call then sees a change and syncs the file again.
		info, err := f.Stat()
		if err != nil {
			return err
		}
		id := identifyFile(f)
		if d.journal == nil {
			err = syncFully(f)
		} else {
			err = d.journal.syncDirectly(f, id, id == d.newestFileID && os.SameFile(d.infoAtLastSync[name], info))
		}
		if err == nil {
			d.recordSync(info, id)
		}
		return err
	})
}

// syncFully syncs a file and all its metadata. Unlike syncData, it also covers a rename of the file on ext4 and XFS.
func syncFully(f *os.File) error {
	if err := f.Sync(); err != nil {
		return &syncError{err}
	}
	return nil
}

// SyncDir syncs the entries of a directory, or a file. It is a no-op on Windows, which does not need it.
func SyncDir(path string) error {
	if !SupportedOnThisOS {
		return nil
	}
	return withFile(path, syncFully)
}

// withFile opens a file or directory for reading, calls use, and closes the file.
func withFile(path string, use func(*os.File) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}
