package broker

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// nats-server replaces a file when an ack empties a queue, and ten times a second for each busy durable subscription. A
// single node instead writes all acks to its journal, as notes, and applies them after a crash. An ack is then safe
// before JetStream has it, so package stream can hold back the one that would empty its queue.
//
// The key of a queue's note is its stream. The data has, for each ack, the sequence of the message (8 bytes) and its
// timestamp (8), which tells it from a later message with that sequence. positions.go has the notes of subscriptions.

const (
	notedAckBytes = 16
	// ackLogWriteInterval is the longest time for which a note waits for another reason to write the journal.
	ackLogWriteInterval = 100 * time.Millisecond
	// ackLogPruneInterval is how often the log forgets the acks that JetStream has applied.
	ackLogPruneInterval = 2 * time.Second
)

// ackLog holds the notes that each new lap of the journal must repeat. It is safe for concurrent use.
type ackLog struct {
	stop      func() // ends the goroutines
	positions positionSet

	mu        sync.Mutex
	entries   map[string]*logEntry // guarded by mu; by key
	unwritten []*logEntry          // guarded by mu
}

// logEntry is a note whose first writtenBytes are in the journal.
type logEntry struct {
	fsync.Note
	writtenBytes int
}

// HasAckLog reports whether NoteAck is available. It is on a single node that has a journal.
func (b *Broker) HasAckLog() bool { return b.ackLog != nil }

// NoteAck logs the ack of a queue's message. The note is on disk after 100 ms, or after NotifyWhenAcksSynced. It makes
// the start after a crash delete the message. The caller must still send the ack. NoteAck does not block.
func (b *Broker) NoteAck(stream string, seq uint64, storedAt time.Time) {
	l := b.ackLog
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.change(stream)
	entry.Data = binary.LittleEndian.AppendUint64(entry.Data, seq)
	entry.Data = binary.LittleEndian.AppendUint64(entry.Data, uint64(storedAt.UnixNano()))
}

// NotifyWhenAcksSynced calls done when the notes of all earlier calls of NoteAck are on disk. done must not block.
func (b *Broker) NotifyWhenAcksSynced(done func(error)) { b.syncer.NotifyWhenNoted(done) }

// notedAcks yields the sequence and timestamp of each ack in the note of a queue.
func notedAcks(data []byte) iter.Seq2[uint64, int64] {
	return func(yield func(uint64, int64) bool) {
		for ; len(data) >= notedAckBytes; data = data[notedAckBytes:] {
			if !yield(binary.LittleEndian.Uint64(data), int64(binary.LittleEndian.Uint64(data[8:]))) {
				return
			}
		}
	}
}

// change returns the entry for key, to which the caller must add data. The caller holds l.mu.
func (l *ackLog) change(key string) *logEntry {
	entry := l.entries[key]
	if entry == nil {
		entry = &logEntry{Note: fsync.Note{Key: key}}
		l.entries[key] = entry
	}
	if entry.writtenBytes == len(entry.Data) {
		l.unwritten = append(l.unwritten, entry)
	}
	return entry
}

// supplyNotes implements fsync.NoteSource.
func (l *ackLog) supplyNotes(isNewLap bool, add func(fsync.Note)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entry := range l.unwritten {
		add(fsync.Note{Key: entry.Key, Data: entry.Data[entry.writtenBytes:]})
		entry.writtenBytes = len(entry.Data)
	}
	clear(l.unwritten)
	l.unwritten = l.unwritten[:0]
	if isNewLap {
		for _, entry := range l.entries {
			add(entry.Note)
		}
	}
}

func (l *ackLog) hasUnwrittenNotes() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unwritten) > 0
}

// listNotes returns the current notes. Later changes leave their data alone.
func (l *ackLog) listNotes() (notes []fsync.Note) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for entry := range maps.Values(l.entries) {
		notes = append(notes, entry.Note)
	}
	return notes
}

// openJournalWithAckLog opens the journal of a single node, and starts the ackLog if that succeeds.
func (b *Broker) openJournalWithAckLog(memoryLimit int64) error {
	l := &ackLog{entries: make(map[string]*logEntry)}
	// A lap should outlast the blocks of the small queues. ReplayJournal reads both files into memory.
	maxFileBytes := min(blockBudget(memoryLimit), defaultBlockBudget)
	mayGrow := func(size int64) bool { return size <= maxFileBytes && b.checkRoomForJournal(2*maxFileBytes) == nil }
	if err := b.syncer.OpenJournal(fsync.JournalConfig{MayGrow: mayGrow, Notes: l.supplyNotes}); err != nil {
		return err
	}
	b.ackLog = l
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	l.stop = func() {
		cancel()
		wg.Wait()
	}
	for interval, task := range map[time.Duration]func(){
		ackLogWriteInterval: b.writeAckLog, ackLogPruneInterval: b.pruneAckLog, storeScanInterval: b.takeOverPositions,
	} {
		wg.Go(func() {
			ticks := time.Tick(interval)
			for awaitTick(ctx, ticks); ctx.Err() == nil; awaitTick(ctx, ticks) {
				task()
			}
		})
	}
	return nil
}

func (b *Broker) writeAckLog() {
	b.ackLog.notePositions()
	if b.ackLog.hasUnwrittenNotes() {
		b.syncer.NotifyWhenNoted(func(error) {}) // The Syncer reports its failure itself.
	}
}

// pruneAckLog forgets the notes whose changes JetStream has made in its own files, once those are on disk.
func (b *Broker) pruneAckLog() {
	type pruned struct {
		fsync.Note
		needed []byte
	}
	var changes []pruned
	for _, note := range b.ackLog.listNotes() {
		if needed := b.findNeededPart(note); len(needed) < len(note.Data) {
			changes = append(changes, pruned{note, needed})
		}
	}
	// After a failed sync, the journal is no longer written.
	if len(changes) == 0 || b.syncer.Sync() != nil && b.syncer.Err() == nil {
		return
	}
	l := b.ackLog
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range changes {
		entry := l.entries[c.Key]
		if entry.writtenBytes < len(c.Data) || !bytes.HasPrefix(entry.Data, c.Data) { // The position has changed.
			continue
		}
		entry.Data = append(c.needed, entry.Data[len(c.Data):]...)
		entry.writtenBytes -= len(c.Data) - len(c.needed)
		if len(entry.Data) == 0 {
			delete(l.entries, c.Key)
		}
	}
}

// findNeededPart returns the data of a note without the changes that JetStream has made.
func (b *Broker) findNeededPart(note fsync.Note) (needed []byte) {
	if isPosition(note.Key) {
		if slices.Equal(note.Data, savedPosition) {
			return nil
		}
		return note.Data
	}
	store := b.findOwnFileStore(note.Key)
	if store == nil {
		return nil
	}
	var state server.StreamState
	store.FastState(&state)
	for ack := range slices.Chunk(note.Data, notedAckBytes) {
		if seq := binary.LittleEndian.Uint64(ack); seq < state.FirstSeq {
			continue
		} else if _, err := store.SubjectForSeq(seq); !errors.Is(err, server.ErrStoreMsgNotFound) {
			needed = append(needed, ack...)
		}
	}
	return needed
}

// deleteAckedMessages applies the notes of queues.
func (b *Broker) deleteAckedMessages(notes []fsync.Note) (err error) {
	var m server.StoreMsg
	for _, note := range notes {
		store := b.findOwnFileStore(note.Key)
		if store == nil {
			continue
		}
		var state server.StreamState
		store.FastState(&state)
		for seq, storedAt := range notedAcks(note.Data) {
			if seq < state.FirstSeq {
				continue
			}
			if _, loadErr := store.LoadMsg(seq, &m); loadErr == nil && natsfields.StoredAt(&m) == storedAt {
				_, removeErr := store.RemoveMsg(seq)
				err = errors.Join(err, removeErr)
			}
		}
	}
	return err
}

// replayAcks applies the acks of queues that the journal had at the start, and then discards all those notes.
func (b *Broker) replayAcks() error {
	if len(b.replayedNotes) == 0 {
		return nil
	}
	if err := errors.Join(b.deleteAckedMessages(b.replayedNotes), b.Sync()); err != nil { // The disk may be full.
		b.log.Warn("failed to repeat the acknowledgments in the journal; their messages may be delivered again", "err", err)
	}
	b.replayedNotes = nil
	if err := fsync.DiscardNotes(jetStreamDir(b.storeDir)); err != nil {
		return fmt.Errorf("nats.embedded.store_dir: %w", err)
	}
	return nil
}

// closeAckLog applies the notes before the server stops, which would write the positions one after another.
func (b *Broker) closeAckLog() {
	l := b.ackLog
	l.stop()
	l.notePositions()
	notes := l.listNotes()
	if err := errors.Join(nodestore.WritePositions(b.storeDir, decodePositions(notes)), b.deleteAckedMessages(notes)); err != nil {
		b.log.Warn("failed to save acknowledgments; the next start tries again", "err", err)
		return
	}
	l.positions.markSaved()
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.entries)
	l.unwritten = nil
}
