package authz

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// MaxPolicyBytes is the maximum size of a policy file. For comparison, 100,000 rules take about 5 MiB.
	MaxPolicyBytes = 64 * textfile.MiB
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
	errText  string // Why the file could not be opened, or "".
}

// NewPolicyFile returns a PolicyFile for the policy at path. It does not read the file.
func NewPolicyFile(a *Authorizer, path string) *PolicyFile {
	return &PolicyFile{authorizer: a, path: path, seed: maphash.MakeSeed()}
}

// Reload reads and loads the file even if it has not changed. It is called at startup and on SIGHUP. It returns a read
// error or a *[PolicyError]. In both cases the previous policy stays active and [Status] reports the error.
func (f *PolicyFile) Reload() error {
	var text []byte
	f.mu.Lock()
	version, err := f.read(func(r io.Reader) (err error) {
		text, err = textfile.ReadFrom(r, MaxPolicyBytes)
		return err
	})
	f.loadedVersion = version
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

// read passes the file's contents to consume. It returns a version even if it fails.
func (f *PolicyFile) read(consume func(io.Reader) error) (version fileVersion, err error) {
	file, err := os.Open(f.path)
	if err != nil {
		version.errText = err.Error()
	} else {
		defer func() { _ = file.Close() }()
		var hash maphash.Hash
		hash.SetSeed(f.seed)
		err = consume(io.TeeReader(io.LimitReader(file, MaxPolicyBytes+1), &hash))
		version.checksum = hash.Sum64()
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	if err != nil {
		return version, fmt.Errorf("cannot be read: %w", err)
	}
	return version, nil
}

// discard reads r to its end. Polls use it, because decoding the text would allocate its size four times a second.
func discard(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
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
		current, _ := f.read(discard)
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
