package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// NotesPath is the file that keeps the notes from ReplayJournal until DiscardNotes. It holds one batch. The path is
// relative to the "jetstream" directory.
const NotesPath = journalPath + ".notes"

// Note records a change that JetStream has not put on disk yet. Only its source knows what it means.
type Note struct {
	// Key must be a relative path.
	Key string
	// Data must not be empty.
	Data []byte
}

// NoteSource is called before each write of the journal, and calls add for each new note. If isNewLap is true, the
// earlier notes are about to be dropped, and it must repeat all that are still needed. The data must not change.
type NoteSource func(isNewLap bool, add func(Note))

// NotifyWhenNoted calls done when all notes that the NoteSource has now are on disk. The journal must be open. done
// must not block.
func (s *Syncer) NotifyWhenNoted(done func(error)) { s.NotifyWhenSynced(noStream, done) }

// addNotes adds the notes of the source to a round that takes no more tails.
func (j *journal) addNotes(r *round, isNewLap bool) {
	if j.Notes != nil {
		j.Notes(isNewLap, r.addNote)
	}
}

func (r *round) addNote(n Note) { copy(r.addTail(n.Key, fileID{}, noteOffset, len(n.Data)), n.Data) }

// saveNotes keeps notes in dir, the "jetstream" directory.
func saveNotes(dir string, notes []Note) error {
	if len(notes) == 0 {
		return nil
	}
	r := newRound(0, nil)
	for _, n := range notes {
		r.addNote(n)
	}
	return WriteFile(filepath.Join(dir, NotesPath), sealBatch(r.batch, 0))
}

// readSavedNotes returns the notes of saveNotes. It moves a damaged file to DamagedJournalPath.
func readSavedNotes(dir string) ([]Note, error) {
	path := filepath.Join(dir, NotesPath)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	lap := journalLap{tailsByPath: make(map[string][]tail)}
	if tails, isValid := parseBatch(content); !isValid || !lap.addTails(tails) {
		return nil, keepDamagedJournal(dir, path)
	}
	return lap.notes, nil
}

// DiscardNotes keeps later calls of ReplayJournal from returning the same notes. Their changes must be on disk.
func DiscardNotes(dir string) error {
	if err := removeJournal(filepath.Join(dir, NotesPath)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
