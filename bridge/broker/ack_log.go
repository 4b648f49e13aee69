package broker

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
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
// The key of a note is a noteKey. For a queue, the data has each ack: the sequence of the message (8 bytes), and its
// timestamp (8), because a stream can use a sequence again after a power cut. positions.go has the notes of
// subscriptions.

const (
	notedAckBytes = 16
	// ackLogWriteInterval is the longest time for which a note waits for another reason to write the journal.
	ackLogWriteInterval = 100 * time.Millisecond
	// ackLogPruneInterval is how often the log forgets the acks that JetStream has applied.
	ackLogPruneInterval = 2 * time.Second
)

// noteKey names the stream of a queue, or the consumer of a durable subscription. It is stored as its String.
type noteKey struct {
	stream, consumer string
	// createdAt is in Unix nanoseconds. It keeps a note from applying to a recreated or restored stream or consumer. A
	// restored message has the same sequence and timestamp as the one that was acked.
	createdAt int64
}

func (k noteKey) String() string { return fmt.Sprintf("%d/%s/%s", k.createdAt, k.stream, k.consumer) }

func parseNoteKey(text string) (k noteKey) {
	createdAt, names, _ := strings.Cut(text, "/")
	k.createdAt, _ = strconv.ParseInt(createdAt, 10, 64) // No stream has the time 0.
	k.stream, k.consumer, _ = strings.Cut(names, "/")
	return k
}

// ackLog holds the notes that each new lap of the journal must repeat. It is safe for concurrent use.
type ackLog struct {
	stop      func() // ends the goroutines
	positions positionSet

	mu        sync.Mutex
	entries   map[noteKey]*logEntry // guarded by mu
	unwritten []*logEntry           // guarded by mu
}

// logEntry is a note whose first writtenBytes are in the journal.
type logEntry struct {
	fsync.Note
	writtenBytes int
}

// HasAckLog reports whether NoteAck is available. It is on a single node that has a journal, until a sync fails.
func (b *Broker) HasAckLog() bool { return b.ackLog != nil && b.syncer.Err() == nil }

// NoteAck logs the ack of a queue's message. The note is on disk after 100 ms, or after NotifyWhenAcksSynced. It makes
// the start after a crash delete the message. The caller must still send the ack. Times are in Unix nanoseconds.
func (b *Broker) NoteAck(stream string, streamCreatedAt int64, seq uint64, storedAt int64) {
	l := b.ackLog
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.change(noteKey{stream: stream, createdAt: streamCreatedAt})
	entry.Data = binary.LittleEndian.AppendUint64(entry.Data, seq)
	entry.Data = binary.LittleEndian.AppendUint64(entry.Data, uint64(storedAt))
}

// NotifyWhenAcksSynced calls done when the notes of all earlier calls of NoteAck are on disk. done must not block.
func (b *Broker) NotifyWhenAcksSynced(done func(error)) { b.syncer.NotifyWhenNoted(done) }

// change returns the entry for key, to which the caller must add data. The caller holds l.mu.
func (l *ackLog) change(key noteKey) *logEntry {
	entry := l.entries[key]
	if entry == nil {
		entry = &logEntry{Note: fsync.Note{Key: key.String()}}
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
	for _, entry := range l.entries {
		notes = append(notes, entry.Note)
	}
	return notes
}

// openJournalWithAckLog opens the journal of a single node, and starts the ackLog if that succeeds.
func (b *Broker) openJournalWithAckLog(memoryLimit int64) error {
	l := &ackLog{entries: make(map[noteKey]*logEntry)}
	l.positions.byKey = make(map[noteKey]*notedPosition)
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
	every := func(interval time.Duration, task func()) {
		wg.Go(func() {
			ticks := time.Tick(interval)
			for awaitTick(ctx, ticks); ctx.Err() == nil; awaitTick(ctx, ticks) {
				task()
			}
		})
	}
	every(ackLogWriteInterval, b.writeAckLog)
	every(ackLogPruneInterval, b.pruneAckLog)
	every(storeScanInterval, b.takeOverPositions)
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
	// After a failed sync, the journal is no longer written. Without JetStream, all streams look deleted.
	if len(changes) == 0 || !b.srv.JetStreamEnabled() || b.syncer.Sync() != nil && b.syncer.Err() == nil {
		return
	}
	l := b.ackLog
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range changes {
		key := parseNoteKey(c.Key)
		entry := l.entries[key]
		if entry.writtenBytes < len(c.Data) || !bytes.HasPrefix(entry.Data, c.Data) { // The position has changed.
			continue
		}
		entry.Data = append(c.needed, entry.Data[len(c.Data):]...)
		entry.writtenBytes -= len(c.Data) - len(c.needed)
		if len(entry.Data) == 0 {
			delete(l.entries, key)
		}
	}
}

// findNeededPart returns the data of a note without the changes that JetStream has made.
func (b *Broker) findNeededPart(note fsync.Note) (needed []byte) {
	if key := parseNoteKey(note.Key); key.consumer != "" && b.isPositionNeeded(key, note.Data) {
		return note.Data
	}
	b.visitUnappliedAcks(note, func(_ server.StreamStore, ack []byte) { needed = append(needed, ack...) })
	return needed
}

// visitUnappliedAcks calls visit for each ack in the note of a queue whose message is still stored.
func (b *Broker) visitUnappliedAcks(note fsync.Note, visit func(store server.StreamStore, ack []byte)) {
	key := parseNoteKey(note.Key)
	store := b.findOwnFileStore(key.stream)
	if files, exists := natsfields.AsStore(store); !exists || key.consumer != "" || files.CreatedAt().UnixNano() != key.createdAt {
		return
	}
	var m server.StoreMsg
	firstSeq := b.FirstSequence(key.stream)
	for data := note.Data; len(data) >= notedAckBytes; data = data[notedAckBytes:] {
		seq := binary.LittleEndian.Uint64(data)
		if seq < firstSeq {
			continue
		}
		if _, err := store.LoadMsg(seq, &m); err != nil {
			continue
		}
		if _, _, _, storedAt := natsfields.ReadMessage(&m); storedAt == int64(binary.LittleEndian.Uint64(data[8:])) {
			visit(store, data[:notedAckBytes])
		}
	}
}

// deleteAckedMessages applies the notes of queues.
func (b *Broker) deleteAckedMessages(notes []fsync.Note) (err error) {
	if !b.srv.JetStreamEnabled() {
		return errors.New("JetStream is disabled")
	}
	for _, note := range notes {
		b.visitUnappliedAcks(note, func(store server.StreamStore, ack []byte) {
			_, removeErr := store.RemoveMsg(binary.LittleEndian.Uint64(ack))
			err = errors.Join(err, removeErr)
		})
	}
	return err
}

// replayAcks applies the acks of queues that the journal had at the start, and then discards all those notes.
func (b *Broker) replayAcks() error {
	if len(b.replayedNotes) == 0 {
		return nil
	}
	if err := errors.Join(b.deleteAckedMessages(b.replayedNotes), b.Sync()); err != nil {
		return b.newReplayError(err)
	}
	b.replayedNotes = nil
	if err := fsync.DiscardNotes(jetStreamDir(b.storeDir)); err != nil {
		return fmt.Errorf("nats.embedded.store_dir: %w", err)
	}
	return nil
}

// newReplayError explains why the node does not start if the notes of the last run cannot be applied.
func (b *Broker) newReplayError(cause error) error {
	return fmt.Errorf("nats.embedded.store_dir: restoring the acknowledgments of the last run: %w; free some space or repair the disk, "+
		"or delete %s to have their messages delivered again", cause, filepath.Join(jetStreamDir(b.storeDir), fsync.NotesPath))
}

// closeAckLog applies the notes before the server stops, which would write the positions one after another. The notes
// stay in the journal until Syncer.Stop has synced those changes.
func (b *Broker) closeAckLog() {
	l := b.ackLog
	l.stop()
	l.notePositions()
	notes := l.listNotes()
	if len(notes) == 0 {
		return
	}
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
