package fsync

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// DamagedJournalPath is where ReplayJournal moves a damaged journal, relative to the "jetstream" directory.
const DamagedJournalPath = journalPath + ".damaged"

// ReplayJournal writes the tails in the journal to their blocks, syncs the blocks, and removes the journal. dir is the
// "jetstream" directory of a server that is not running. Call it before anything else reads the blocks. It is a no-op
// without a journal, and can be repeated after an error or a crash.
//
// It returns the notes, oldest first. The caller must apply them, and then call DiscardNotes.
//
// Of a damaged journal, it replays the intact batches. The caller must report the file at DamagedJournalPath.
func ReplayJournal(dir string, log *slog.Logger) ([]Note, error) {
	notes, err := readSavedNotes(dir)
	if err == nil {
		notes, err = replayFiles(dir, log, notes, filepath.Join(dir, journalPath), filepath.Join(dir, secondJournalPath))
	}
	return notes, errors.Join(err, replayFormerJournal(dir, log))
}

// replayFormerJournal replays and removes the journal of an earlier build, whose directory is directly in dir. The
// file stays there until its blocks are on disk.
func replayFormerJournal(dir string, log *slog.Logger) error {
	formerDir := filepath.Join(dir, journalDirName)
	if _, err := os.Stat(formerDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := replayFiles(dir, log, nil, filepath.Join(formerDir, filepath.Base(journalPath))); err != nil {
		return err
	}
	err := keepDamagedJournal(dir, filepath.Join(formerDir, filepath.Base(DamagedJournalPath)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(formerDir)
}

// keepDamagedJournal moves the file at path to DamagedJournalPath.
func keepDamagedJournal(dir, path string) error {
	target := filepath.Join(dir, DamagedJournalPath)
	if err := os.MkdirAll(filepath.Dir(target), 0o750); err != nil {
		return err
	}
	if err := os.Rename(path, target); err != nil {
		return err
	}
	return errors.Join(syncJournalDirs(dir), SyncDir(filepath.Dir(path)))
}

// replayFiles replays those of the journal files that exist, and removes them. It appends their notes to notes.
func replayFiles(dir string, log *slog.Logger, notes []Note, paths ...string) ([]Note, error) {
	laps, err := readLaps(paths)
	if err != nil || len(laps) == 0 {
		return notes, err
	}
	if err := completeBlocks(dir, mergeLaps(laps), log); err != nil {
		return nil, err
	}
	for _, lap := range laps {
		notes = append(notes, lap.notes...)
	}
	areNotesSaved := saveNotes(dir, notes) == nil
	for _, lap := range laps { // The older lap must not outlast the one that cancels its tails.
		if lap.isDamaged {
			err = keepDamagedJournal(dir, lap.path)
		} else {
			err = removeJournal(lap.path)
		}
		if err != nil {
			return nil, err
		}
		if lap.hasTornWrite && !lap.isDamaged {
			log.Warn("ignoring the incomplete last write of the journal, which is normal after a power failure", "path", lap.path)
		}
	}
	if !areNotesSaved { // On a full disk, they need the room of the journal.
		err = saveNotes(dir, notes)
	}
	return notes, err
}

// readLaps returns the content of the journal files that exist, oldest first.
func readLaps(paths []string) (laps []journalLap, _ error) {
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		lap := parseJournal(content)
		lap.path = path
		laps = append(laps, lap)
	}
	slices.SortFunc(laps, func(a, b journalLap) int { return cmp.Compare(int64(a.id-b.id), 0) }) // IDs can wrap around.
	return laps, nil
}

// mergeLaps returns the tails that no later one has canceled, by path and oldest first.
func mergeLaps(laps []journalLap) map[string][]tail {
	tailsByPath := make(map[string][]tail)
	for _, lap := range laps {
		for _, path := range lap.canceledPaths {
			deleteTails(tailsByPath, path)
		}
		for path, tails := range lap.tailsByPath {
			tailsByPath[path] = append(tailsByPath[path], tails...)
		}
	}
	return tailsByPath
}

// deleteTails deletes the tails of a block, or of all blocks in a directory.
func deleteTails(tailsByPath map[string][]tail, path string) {
	delete(tailsByPath, path)
	if filepath.Base(path) == blockDirName {
		maps.DeleteFunc(tailsByPath, func(block string, _ []tail) bool { return filepath.Dir(block) == path })
	}
}

// completeBlocks writes the tails to their blocks, and syncs the blocks.
func completeBlocks(dir string, tailsByPath map[string][]tail, log *slog.Logger) error {
	var (
		blockPaths     []string
		completedCount int
		syncer         asyncSyncer
	)
	defer syncer.close()
	for relativePath, tails := range tailsByPath {
		blockPath := filepath.Join(dir, relativePath)
		wasIncomplete, err := completeBlock(blockPath, tails, log)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // JetStream removes a block when its messages are consumed.
			return err
		}
		// If only the process has crashed, a complete or a replaced block may not be on disk yet.
		blockPaths = append(blockPaths, blockPath, filepath.Dir(blockPath))
		if wasIncomplete {
			completedCount++
		}
	}
	if err := syncer.syncPaths(blockPaths); err != nil {
		return err
	}
	log.Info("replayed the journal", "completed_files", completedCount)
	return nil
}

// tail is data, including its anchor, that belongs at an offset in a block.
type tail struct {
	fileID      fileID
	offset      int64
	data        []byte
	anchorBytes int // 0 at the start of a new block
}

// journalLap is the content of a journal file.
type journalLap struct {
	path          string
	id            uint64
	tailsByPath   map[string][]tail // oldest first
	canceledPaths []string          // these also lose their tails in an earlier lap
	notes         []Note
	// A batch is written only when the previous one is on disk, so a power cut can tear only the last. No RECEIPT
	// depends on such a batch. An invalid batch anywhere else, or before the offset in the first page, is damage.
	hasTornWrite, isDamaged bool
}

func parseJournal(content []byte) journalLap {
	lap := journalLap{tailsByPath: make(map[string][]tail), isDamaged: len(content) < JournalBytes}
	if len(content) < pageBytes+lapIDBytes {
		return lap
	}
	header, rest := content[len(journalMagic):pageBytes], content[pageBytes:]
	lapID, savedOffset, validEnd := header[:lapIDBytes], uint64(0), pageBytes
	if offset, isValid := parseBatch(header); isValid && len(offset) == 8 && bytes.HasPrefix(content, []byte(journalMagic)) {
		savedOffset = binary.LittleEndian.Uint64(offset)
	} else {
		lap.isDamaged, lapID = true, rest[:lapIDBytes]
	}
	lap.id = binary.LittleEndian.Uint64(lapID)
	for {
		start := bytes.Index(rest, lapID)
		if start < 0 {
			lap.isDamaged = lap.isDamaged || uint64(validEnd) < savedOffset
			return lap
		}
		lap.isDamaged = lap.isDamaged || lap.hasTornWrite || start > 0
		if tails, isValid := parseBatch(rest[start:]); isValid && lap.addTails(tails) {
			rest = rest[start+batchHeaderBytes+len(tails)+checksumBytes:]
			validEnd = len(content) - len(rest)
		} else {
			lap.hasTornWrite, rest = true, rest[start+lapIDBytes:]
		}
	}
}

// parseBatch returns the content of the batch at the start of data.
func parseBatch(data []byte) (content []byte, isValid bool) {
	if len(data) < batchHeaderBytes {
		return nil, false
	}
	end := batchHeaderBytes + int64(binary.LittleEndian.Uint32(data[lapIDBytes:]))
	if end+checksumBytes > int64(len(data)) {
		return nil, false
	}
	return data[batchHeaderBytes:end], binary.LittleEndian.Uint32(data[end:]) == crc32.Checksum(data[:end], checksumTable)
}

// addTails decodes the tails of a batch, and reports whether they are well-formed.
func (lap *journalLap) addTails(tails []byte) bool {
	for len(tails) >= tailHeaderBytes {
		pathEnd := tailHeaderBytes + int64(binary.LittleEndian.Uint32(tails))
		end := pathEnd + int64(binary.LittleEndian.Uint32(tails[4:]))
		if end > int64(len(tails)) {
			return false
		}
		path := string(tails[tailHeaderBytes:pathEnd])
		t := tail{
			fileID: fileID{binary.LittleEndian.Uint64(tails[16:]), int64(binary.LittleEndian.Uint64(tails[24:]))},
			offset: int64(binary.LittleEndian.Uint64(tails[8:])), data: tails[pathEnd:end], anchorBytes: anchorBytes,
		}
		switch {
		case !filepath.IsLocal(path):
			return false
		case len(t.data) == 0:
			lap.cancel(path)
		case t.offset == noteOffset:
			lap.notes = append(lap.notes, Note{path, bytes.Clone(t.data)}) // Notes outlive the content of the file.
		case t.offset == newBlockOffset:
			lap.cancel(path)
			lap.tailsByPath[path] = []tail{{fileID: t.fileID, data: t.data}}
		default:
			lap.tailsByPath[path] = append(lap.tailsByPath[path], t)
		}
		tails = tails[end:]
	}
	return len(tails) == 0
}

func (lap *journalLap) cancel(path string) {
	deleteTails(lap.tailsByPath, path)
	lap.canceledPaths = append(lap.canceledPaths, path)
}

// completeBlock writes the tails that fit into a block. It never creates a file.
func completeBlock(path string, tails []tail, log *slog.Logger) (wasIncomplete bool, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	id, skippedCount := identifyFile(f), 0
	for _, t := range tails {
		found := make([]byte, len(t.data))
		n, err := f.ReadAt(found, t.offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		if !t.canComplete(id, found) {
			skippedCount++
			continue
		}
		// Write even what is there. After a failed sync, it may be only in the page cache.
		if _, err := f.WriteAt(t.data, t.offset); err != nil {
			return false, err
		}
		wasIncomplete = wasIncomplete || !bytes.Equal(found[:n], t.data)
	}
	if skippedCount > 0 {
		log.Warn("skipping journal entries that do not fit their file, which is normal if it was just compacted",
			"path", path, "entries", skippedCount)
	}
	return wasIncomplete, nil
}

// canComplete reports whether the bytes that the file id has in the place of t are its anchor and an unfinished write
// of it. Unwritten bytes are normally zero, but ext4 without its own journal can show old content of the disk there. In
// any file other than the original one, such bytes may be the messages of a compacted block.
func (t tail) canComplete(id fileID, found []byte) bool {
	for i, c := range found {
		if c != t.data[i] && (i < t.anchorBytes || c != 0 && id != t.fileID) {
			return false
		}
	}
	return true
}
