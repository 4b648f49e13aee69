package auth

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	// maxFileSize is the maximum size of a users or key file, in bytes.
	maxFileSize = 16 << 20
	// watchInterval is how often files are polled for changes. A stat call costs microseconds, works on every file
	// system, and detects the symlink swap that Kubernetes uses to update files.
	watchInterval = time.Second
)

// watchedFile is a configuration file that is polled for changes.
type watchedFile struct {
	path string

	mu sync.Mutex
	// loadedInfo describes the file as it was when it was last read or reported as changed. It is nil if the file was
	// missing. It is guarded by mu.
	loadedInfo os.FileInfo
	polledInfo os.FileInfo // guarded by mu; the file's metadata at the previous poll
}

// read returns the file's contents. It also records the file's metadata, so that pollChanged can detect later changes.
func (w *watchedFile) read() ([]byte, error) {
	f, err := os.Open(filepath.Clean(w.path))
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // The file was only read, so a close error is harmless.
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxFileSize {
		return nil, fmt.Errorf("%s: has more than %d octets", w.path, maxFileSize)
	}
	w.mu.Lock()
	w.loadedInfo = info
	w.mu.Unlock()
	return text, nil
}

// pollChanged reports whether the file differs from the version that was last read. Each change is reported once. The
// file must first be the same in two consecutive polls, so that a half-written file is not loaded.
func (w *watchedFile) pollChanged() bool {
	info, err := os.Stat(w.path)
	if err != nil {
		info = nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	isUnchangedSinceLastPoll := isSameFileVersion(info, w.polledInfo)
	w.polledInfo = info
	if !isUnchangedSinceLastPoll || isSameFileVersion(info, w.loadedInfo) {
		return false
	}
	w.loadedInfo = info // Do not report this version again, even if loading it fails.
	return true
}

func isSameFileVersion(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}
