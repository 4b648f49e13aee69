package fsync

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// Syncing an append costs a disk write for each file, and then a commit of the file system's own journal. The new bytes
// of all blocks, their tails, are instead copied into one file that is overwritten in place. A round of syncs then
// costs one write. The same write takes the notes, which record acks (see notes.go).
//
// The journal knows nothing about messages. It takes only appends to files whose names are on disk, and ReplayJournal
// only completes those writes, as the kernel could have done before the power failed.
//
// Two files take turns. When one is full, a new lap begins in the other, and a checkpoint syncs the blocks of the full
// one in the background. A file is reused only after that, so ReplayJournal finds every tail before the tail that
// cancels it. With a single file, all writers would wait for the checkpoint, which in a cluster causes elections.
//
// journal_file.go has the format of a file. Each round writes one batch, whose content is a series of tails:
//
//	tail: length of the path (4 bytes), length of the data (4), offset of the data (8), fileID (16), path, data
//
// The data starts with an anchor: bytes that were safe before. They end with the checksum of a record, and so tell the
// block from another file of the same name, even in a copy of the store. There are three special kinds of tail:
//
//   - One without data cancels the earlier tails of its path, which may be a directory of blocks.
//   - One with newBlockOffset also cancels them, and has the start of a new block, without an anchor.
//   - One with noteOffset is a Note.
const (
	// journalPath is relative to the "jetstream" directory, so that no copy of the streams lacks the journal. It is
	// inside an account, because the health check of nats-server takes each entry of "jetstream" for an account.
	journalPath       = "$G/" + journalDirName + "/journal"
	secondJournalPath = journalPath + "-2"
	journalDirName    = ".natstomp"

	tailHeaderBytes            = 32
	newBlockOffset, noteOffset = -1, -2
	// anchorBytes is the size of JetStream's smallest record.
	anchorBytes = 30
	// maxTailBytes and maxBatchBytes limit what is written twice. Other appends are synced directly: three writes
	// in a row take about as long as maxTailBytes do.
	maxTailBytes, maxBatchBytes = 128 << 10, 4 << 20
)

// fileID identifies a file. The inode alone would not, because file systems reuse it at once. createdAt is in
// nanoseconds, and 0 if the file system does not report it.
type fileID struct {
	inode     uint64
	createdAt int64
}

// JournalConfig holds the optional features of a journal.
type JournalConfig struct {
	// MayGrow reports whether a file may grow to size bytes. If it is nil, the files keep the size JournalBytes.
	MayGrow func(size int64) bool
	// Notes supplies the notes. It may be nil.
	Notes NoteSource
}

// journal makes appends to blocks durable without syncing the blocks. It takes no tails until it is opened. It is safe
// for concurrent use.
type journal struct {
	*Failure
	dir    string // the "jetstream" directory
	isOpen atomic.Bool

	// These fields are set before isOpen.
	JournalConfig
	takesNewBlocks bool

	// syncsMu is held for writing while a checkpoint syncs some blocks, and for reading while a Syncer does. Both
	// record an error before they unlock, because the kernel reports it only to one of them. Lock it after any stream.
	syncsMu sync.RWMutex

	// writeMu is held while a round is written, and guards the five fields below. Lock it before mu.
	writeMu       sync.Mutex
	active, spare *journalFile
	checkpoint    checkpoint
	dirSyncer     asyncSyncer
	spareBuffer   []byte

	mu      sync.Mutex
	next    *round                   // guarded by mu; the round that takes tails
	entries map[string]journaledFile // guarded by mu; the blocks that have tails, and the directories of new ones
}

// journaledFile describes a path that the checkpoints must sync, because it is in the given range of rounds.
type journaledFile struct {
	id                    fileID
	firstRound, lastRound uint64
}

// round is one write of the journal. journal.mu guards it until its writer has replaced journal.next.
type round struct {
	number       uint64
	batch        []byte   // the room for a header, and the tails
	newBlockDirs []string // must be synced for the names of the new blocks
	hasWriter    bool
	done         chan struct{}
}

// newRound returns an empty round that reuses buffer, which may be nil.
func newRound(number uint64, buffer []byte) *round {
	return &round{number: number, batch: append(buffer[:0], make([]byte, batchHeaderBytes)...), done: make(chan struct{})}
}

// addTail adds a tail, and returns its data for the caller to fill. path is relative to the "jetstream" directory.
func (r *round) addTail(path string, id fileID, offset int64, length int) (data []byte) {
	batch := binary.LittleEndian.AppendUint32(r.batch, uint32(len(path)))
	batch = binary.LittleEndian.AppendUint32(batch, uint32(length))
	batch = binary.LittleEndian.AppendUint64(batch, uint64(offset))
	batch = binary.LittleEndian.AppendUint64(batch, id.inode)
	batch = binary.LittleEndian.AppendUint64(batch, uint64(id.createdAt))
	batch = append(batch, path...)
	r.batch = slices.Grow(batch, length)[:len(batch)+length]
	return r.batch[len(batch):]
}

// newJournal returns the closed journal of dir, the "jetstream" directory.
func newJournal(dir string, failure *Failure) *journal {
	return &journal{Failure: failure, dir: dir, next: newRound(1, nil), entries: make(map[string]journaledFile)}
}

// open creates both files. It returns errors.ErrUnsupported if a file cannot be told from earlier ones of its name.
func (j *journal) open(cfg JournalConfig) (err error) {
	if identifyPath(j.dir).createdAt == 0 {
		return errors.ErrUnsupported
	}
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	firstLap := newLapID()
	if j.active, err = createJournalFile(j.dir, journalPath, firstLap); err != nil {
		return err
	}
	if j.spare, err = createJournalFile(j.dir, secondJournalPath, firstLap+1); err != nil {
		return errors.Join(err, j.active.file.Close(), removeJournal(j.active.path))
	}
	j.JournalConfig = cfg
	j.takesNewBlocks = dirSyncCoversNewFiles(j.dir)
	j.isOpen.Store(true)
	return nil
}

// newLapID returns an ID that no message can imitate.
func newLapID() uint64 {
	var id [lapIDBytes]byte
	_, _ = rand.Read(id[:]) // It never fails.
	return binary.LittleEndian.Uint64(id[:])
}

// relative returns a path below j.dir in the form that tails have.
func (j *journal) relative(path string) string { return path[len(j.dir)+1:] }

// addAppend copies the bytes between oldSize and newSize from a block, and reports whether it did. They are durable
// after the next commit. The block must still be the file id, whose name and first oldSize bytes must be safe.
func (j *journal) addAppend(path string, id fileID, oldSize, newSize int64) bool {
	if oldSize < anchorBytes || oldSize%pageBytes == 0 || newSize <= oldSize {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.copyTail(path, id, oldSize-anchorBytes, newSize)
}

// addNewBlock is like addAppend for a block of which nothing is safe yet. The next commit also makes its name safe.
func (j *journal) addNewBlock(path string, id fileID, size int64) bool {
	if !j.isOpen.Load() || !j.takesNewBlocks {
		return false
	}
	dir := filepath.Dir(path)
	dirID := identifyPath(dir)
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.copyTail(path, id, newBlockOffset, size) {
		return false
	}
	j.track(dir, dirID)
	j.next.newBlockDirs = append(j.next.newBlockDirs, dir)
	return true
}

// copyTail adds the bytes of a block from offset to end, and reports whether it did. The caller holds j.mu.
func (j *journal) copyTail(path string, id fileID, offset, end int64) bool {
	batchBytes := len(j.next.batch)
	// During a write, a file grows page by page. Such a size may be inside a record, and would make a useless anchor.
	if !j.isOpen.Load() || id.createdAt == 0 || end%pageBytes == 0 || batchBytes > maxBatchBytes {
		return false
	}
	start := max(offset, 0)
	if !readFromFile(path, id, j.next.addTail(j.relative(path), id, offset, int(end-start)), start) {
		j.next.batch = j.next.batch[:batchBytes]
		return false
	}
	j.track(path, id)
	return true
}

// addData adds a tail whose data the caller has read, and returns its round. It returns nil if too many bytes are
// waiting already. A tail without data cancels the earlier tails of path, and is always taken.
func (j *journal) addData(path string, id fileID, offset int64, data []byte) *round {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case len(data) == 0:
		j.cancel(path)
	case len(j.next.batch) > maxBatchBytes:
		return nil
	default:
		copy(j.next.addTail(j.relative(path), id, offset, len(data)), data)
		j.track(path, id)
	}
	return j.next
}

// track notes that the file id is part of the next round. The caller holds j.mu.
func (j *journal) track(path string, id fileID) {
	entry, exists := j.entries[path]
	if !exists {
		entry.firstRound = j.next.number
	}
	entry.id = id
	entry.lastRound = j.next.number
	j.entries[path] = entry
}

// cancel cancels the tails of path. The caller holds j.mu.
func (j *journal) cancel(path string) {
	j.next.addTail(j.relative(path), fileID{}, 0, 0)
	delete(j.entries, path)
}

// syncDirectly syncs the block f, which is the file id, without a tail. isAppend is true if only its end is unsafe.
func (j *journal) syncDirectly(f *os.File, id fileID, isAppend bool) error {
	j.syncsMu.RLock()
	defer j.syncsMu.RUnlock()
	if isAppend {
		return j.record(syncData(f))
	}
	err := j.record(syncFully(f))
	if err == nil {
		j.cancelIfReplaced(f.Name(), id)
	}
	return err
}

// cancelIfReplaced cancels the tails of any block or directory that the file id has replaced. Call it when that file is
// on disk. The tails could otherwise fit, and bring back consumed messages: if a compaction has removed only the end of
// a block, or if a recreated stream has an empty block of the same name.
func (j *journal) cancelIfReplaced(path string, id fileID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if entry, exists := j.entries[path]; exists && id != entry.id && id.createdAt != 0 && identifyPath(path) == id {
		j.cancel(path)
	}
}

// commit makes all tails and notes durable, whichever goroutine has added them. A stream counts as synced only then.
func (j *journal) commit() error {
	if !j.isOpen.Load() {
		return j.Err()
	}
	j.mu.Lock()
	r := j.next
	j.mu.Unlock()
	return j.await(r, false)
}

// await returns when r is on disk, or j.Err is set. The first caller writes r, as soon as the previous round is on
// disk. Other tails can join r until then. With shouldYield, so can those of the goroutines that the previous round has
// released.
func (j *journal) await(r *round, shouldYield bool) error {
	j.mu.Lock()
	isWriter := !r.hasWriter
	r.hasWriter = true
	j.mu.Unlock()
	if isWriter {
		j.writeRound(r, shouldYield)
	}
	<-r.done
	return j.Err()
}

func (j *journal) writeRound(r *round, shouldYield bool) {
	defer close(r.done)
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	if shouldYield {
		runtime.Gosched()
	}
	j.mu.Lock()
	j.next = newRound(r.number+1, j.spareBuffer)
	j.mu.Unlock()
	defer func() { j.spareBuffer = reusable(r.batch) }()
	if !j.isOpen.Load() {
		j.RecordFailure(ErrStopped)
		return
	}
	j.addNotes(r, false)
	if len(r.batch) == batchHeaderBytes || j.Err() != nil {
		return
	}
	j.chooseFile(r)
	if j.Err() == nil { // After a failed checkpoint, the file is still needed.
		_ = j.record(j.writeBatch(r)) // The callers of await report the error.
	}
}

// reusable returns the buffer of a written batch, unless it is large and the batch had no tails.
func reusable(batch []byte) []byte {
	if len(batch) == batchHeaderBytes && cap(batch) > maxTailBytes {
		return nil
	}
	return batch
}

// writeBatch writes r, and at the same time syncs the directories of its new blocks. The caller holds j.writeMu.
func (j *journal) writeBatch(r *round) error {
	var (
		wg     sync.WaitGroup
		dirErr error
	)
	if len(r.newBlockDirs) > 0 {
		wg.Go(func() { dirErr = j.dirSyncer.syncPaths(r.newBlockDirs) })
	}
	r.batch = sealBatch(r.batch, j.active.lapID)
	err := j.active.writeBatch(r.batch)
	wg.Wait()
	return errors.Join(err, dirErr)
}

// saveOffset lets ReplayJournal notice if batches are missing. The next commit reports an error.
func (j *journal) saveOffset() {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	if j.isOpen.Load() && j.Err() == nil {
		_ = j.record(j.active.saveOffset())
	}
}

// close syncs all blocks that have tails, saves the notes that are still needed, and removes the journal. After an
// error, both files stay for ReplayJournal.
func (j *journal) close() error {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	if !j.isOpen.Swap(false) {
		return nil
	}
	defer j.dirSyncer.close()
	j.checkpoint.finish()
	err := errors.Join(j.syncBlocks(allRounds), j.active.file.Close(), j.spare.file.Close())
	if err == nil && j.Notes != nil {
		var notes []Note
		j.Notes(true, func(n Note) { notes = append(notes, n) })
		err = saveNotes(j.dir, notes)
	}
	if err == nil { // The older lap must not outlast the one that cancels its tails.
		err = removeJournal(j.spare.path)
	}
	if err == nil {
		err = removeJournal(j.active.path)
	}
	return err
}
