package fsync

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// Log syncs one Raft log. An append goes to the journal. Any other change is synced in the log's own files, and cancels
// the log's tails: after a truncation, they would bring back the entries that Raft has replaced. At any time, at most
// one block of a log has tails.
//
// A Log is safe for concurrent use, because the server compacts a log while it appends to it. All errors are permanent,
// and wrap ErrSyncFailed.
type Log struct {
	syncer *LogSyncer

	mu     sync.Mutex // guards the fields below
	blocks trackedDir
	// path and id are those of the newest block at the last sync of the files. Its first safeBytes are on disk or in
	// the journal.
	path      string
	id        fileID
	safeBytes int64
	// file is that block. It is open while the block may have tails.
	file *os.File
}

// stackTailBytes is the size up to which a tail needs no allocation.
const stackTailBytes = 2 << 10

// NewLog returns the Log for the directory of a Raft group. It does not touch the disk.
func (s *LogSyncer) NewLog(groupDir string) *Log {
	return &Log{syncer: s, blocks: trackedDir{path: filepath.Join(groupDir, blockDirName), shouldSync: isBlockFile}}
}

// SyncAppend returns when the entry seq is on disk. The server must just have written it, as a record of length bytes.
func (l *Log) SyncAppend(seq uint64, length int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	offset := l.safeBytes - anchorBytes
	data := append(make([]byte, 0, stackTailBytes), make([]byte, anchorBytes+min(length, maxTailBytes))...)
	// The entry is elsewhere if it has started a new block, or if a compaction is running.
	if !l.read(data, offset) || binary.LittleEndian.Uint64(data[anchorBytes+4:]) != seq {
		return l.syncFiles()
	}
	l.safeBytes += length
	if length <= maxTailBytes {
		if r := l.syncer.addData(l.path, l.id, offset, data); r != nil {
			return l.syncer.await(r, true)
		}
	}
	return l.syncer.record(syncData(l.file))
}

// read fills data from the block at l.path, and reports whether it succeeded.
func (l *Log) read(data []byte, offset int64) bool {
	if l.file == nil {
		l.file = openFile(l.path, l.id)
	}
	_, err := l.file.ReadAt(data, offset) // This fails without a file, and for a negative offset.
	return err == nil
}

// SyncChanges returns when the files of the log are on disk, and the journal can no longer change them. Call it after
// the server has removed entries, and when it closes the log.
func (l *Log) SyncChanges() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.syncFiles()
}

func (l *Log) syncFiles() error {
	d := &l.blocks
	d.listingValid = false
	delete(d.infoAtLastSync, filepath.Base(l.path)) // A truncation and an append could leave its size and time the same.
	_, err := d.sync()
	if err == nil { // A purge replaces the whole directory.
		err = errors.Join(SyncDir(d.path), SyncDir(filepath.Dir(d.path)))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // The group may have been deleted.
		return l.syncer.record(err)
	}
	l.cancelTails()
	l.findNewestBlock()
	return l.syncer.Err()
}

func (l *Log) cancelTails() {
	if l.file != nil {
		_ = l.file.Close() // It was only read.
		l.file = nil
		_ = l.syncer.await(l.syncer.addData(l.path, l.id, 0, nil), true) // The error is permanent.
	}
}

// findNewestBlock prepares the next append. Call it when the files have been synced.
func (l *Log) findNewestBlock() {
	d := &l.blocks
	l.safeBytes = 0
	if len(d.fileNames) == 0 {
		return
	}
	name := d.fileNames[len(d.fileNames)-1]
	l.path = d.filePath(name)
	l.id = identifyPath(l.path)
	if info, err := os.Stat(l.path); err == nil && isUnchanged(info, d.infoAtLastSync[name]) {
		l.safeBytes = info.Size()
	}
}
