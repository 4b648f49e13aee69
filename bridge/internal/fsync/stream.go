package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// stream tracks which files of one JetStream stream are on disk.
type stream struct {
	dir string
	// compactionGuard keeps a power cut from destroying a block file that JetStream has just compacted. It is nil on
	// file systems such as ext4, which do not have this problem.
	compactionGuard *compactionGuard
	lastRoundAt     time.Time // guarded by Syncer.mu; when the stream was last synced for a caller of Wait

	// inMemoryUntil caches the server's response that this is a memory stream, which has no files to sync. Until this
	// time, the server is not asked again. Only syncAwaitedStream uses the field, so it needs no lock.
	inMemoryUntil time.Time

	mu           sync.Mutex
	configFiles  trackedDir             // guarded by mu; the stream's configuration files
	blocks       trackedDir             // guarded by mu; the message blocks
	consumersDir trackedDir             // guarded by mu; has a subdirectory for each consumer
	consumers    map[string]*trackedDir // guarded by mu; each consumer's configuration and state, by name
}

// newStream returns the tracker for the stream in the directory path.
func newStream(path string, guard *compactionGuard) *stream {
	return &stream{
		dir:             path,
		configFiles:     trackedDir{path: path, shouldSync: isMetaFile},
		blocks:          trackedDir{path: filepath.Join(path, "msgs"), shouldSync: isBlockFile},
		consumersDir:    trackedDir{path: filepath.Join(path, "obs"), shouldSync: isPermanentFile},
		consumers:       make(map[string]*trackedDir),
		compactionGuard: guard,
	}
}

// name returns the name of the stream in JetStream.
func (st *stream) name() string { return filepath.Base(st.dir) }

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

// hasSameFiles reports whether no file was created, replaced or removed since the last complete sync. The caller must
// hold st.mu.
func (st *stream) hasSameFiles() bool {
	return st.configFiles.isListingCurrent() && st.blocks.isListingCurrent() && st.consumersDir.isListingCurrent()
}

// statGrownBlock returns the file info of the stream's newest known block file if that file has changed since its last
// sync. Otherwise it returns nil. The caller must hold st.mu.
func (st *stream) statGrownBlock() os.FileInfo {
	names := st.blocks.fileNames
	if len(names) == 0 {
		return nil
	}
	newestBlock := names[len(names)-1]
	info, err := os.Stat(st.blocks.filePath(newestBlock))
	if err != nil || isUnchanged(st.blocks.infoAtLastSync[newestBlock], info) {
		return nil
	}
	return info
}

// sync syncs the stream's changed files. If withConsumers is set, it also syncs the consumers' state. It returns
// fs.ErrNotExist if the stream has no directory or no block. The caller must hold st.mu.
func (st *stream) sync(withConsumers bool) error {
	err := st.syncChanges(withConsumers)
	// A failed sync may have skipped files. Invalidating the directory listings makes the next sync check every file.
	if err != nil {
		st.configFiles.listingValid, st.blocks.listingValid, st.consumersDir.listingValid = false, false, false
	}
	return err
}

func (st *stream) syncChanges(withConsumers bool) error {
	relisted, err := st.configFiles.sync()
	if err != nil {
		return err
	}
	blocksErr := st.syncBlocks()
	if blocksErr != nil && !errors.Is(blocksErr, fs.ErrNotExist) {
		return blocksErr
	}
	if err := st.syncConsumers(withConsumers); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if relisted {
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
func (st *stream) syncBlocks() error {
	relisted, err := st.blocks.sync()
	if names := st.blocks.fileNames; err == nil && (len(names) == 0 || !strings.HasSuffix(names[len(names)-1], ".blk")) {
		return fs.ErrNotExist
	}
	if err != nil || !relisted || st.compactionGuard == nil {
		return err
	}
	return st.compactionGuard.protect(&st.blocks)
}

// syncConsumers syncs the files of new consumers. If withState is set, it also syncs the ack state of existing
// consumers. That is done only at shutdown, because JetStream rewrites the state constantly, and losing an update
// merely causes redeliveries.
func (st *stream) syncConsumers(withState bool) error {
	relisted, err := st.consumersDir.refreshListing()
	if err != nil || !relisted && !withState {
		return err
	}
	previousConsumers := st.consumers
	st.consumers = make(map[string]*trackedDir, len(st.consumersDir.fileNames))
	for _, name := range st.consumersDir.fileNames {
		d, err := previousConsumers[name], error(nil)
		if d == nil || d.isRecreatedConsumer() {
			d, err = st.syncNewConsumer(name)
		} else if withState {
			_, err = d.sync()
		}
		if err == nil {
			st.consumers[name] = d
		} else if !errors.Is(err, fs.ErrNotExist) { // A consumer that was deleted meanwhile is not an error.
			return err
		}
	}
	return SyncDir(st.consumersDir.path)
}

// isRecreatedConsumer reports whether the consumer in d was deleted, and possibly recreated, since its last sync.
func (d *trackedDir) isRecreatedConsumer() bool {
	info, err := os.Stat(filepath.Join(d.path, "meta.inf"))
	return err != nil || !isUnchanged(d.infoAtLastSync["meta.inf"], info)
}

// syncNewConsumer syncs all files of a consumer that is not tracked yet, and returns its tracker.
func (st *stream) syncNewConsumer(name string) (*trackedDir, error) {
	d := &trackedDir{path: filepath.Join(st.consumersDir.path, name), shouldSync: isPermanentFile}
	// JetStream updates a consumer's state file by renaming a new file over it. Synchronous writes keep a power cut
	// from leaving the renamed file empty.
	if st.compactionGuard != nil {
		if err := enableSyncWrites(d.path); err != nil {
			return nil, err
		}
	}
	if _, err := d.sync(); err != nil {
		return nil, err
	}
	return d, SyncDir(d.path)
}

// StreamsWithData returns the names of the streams in natstomp's account whose newest block file is not empty. storeDir
// is the "jetstream" directory of a server that is not running.
//
// After a power cut, the last sequence of these streams is that of the last message that reached the disk. A stream
// whose newest block is empty may report a lower sequence. JetStream deletes a block once it is consumed and records
// the deletion in the next block, and the power cut may have lost that record.
func StreamsWithData(storeDir string) (names []string) {
	// A read error is ignored. The directory does not exist before the first start, and the server reports any other
	// problem when it opens the store.
	streams, _ := os.ReadDir(filepath.Join(storeDir, globalStreamsDir))
	for _, st := range streams {
		blocks := trackedDir{path: filepath.Join(storeDir, globalStreamsDir, st.Name(), "msgs"), shouldSync: isBlockFile}
		if _, err := blocks.refreshListing(); err != nil || len(blocks.fileNames) == 0 || strings.HasPrefix(st.Name(), ".") {
			continue
		}
		if info, err := os.Stat(filepath.Join(blocks.path, blocks.fileNames[len(blocks.fileNames)-1])); err == nil && info.Size() > 0 {
			names = append(names, st.Name())
		}
	}
	return names
}
