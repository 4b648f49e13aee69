package auth

import (
	"os"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/textfile"
)

// watchInterval is how often files are polled for changes. A stat call costs microseconds, works on every file system,
// and detects the symlink swap that Kubernetes uses to update files.
const watchInterval = time.Second

// watchedFile is a configuration file that is polled for changes.
type watchedFile struct {
	path string

	mu sync.Mutex
	// infoAtLastRead is the file's metadata at the last read, or at the last poll that reported a change. It is nil if
	// the file was missing then. It is guarded by mu.
	infoAtLastRead os.FileInfo
	infoAtLastPoll os.FileInfo // guarded by mu; the file's metadata at the previous poll
}

// read returns the file's text. It also records the file's metadata, so that pollChanged can detect later changes.
func (w *watchedFile) read() ([]byte, error) {
	// The metadata comes first, so that a change between the two steps causes another read.
	info, _ := os.Stat(w.path) // Read reports a file that is missing or inaccessible.
	text, err := textfile.Read(w.path, textfile.MaxSize)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	w.infoAtLastRead = info
	w.mu.Unlock()
	return text, nil
}

// pollChanged reports whether the file has changed since it was last read. It reports each change once, and only after
// two consecutive polls have seen the same metadata. That delay prevents loading a file that is still being written.
func (w *watchedFile) pollChanged() bool {
	info, err := os.Stat(w.path)
	if err != nil {
		info = nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	isUnchangedSinceLastPoll := isSameFileVersion(info, w.infoAtLastPoll)
	w.infoAtLastPoll = info
	if !isUnchangedSinceLastPoll || isSameFileVersion(info, w.infoAtLastRead) {
		return false
	}
	// Record the new metadata now, so that the change is reported only once even if the caller fails to load the file.
	w.infoAtLastRead = info
	return true
}

func isSameFileVersion(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}
