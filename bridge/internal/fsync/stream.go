package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The subdirectories of a stream's directory.
const (
	blockDirName     = "msgs"
	consumersDirName = "obs"
	batchesDirName   = "batches"
)

// maxConsumerCreationTime is how long a consumer's directory may be unchanged and lack its configuration before the
// Syncer stops expecting it. A crash can leave such a directory behind.
const maxConsumerCreationTime = time.Minute

// QueueStreamPrefix starts the name of each queue's stream.
const QueueStreamPrefix = "Q_"

// MaxSmallBlockBytes is the size up to which the compactionGuard may protect a block with spares.
const MaxSmallBlockBytes = 1 << 20

// trackedStream tracks which files of one JetStream stream are on disk.
type trackedStream struct {
	dir string
	// compactionGuard keeps a power cut from destroying a block file that JetStream has just compacted.
	compactionGuard     *compactionGuard
	lastRequestedSyncAt time.Time // guarded by Syncer.mu; time of the last sync for NotifyWhenSynced

	// assumeInMemoryUntil caches the server's response that this is a memory stream, which has no files to sync. Until
	// this time, the server is not asked again. Only syncAwaitedStream uses the field, so it needs no lock.
	assumeInMemoryUntil time.Time
	// isLost is true once JetStream is known to have written messages to a deleted block. From then on, the files do
	// not match JetStream's state, even if they are restored from a copy.
	isLost atomic.Bool
	// isIdle is true if the stream has been synced, and Syncer.watcher has reported no change since. It is only
	// meaningful while Syncer.backgroundMu is held.
	isIdle atomic.Bool
	// mayHaveRemovedBlocks is true if the list of blocks has changed since Syncer.syncRemovals synced their directory.
	mayHaveRemovedBlocks atomic.Bool

	mu                 sync.Mutex
	configDir          trackedDir             // guarded by mu; the stream's configuration files
	blockDir           trackedDir             // guarded by mu; the message blocks
	blockDirID         fileID                 // guarded by mu; that directory at its last listing
	consumersDir       trackedDir             // guarded by mu; has a subdirectory for each consumer
	consumerDirsByName map[string]*trackedDir // guarded by mu; each consumer's configuration and state, by name
	newestBlock        os.FileInfo            // guarded by mu; the newest message block at the last sync; may be nil
}

// newTrackedStream returns the tracker for the stream in the directory path.
func newTrackedStream(path string, guard *compactionGuard, j *journal) *trackedStream {
	return &trackedStream{
		dir:                path,
		configDir:          trackedDir{path: path, shouldSync: isMetaFile},
		blockDir:           trackedDir{path: filepath.Join(path, blockDirName), shouldSync: isBlockFile, journal: j},
		consumersDir:       trackedDir{path: filepath.Join(path, consumersDirName), shouldSync: isPermanentFile},
		consumerDirsByName: make(map[string]*trackedDir),
		compactionGuard:    guard,
	}
}

// name returns the name of the stream in JetStream.
func (st *trackedStream) name() string { return filepath.Base(st.dir) }

// isPermanentFile reports whether name lacks the suffix ".tmp", which marks a file that is about to be renamed.
func isPermanentFile(name string) bool { return !strings.HasSuffix(name, ".tmp") }

// isMetaFile reports whether a file in a stream's directory holds the stream's configuration. The other entries are
// directories.
func isMetaFile(name string) bool { return strings.HasPrefix(name, "meta.") && isPermanentFile(name) }

// isBlockFile reports whether a file holds messages or their encryption key. JetStream rebuilds the other files in the
// same directory if they are missing.
func isBlockFile(name string) bool {
	return strings.HasSuffix(name, ".blk") || strings.HasSuffix(name, ".key")
}

// isFileListUnchanged reports whether no file was created, replaced or removed since the last complete sync. The caller
// must hold st.mu.
func (st *trackedStream) isFileListUnchanged() bool {
	return st.configDir.isListingCurrent() && st.blockDir.isListingCurrent() && st.consumersDir.isListingCurrent()
}

// hasValidListings reports whether the last sync succeeded, and found no recently modified directory and no consumer
// that JetStream is still creating. The changeWatcher does not see the files of a consumer.
func (st *trackedStream) hasValidListings() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.configDir.listingValid && st.blockDir.listingValid && st.consumersDir.listingValid
}

// statNewestBlockIfChanged returns the file info of the stream's newest known block file if that file has changed since
// its last sync, and has not been replaced. Otherwise it returns nil. The caller must hold st.mu.
func (st *trackedStream) statNewestBlockIfChanged() os.FileInfo {
	names := st.blockDir.fileNames
	if len(names) == 0 {
		return nil
	}
	newestBlock := names[len(names)-1]
	info, err := os.Stat(st.blockDir.filePath(newestBlock))
	if old := st.blockDir.infoAtLastSync[newestBlock]; err != nil || !os.SameFile(old, info) || isUnchanged(old, info) {
		return nil
	}
	return info
}

// sync syncs the stream's changed files. If includeConsumerState is set, it also syncs the consumers' state. It returns
// fs.ErrNotExist if the stream has no directory or no block. The caller must hold st.mu.
func (st *trackedStream) sync(includeConsumerState bool) error {
	err := st.syncChanges(includeConsumerState)
	// A failed sync may have skipped files. Invalidating the directory listings makes the next sync check every file.
	if err != nil {
		st.configDir.listingValid, st.blockDir.listingValid, st.consumersDir.listingValid = false, false, false
	}
	return err
}

func (st *trackedStream) syncChanges(includeConsumerState bool) error {
	if st.isLost.Load() {
		return fs.ErrNotExist
	}
	wasListedAgain, err := st.configDir.refreshListing()
	if err == nil && wasListedAgain {
		err = guardStreamSettings(st.dir)
	}
	if err == nil {
		err = st.configDir.syncListedFiles(wasListedAgain)
	}
	if err != nil {
		return err
	}
	blocksErr := st.syncBlocks()
	if blocksErr != nil && !errors.Is(blocksErr, fs.ErrNotExist) {
		return blocksErr
	}
	if err := st.syncConsumers(includeConsumerState); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if wasListedAgain {
		for _, path := range []string{st.dir, filepath.Dir(st.dir)} {
			if err := SyncDir(path); err != nil {
				return err
			}
		}
	}
	return blocksErr
}

// syncBlocks syncs the changed message blocks. It returns fs.ErrNotExist if there is no block. Even an empty stream has
// a block, because JetStream creates the next block before it removes the last.
func (st *trackedStream) syncBlocks() error {
	d, oldNames := &st.blockDir, st.blockDir.fileNames
	wasListedAgain, err := d.refreshListing()
	if err == nil && wasListedAgain {
		if id := identifyPath(d.path); id != st.blockDirID { // The stream is new, or a purge has replaced the directory.
			d.journal.cancelIfReplaced(d.path, id)
			d.newestFileID = fileID{}
			st.blockDirID = id
		}
		// Without the attribute on its directory, an emptied stream often loses its last sequence in a power cut. A
		// queue can recover from that, because its consumer keeps no position on disk.
		err = st.compactionGuard.protectBlockDir(d, strings.HasPrefix(st.name(), QueueStreamPrefix))
		if !slices.Equal(d.fileNames, oldNames) {
			st.mayHaveRemovedBlocks.Store(true)
		}
	}
	if err == nil {
		err = d.syncListedFiles(wasListedAgain)
	}
	switch {
	case err != nil:
		return err
	case len(d.fileNames) == 0 || !strings.HasSuffix(d.fileNames[len(d.fileNames)-1], ".blk"):
		return fs.ErrNotExist
	case d.hasOutgrownSpares():
		d.listingValid = false
		return st.syncBlocks()
	case wasListedAgain:
		return st.checkNewestBlock()
	}
	return nil
}

// hasOutgrownSpares reports whether the newest block was too large for its spares at its last sync.
func (d *trackedDir) hasOutgrownSpares() bool {
	info := d.infoAtLastSync[d.fileNames[len(d.fileNames)-1]]
	return d.hasSpares && info != nil && info.Size() > MaxSmallBlockBytes
}

// syncConsumers syncs the files of new consumers. If includeConsumerState is set, it also syncs the ack state of
// existing consumers. That is done only at shutdown, because JetStream rewrites the state constantly, and losing an
// update merely causes redeliveries.
func (st *trackedStream) syncConsumers(includeConsumerState bool) error {
	wasListedAgain, err := st.consumersDir.refreshListing()
	if err != nil || !wasListedAgain && !includeConsumerState {
		return err
	}
	previousConsumers := st.consumerDirsByName
	st.consumerDirsByName = make(map[string]*trackedDir, len(st.consumersDir.fileNames))
	for _, name := range st.consumersDir.fileNames {
		d, err := previousConsumers[name], error(nil)
		if d == nil || !d.isCompleteConsumer() || d.isRecreatedConsumer() {
			d, err = st.syncNewConsumer(name)
		} else if includeConsumerState {
			_, err = d.sync()
		}
		if err == nil {
			st.consumerDirsByName[name] = d
		} else if !errors.Is(err, fs.ErrNotExist) { // A consumer that was deleted meanwhile is not an error.
			return err
		}
	}
	return SyncDir(st.consumersDir.path)
}

// isCompleteConsumer reports whether the last sync of d covered both files without which JetStream ignores a consumer.
func (d *trackedDir) isCompleteConsumer() bool {
	return d.infoAtLastSync["meta.inf"] != nil && d.infoAtLastSync["meta.sum"] != nil
}

// isRecreatedConsumer reports whether the consumer in d was deleted, and possibly recreated, since its last sync.
func (d *trackedDir) isRecreatedConsumer() bool {
	info, err := os.Stat(filepath.Join(d.path, "meta.inf"))
	return err != nil || !isUnchanged(d.infoAtLastSync["meta.inf"], info)
}

// syncNewConsumer syncs all files of a consumer that is not tracked yet, and returns its tracker.
func (st *trackedStream) syncNewConsumer(name string) (*trackedDir, error) {
	d := &trackedDir{path: filepath.Join(st.consumersDir.path, name), shouldSync: isPermanentFile}
	if err := guardSettings(d.path); err != nil {
		return nil, err
	}
	if _, err := d.sync(); err != nil {
		return nil, err
	}
	if !d.isCompleteConsumer() && time.Since(d.infoAtLastListing.ModTime()) < maxConsumerCreationTime {
		// JetStream is still writing the files. That does not change consumersDir, so the next sync must look again.
		st.consumersDir.listingValid = false
	}
	return d, SyncDir(d.path)
}
