package fsync

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
)

// Syncing an append costs a disk write for each file, and then a commit of the file system's own journal. The Syncer
// instead copies the new bytes of all blocks, their tails, into one file that it overwrites in place. A round of syncs
// then costs one write. When that file is full, a checkpoint syncs the blocks, and a new lap begins.
//
// The journal knows nothing about messages. It takes only appends to files that are already on disk, and ReplayJournal
// only completes those writes, as the kernel could have done before the power failed.
//
// The first page of the file holds journalMagic and a batch that gives the ID of the lap. Its content is an offset (8
// bytes) up to which the lap is known to be on disk. The batches of tails start at the second page. The first ID is
// random, and later laps have higher ones. Numbers are little-endian.
//
//	batch: lap ID (8 bytes), length of the content (4), content, CRC-32C of all that (4)
//	tail:  length of the path (4), length of the data (4), offset of the data (8), fileID (16), path, data
//
// The data starts with an anchor: bytes that were safe before. They end with the checksum of a record, and so tell the
// block from another file of the same name, even in a copy of the store. A tail without data cancels the earlier tails
// of its path.
const (
	// JournalBytes is the size of a journal file.
	JournalBytes = 16 << 20
	// journalPath is relative to the "jetstream" directory, so that no copy of the streams lacks the journal. It is
	// inside an account, because the health check of nats-server takes each entry of "jetstream" for an account.
	journalPath    = "$G/" + journalDirName + "/journal"
	journalDirName = ".natstomp"
	journalMagic   = "natstomp journal"
	// secondJournalPath is the file that takes turns with journalPath on a cluster node. See LogSyncer.
	secondJournalPath = journalPath + "-2"

	pageBytes                                                    = 4096
	lapIDBytes, batchHeaderBytes, checksumBytes, tailHeaderBytes = 8, 12, 4, 32
	// anchorBytes is the size of JetStream's smallest record.
	anchorBytes = 30
	// maxTailBytes and maxBatchBytes limit what is written twice. Other appends are synced directly.
	maxTailBytes, maxBatchBytes = 64 << 10, 2 << 20
	// maxPacedSyncs is how many blocks a paced checkpoint syncs at a time.
	maxPacedSyncs = 2
)

var checksumTable = crc32.MakeTable(crc32.Castagnoli)

// fileID identifies a file. The inode alone would not, because file systems reuse it at once. createdAt is in
// nanoseconds, and 0 if the file system does not report it.
type fileID struct {
	inode     uint64
	createdAt int64
}

// journal makes appends to blocks durable without syncing the blocks. It takes no tails until it is opened. It is safe
// for concurrent use.
type journal struct {
	mu          sync.Mutex // guards all fields; lock it after any stream
	dir         string     // the "jetstream" directory
	path        string
	file        *os.File // nil unless the journal is open
	failure     *Failure
	lapID       uint64
	offset      int64             // where the next batch goes
	savedOffset int64             // the offset in the first page
	tails       []byte            // the tails that wait for commitJournal
	batch       []byte            // a buffer for commitJournal
	blocks      map[string]fileID // the blocks that have tails in this lap, by path
	asyncSyncer asyncSyncer
	// isPaced makes a checkpoint sync few blocks at a time, which leaves the disk to the appends. It needs no lock.
	isPaced atomic.Bool
}

// OpenJournal creates the journal with its full size, and starts to use it. ReplayJournal must have run before the
// server started. After an error, and on platforms other than Linux, the Syncer works without a journal.
func (s *Syncer) OpenJournal() error {
	if !canHaveJournal(s.dir) {
		return nil
	}
	return s.journal.open(s.dir, journalPath, &s.Failure, newLapID())
}

// canHaveJournal reports whether the files in dir can be told from earlier ones of the same name.
func canHaveJournal(dir string) bool { return identifyPath(dir).createdAt != 0 }

// newLapID returns an ID that no message can imitate.
func newLapID() uint64 {
	var id [lapIDBytes]byte
	_, _ = rand.Read(id[:]) // It never fails.
	return binary.LittleEndian.Uint64(id[:])
}

// open creates the file at relativePath in dir with its full size, and starts the first lap.
func (j *journal) open(dir, relativePath string, failure *Failure, lapID uint64) (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.dir = dir
	j.path = filepath.Join(dir, relativePath)
	j.failure = failure
	if err := os.MkdirAll(filepath.Dir(j.path), 0o750); err != nil {
		return err
	}
	if j.file, err = os.OpenFile(j.path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	// Written zeros, unlike allocated space, leave no metadata for later syncs to change. After larger writes, Linux
	// would cache the file in larger units, and write a whole unit for each batch.
	for page, size := make([]byte, pageBytes), 0; size < JournalBytes && err == nil; size += pageBytes {
		_, err = j.file.Write(page)
	}
	if err == nil {
		err = j.startLap(lapID)
	}
	if err == nil {
		err = errors.Join(os.Rename(j.path+".new", j.path), syncJournalDirs(dir))
	}
	if err != nil {
		err = errors.Join(err, j.file.Close(), os.RemoveAll(j.path+".new"))
		j.file = nil
	}
	return err
}

// addTail copies the bytes between oldSize and newSize from a block, and reports whether it did. They are durable after
// the next commitJournal. The block must still be the file id, whose name and first oldSize bytes must be safe.
func (j *journal) addTail(path string, id fileID, oldSize, newSize int64) bool {
	// During a write, a file grows page by page. Such a size may be inside a record, and would make a useless anchor.
	if id.createdAt == 0 || oldSize < anchorBytes || newSize <= oldSize || newSize-oldSize > maxTailBytes ||
		oldSize%pageBytes == 0 || newSize%pageBytes == 0 {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.file == nil || len(j.tails) > maxBatchBytes {
		return false
	}
	offset := oldSize - anchorBytes
	tails, data := j.appendTail(path, id, offset, int(newSize-offset))
	if !readFromFile(path, id, data, offset) {
		return false
	}
	j.tails, j.blocks[path] = tails, id
	return true
}

// cancelTails is called when the file id has been synced fully. It cancels the tails of any block that this file has
// replaced. If a compaction has removed only the end of that block, they would fit, and bring back consumed messages.
func (j *journal) cancelTails(path string, id fileID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if oldID, hasTails := j.blocks[path]; hasTails && id != oldID && id.createdAt != 0 && identifyPath(path) == id {
		j.tails, _ = j.appendTail(path, id, 0, 0)
		delete(j.blocks, path)
	}
}

// appendTail returns j.tails with one more tail, and the data of that tail for the caller to fill.
func (j *journal) appendTail(path string, id fileID, offset int64, length int) (tails, data []byte) {
	tails = append(appendTailHeader(j.tails, j.dir, path, id, offset, length), make([]byte, length)...)
	return tails, tails[len(tails)-length:]
}

// appendTailHeader appends a tail without its data. path is below dir, the "jetstream" directory.
func appendTailHeader(tails []byte, dir, path string, id fileID, offset int64, length int) []byte {
	path = path[len(dir)+1:]
	tails = binary.LittleEndian.AppendUint32(tails, uint32(len(path)))
	tails = binary.LittleEndian.AppendUint32(tails, uint32(length))
	tails = binary.LittleEndian.AppendUint64(tails, uint64(offset))
	tails = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(tails, id.inode), uint64(id.createdAt))
	return append(tails, path...)
}

// appendBatch appends a batch with the given content to buffer.
func (j *journal) appendBatch(buffer, content []byte) []byte {
	start := len(buffer)
	buffer = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(buffer, j.lapID), uint32(len(content)))
	buffer = append(buffer, content...)
	return binary.LittleEndian.AppendUint32(buffer, crc32.Checksum(buffer[start:], checksumTable))
}

// commitJournal makes all tails durable, whichever goroutine has added them. A stream counts as synced only after that.
func (s *Syncer) commitJournal() error {
	isFull, err := s.journal.writeTails()
	if !isFull {
		return cmp.Or(err, s.Err())
	}
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	return s.recordIfSyncError(s.journal.restart())
}

// hasRoom reports whether a batch with tails of the given size fits into the current lap. Only the caller may write.
func (j *journal) hasRoom(tailBytes int) bool {
	return j.offset+int64(batchHeaderBytes+tailBytes+checksumBytes) <= JournalBytes
}

// writeTails writes the waiting tails as one batch, unless the journal has no room for them.
func (j *journal) writeTails() (isFull bool, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.tails) == 0 || j.failure.Err() != nil {
		return false, nil
	}
	if !j.hasRoom(len(j.tails)) {
		return true, nil
	}
	err = j.writeBatch(j.tails)
	j.tails = j.tails[:0]
	return false, err
}

// writeRound writes tails that the caller has collected, and for which there is room. blocks has their files by path,
// or the zero fileID if the last tail of a path cancels the others.
func (j *journal) writeRound(tails []byte, blocks map[string]fileID) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.file == nil {
		return ErrStopped
	}
	if j.failure.Err() != nil {
		return nil
	}
	for path, id := range blocks {
		if id == (fileID{}) {
			delete(j.blocks, path)
		} else {
			j.blocks[path] = id
		}
	}
	return j.writeBatch(tails)
}

func (j *journal) writeBatch(tails []byte) error {
	j.batch = j.appendBatch(j.batch[:0], tails)
	err := j.write(j.batch, j.offset)
	j.offset += int64(len(j.batch))
	return j.failure.recordIfSyncError(err)
}

// saveOffset notes the end of the lap in the first page, so that ReplayJournal notices if batches are missing.
func (j *journal) saveOffset() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.file == nil || j.savedOffset == j.offset || j.failure.Err() != nil {
		return nil
	}
	return j.failure.recordIfSyncError(j.writeFirstPage())
}

func (j *journal) writeFirstPage() error {
	j.savedOffset = j.offset
	return j.write(j.appendBatch([]byte(journalMagic), binary.LittleEndian.AppendUint64(nil, uint64(j.offset))), 0)
}

// write puts data on disk. Any error is a syncError.
func (j *journal) write(data []byte, offset int64) error {
	if _, err := j.file.WriteAt(data, offset); err != nil {
		return &syncError{err}
	}
	return syncData(j.file)
}

// restart runs a checkpoint, and then starts a new lap.
func (j *journal) restart() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.checkpoint(); err != nil {
		return err
	}
	return j.startLap(j.lapID + 2) // The ID between them belongs to the other file, if there is one.
}

// startLap discards all tails.
func (j *journal) startLap(id uint64) error {
	j.lapID = id
	j.offset = pageBytes
	j.tails = j.tails[:0]
	j.blocks = make(map[string]fileID)
	return j.writeFirstPage()
}

// checkpoint syncs the blocks that have tails. If it succeeds, the tails are no longer needed. The caller must hold
// j.mu, and the errors of all other syncs of these blocks must have been recorded.
func (j *journal) checkpoint() error {
	for paths := slices.Collect(maps.Keys(j.blocks)); len(paths) > 0; {
		count := len(paths)
		if j.isPaced.Load() {
			count = min(count, maxPacedSyncs)
		}
		if err := j.asyncSyncer.syncPaths(paths[:count]); err != nil {
			return err
		}
		paths = paths[count:]
	}
	// A block that was replaced or removed could return after a power cut, without its tails.
	changedDirs := make(map[string]bool)
	for path, id := range j.blocks {
		if identifyPath(path) != id {
			changedDirs[filepath.Dir(path)] = true
		}
	}
	if err := j.asyncSyncer.syncPaths(slices.Collect(maps.Keys(changedDirs))); err != nil {
		return err
	}
	return j.failure.Err() // An earlier sync of one of the blocks may have received the kernel's only report of an error.
}

// syncPaths syncs files and directories fully. It skips those that do not exist.
func (a *asyncSyncer) syncPaths(paths []string) error {
	for batch := range slices.Chunk(paths, maxParallelSyncs) {
		a.submitSyncs(batch, true)
		syncedIndexes, err := a.awaitSyncs()
		if err != nil {
			return &syncError{err}
		}
		for i, path := range batch {
			if slices.Contains(syncedIndexes, i) {
				continue
			}
			if err := withFile(path, syncFully); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// close removes the journal after a checkpoint. If any sync has failed, the file stays for ReplayJournal.
func (j *journal) close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.file == nil {
		return nil
	}
	defer j.asyncSyncer.close()
	err := errors.Join(j.failure.recordIfSyncError(j.checkpoint()), j.file.Close())
	j.file = nil
	if err != nil {
		return err
	}
	return removeJournal(j.path)
}

func removeJournal(path string) error {
	return errors.Join(os.Remove(path), SyncDir(filepath.Dir(path)))
}

// syncJournalDirs syncs the directories from that of the journal up to dir, the "jetstream" directory.
func syncJournalDirs(dir string) error {
	journalDir := filepath.Dir(filepath.Join(dir, journalPath))
	return errors.Join(SyncDir(journalDir), SyncDir(filepath.Dir(journalDir)), SyncDir(dir))
}
