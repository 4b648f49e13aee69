package authz

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"
)

const (
	// pollInterval is how often the policy file is checked for changes.
	pollInterval = 250 * time.Millisecond
	// maxPendingPolls is the number of polls after which a file that keeps changing is loaded anyway.
	maxPendingPolls = 4
)

// PolicyFile loads the policy of an [Authorizer] from a file and watches the file for changes. It is safe for
// concurrent use.
type PolicyFile struct {
	// Immutable.
	authorizer *Authorizer
	path       string
	seed       maphash.Seed

	mu            sync.Mutex
	loadedVersion fileVersion // guarded by mu; the version at the last load, even if that failed
}

// fileVersion identifies the contents of the policy file. Metadata would not be enough: a rewrite can keep the size and
// the modification time, and missing it would leave a revoked permission in place.
type fileVersion struct {
	checksum uint64
	errText  string // The read error, or "" if the read succeeded.
}

// NewPolicyFile returns a PolicyFile for the policy at path. It does not read the file.
func NewPolicyFile(a *Authorizer, path string) *PolicyFile {
	return &PolicyFile{authorizer: a, path: path, seed: maphash.MakeSeed()}
}

// Reload reads and loads the file even if it has not changed. It is called at startup and on SIGHUP. It returns a read
// error or a *[PolicyError]. In both cases the previous policy stays active and [Status] reports the error.
func (f *PolicyFile) Reload() error {
	var text bytes.Buffer
	f.mu.Lock()
	version, err := f.copyTo(&text)
	f.loadedVersion = version
	if err != nil {
		f.mu.Unlock()
		f.authorizer.ReportLoadError(f.path, err)
		return fmt.Errorf("%s: %w", f.path, err)
	}
	// Load the policy before releasing f.mu. Otherwise two concurrent calls could load their policies in the wrong
	// order, and the older policy would end up active.
	status, err := f.authorizer.loadWithoutNotify(f.path, text.Bytes())
	f.mu.Unlock()
	f.authorizer.notifyChanged(status)
	return err
}

// copyTo writes the file's contents to w. It returns a version even if it fails.
func (f *PolicyFile) copyTo(w io.Writer) (fileVersion, error) {
	file, err := os.Open(f.path)
	if err == nil {
		defer func() { _ = file.Close() }()
		var hash maphash.Hash
		hash.SetSeed(f.seed)
		if _, err = io.Copy(w, io.TeeReader(io.LimitReader(file, maxPolicyBytes+1), &hash)); err == nil {
			return fileVersion{checksum: hash.Sum64()}, nil
		}
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	return fileVersion{errText: err.Error()}, fmt.Errorf("cannot be read: %w", err)
}

// Run polls the file every 250 ms until ctx is done. It loads a change once two consecutive polls have seen the same
// contents, which avoids loading a partly written policy, or after a second if the contents keep changing. Contents
// that Reload has already loaded are not loaded again.
func (f *PolicyFile) Run(ctx context.Context) {
	var previous fileVersion
	pendingPolls := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pollInterval):
		}
		f.mu.Lock()
		current, _ := f.copyTo(io.Discard)
		isLoaded := current == f.loadedVersion
		f.mu.Unlock()
		switch pendingPolls++; {
		case isLoaded:
			pendingPolls = 0
		case current == previous || pendingPolls == maxPendingPolls:
			pendingPolls = 0
			_ = f.Reload() // Authorizer.Status reports the error.
		}
		previous = current
	}
}
