package fsync

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
)

// The first page of a journal file holds journalMagic and a batch that gives the ID of the lap. Its content is an
// offset (8 bytes) up to which the lap is known to be on disk. The batches of tails start at the second page. The first
// ID is random, and later laps have higher ones. Numbers are little-endian.
//
//	batch: lap ID (8 bytes), length of the content (4), content, CRC-32C of all that (4)
const (
	// JournalBytes is the usual size of a journal file, and the step in which it grows.
	JournalBytes = 16 << 20
	journalMagic = "natstomp journal"

	pageBytes                                   = 4096
	lapIDBytes, batchHeaderBytes, checksumBytes = 8, 12, 4
	// A lap may exceed JournalBytes while its batches have minGrowingBatchBytes on average. Most blocks of small queues
	// are then deleted before the checkpoint, and are written only once. Smaller batches would be slower out there:
	// the first write to a place takes three writes in a row, and Linux caches that part of the file in large units.
	minGrowingBatchBytes = 64 << 10
)

var checksumTable = crc32.MakeTable(crc32.Castagnoli)

// journalFile is one of the two files of a journal. It is not safe for concurrent use.
type journalFile struct {
	path        string
	file        *os.File
	size        int64 // the space that the file has reserved
	lapID       uint64
	batchCount  int64 // in this lap
	offset      int64 // where the next batch goes
	savedOffset int64 // the offset in the first page
}

// createJournalFile creates the file at relativePath in dir with its full size, and starts its first lap.
func createJournalFile(dir, relativePath string, lapID uint64) (_ *journalFile, err error) {
	f := &journalFile{path: filepath.Join(dir, relativePath)}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o750); err != nil {
		return nil, err
	}
	if f.file, err = os.OpenFile(f.path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600); err != nil {
		return nil, err
	}
	// Written zeros, unlike allocated space, leave no metadata for later syncs to change. After larger writes, Linux
	// would cache the file in larger units, and write a whole unit for each batch.
	for page := make([]byte, pageBytes); f.size < JournalBytes && err == nil; f.size += pageBytes {
		_, err = f.file.Write(page)
	}
	if err == nil {
		err = f.startLap(lapID)
	}
	if err == nil {
		err = errors.Join(os.Rename(f.path+".new", f.path), syncJournalDirs(dir))
	}
	if err != nil {
		return nil, errors.Join(err, f.file.Close(), os.RemoveAll(f.path+".new"))
	}
	return f, nil
}

// startLap discards all batches. If they have not needed the space by which the file has grown, it frees that.
func (f *journalFile) startLap(id uint64) error {
	shouldShrink := f.offset <= JournalBytes && f.size > JournalBytes
	f.lapID = id
	f.batchCount = 0
	f.offset = pageBytes
	err := f.writeFirstPage()
	if err == nil && shouldShrink && f.file.Truncate(JournalBytes) == nil {
		f.size = JournalBytes
	}
	return err
}

// roomAfter returns how many bytes the lap has left after another batch, which does not fit if the result is negative.
// If the file may grow, it stays JournalBytes ahead of the lap. mayGrow may be nil.
func (f *journalFile) roomAfter(batch []byte, mayGrow func(size int64) bool) int64 {
	end := f.offset + int64(len(batch)+checksumBytes)
	if mayGrow == nil || end < (f.batchCount+1)*minGrowingBatchBytes {
		return JournalBytes - end
	}
	// Reserving the space keeps a full disk from becoming a failed sync.
	for f.size-end < JournalBytes && mayGrow(f.size+JournalBytes) && reserveSpace(f.file, f.size+JournalBytes) == nil {
		f.size += JournalBytes
	}
	return f.size - end
}

// writeBatch puts the next batch of the lap on disk.
func (f *journalFile) writeBatch(batch []byte) error {
	err := f.write(batch, f.offset)
	f.offset += int64(len(batch))
	f.batchCount++
	return err
}

// sealBatch fills in the header at the start of batch, and appends the checksum.
func sealBatch(batch []byte, lapID uint64) []byte {
	binary.LittleEndian.PutUint64(batch, lapID)
	binary.LittleEndian.PutUint32(batch[lapIDBytes:], uint32(len(batch)-batchHeaderBytes))
	return binary.LittleEndian.AppendUint32(batch, crc32.Checksum(batch, checksumTable))
}

// saveOffset notes the end of the lap in the first page.
func (f *journalFile) saveOffset() error {
	if f.savedOffset == f.offset {
		return nil
	}
	return f.writeFirstPage()
}

func (f *journalFile) writeFirstPage() error {
	f.savedOffset = f.offset
	batch := binary.LittleEndian.AppendUint64(make([]byte, batchHeaderBytes), uint64(f.offset))
	return f.write(append([]byte(journalMagic), sealBatch(batch, f.lapID)...), 0)
}

// write puts data on disk. Any error is a syncError.
func (f *journalFile) write(data []byte, offset int64) error {
	if _, err := f.file.WriteAt(data, offset); err != nil {
		return &syncError{err}
	}
	return syncData(f.file)
}

func removeJournal(path string) error {
	return errors.Join(os.Remove(path), SyncDir(filepath.Dir(path)))
}

// syncJournalDirs syncs the directories from that of the journal up to dir, the "jetstream" directory.
func syncJournalDirs(dir string) error {
	journalDir := filepath.Dir(filepath.Join(dir, journalPath))
	return errors.Join(SyncDir(journalDir), SyncDir(filepath.Dir(journalDir)), SyncDir(dir))
}
