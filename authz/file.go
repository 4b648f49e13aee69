package authz

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"
)

const (
	// debounceDelay is how long the policy file must be unchanged before it is read. Programs often write a file in
	// several steps, and the delay avoids loading a partly written policy.
	debounceDelay = 100 * time.Millisecond
	// maxDebounceDelay limits how long a burst of file system events can postpone reading the file.
	maxDebounceDelay = 500 * time.Millisecond
	// defaultPollInterval is how often the file is polled, for file systems that do not report changes.
	defaultPollInterval = 2 * time.Second
)

// PolicyFile loads the policy of an [Authorizer] from a file and watches the file for changes. It is safe for
// concurrent use.
type PolicyFile struct {
	// Immutable.
	authorizer   *Authorizer
	path         string
	pollInterval time.Duration

	// mu guards lastReadResult and lastFileInfo.
	mu             sync.Mutex
	lastReadResult readResult
	lastFileInfo   fs.FileInfo // The file's metadata at the last read, or nil if Stat failed.
}

// readResult summarizes one read of the policy file. If two consecutive reads have equal results, the second is
// ignored.
type readResult struct {
	checksum [sha256.Size]byte
	errText  string // The read error, or "" if the read succeeded.
}

// NewPolicyFile returns a PolicyFile for the policy at path. It does not read the file.
func NewPolicyFile(a *Authorizer, path string) *PolicyFile {
	return &PolicyFile{authorizer: a, path: path, pollInterval: defaultPollInterval}
}

// Reload reads and loads the file even if it has not changed. It is called at startup and on SIGHUP. It returns a read
// error or a *[PolicyError]. In both cases the previous policy stays active and [Status] reports the error.
func (f *PolicyFile) Reload() error { return f.load(true) }

// poll reloads the file if it has been replaced, or if its size or modification time has changed since the last read.
func (f *PolicyFile) poll() {
	f.mu.Lock()
	previousInfo := f.lastFileInfo
	f.mu.Unlock()
	currentInfo, err := os.Stat(f.path)
	if err != nil || previousInfo == nil || !os.SameFile(previousInfo, currentInfo) || previousInfo.Size() != currentInfo.Size() || !previousInfo.ModTime().Equal(currentInfo.ModTime()) {
		_ = f.load(false)
	}
}

// load reads the file and loads it if its contents have changed or force is true.
func (f *PolicyFile) load(force bool) error {
	f.mu.Lock()
	text, result, err := f.read()
	if result == f.lastReadResult && !force {
		f.mu.Unlock()
		return nil
	}
	f.lastReadResult = result
	if err != nil {
		f.mu.Unlock()
		f.authorizer.ReportLoadError(f.path, err)
		return fmt.Errorf("%s: %w", f.path, err)
	}
	// Load the policy before releasing f.mu. Otherwise two concurrent calls could load their policies in the wrong
	// order, and the older policy would end up active.
	status, err := f.authorizer.loadWithoutNotify(f.path, text)
	f.mu.Unlock()
	f.authorizer.notifyChanged(status)
	return err
}

func (f *PolicyFile) read() (text []byte, result readResult, err error) {
	// Stat runs before the file is read. If the file changes during the read, the next poll then sees different
	// metadata and reads the file again.
	f.lastFileInfo, _ = os.Stat(f.path)
	text, err = readFile(f.path)
	if err != nil {
		return nil, readResult{errText: err.Error()}, err
	}
	return text, readResult{checksum: sha256.Sum256(text)}, nil
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err == nil {
		defer func() { _ = file.Close() }()
		var text []byte
		if text, err = io.ReadAll(io.LimitReader(file, maxPolicyBytes+1)); err == nil {
			return text, nil
		}
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	return nil, fmt.Errorf("cannot be read: %w", err)
}

// Run watches the file and loads it whenever it changes, until ctx is done. Run also detects that an editor has
// replaced the file, or that Kubernetes has replaced a symbolic link in its path. A program that writes the file in
// place should pause for less than 100 ms between writes. Contents that Reload has already loaded are not loaded again.
//
// Run returns an error only if it cannot create a watcher. Reload still works in that case.
func (f *PolicyFile) Run(ctx context.Context) error {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("watching %s: %w", f.path, err)
	}
	defer func() { _ = w.Close() }()
	dirs := dirWatcher{watcher: w}
	f.run(ctx, w.Events, w.Errors, func() { dirs.watchPath(f.path) })
	return nil
}

// run is the event loop of Run. Before each check of the file it calls updateWatches, because a changed symbolic link
// may have moved the file to a directory that is not watched yet.
func (f *PolicyFile) run(ctx context.Context, events <-chan fsnotify.Event, watchErrors <-chan error, updateWatches func()) {
	pollTicker := time.NewTicker(f.pollInterval)
	defer pollTicker.Stop()
	// Start the timer now, without waiting for an event. The file may have changed before the watch was set up.
	debounceTimer := time.NewTimer(debounceDelay)
	defer debounceTimer.Stop()
	var firstEventAt time.Time // The time of the first unhandled event, or zero if there is none.
	updateWatches()
	for {
		select {
		case <-ctx.Done():
			return
		case err := <-watchErrors:
			// A watcher error can mean that change events were lost, so schedule a read of the file.
			if err != nil {
				debounceTimer.Reset(debounceDelay)
			}
		case <-events:
			if firstEventAt.IsZero() {
				firstEventAt = time.Now()
			}
			if time.Since(firstEventAt) < maxDebounceDelay {
				debounceTimer.Reset(debounceDelay)
			}
			continue
		case <-pollTicker.C:
			if firstEventAt.IsZero() {
				updateWatches()
				f.poll()
			}
		case <-debounceTimer.C:
			firstEventAt = time.Time{}
			updateWatches()
			_ = f.load(false) // The error can be ignored here, because Authorizer.Status reports it.
		}
	}
}

// dirWatcher watches the directories that determine which file a path resolves to.
type dirWatcher struct {
	watcher     *fsnotify.Watcher
	directories []string
}

// watchPath watches the directory of path and the directories of the symbolic links that it resolves through. It stops
// watching all other directories.
func (w *dirWatcher) watchPath(path string) {
	const maxSymlinks = 40 // Linux follows at most this many symbolic links in a path.
	var wantedDirs []string
	for range maxSymlinks {
		directory := filepath.Dir(path)
		wantedDirs = append(wantedDirs, directory)
		// The directory may itself be reached through a symbolic link. In that case also watch the link's target and
		// the directory's parent.
		if resolvedPath, err := filepath.EvalSymlinks(directory); err == nil && resolvedPath != directory {
			wantedDirs = append(wantedDirs, resolvedPath, filepath.Dir(directory))
		}
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(directory, target)
		}
		path = target
	}
	for _, old := range w.directories {
		if !slices.Contains(wantedDirs, old) {
			_ = w.watcher.Remove(old)
		}
	}
	w.directories = w.directories[:0]
	for _, directory := range wantedDirs {
		// Add the watch even if the directory was watched before. The directory may have been deleted and recreated,
		// which removes the old watch.
		if w.watcher.Add(directory) == nil {
			w.directories = append(w.directories, directory)
		}
	}
}
