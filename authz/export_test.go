package authz

import (
	"context"
	"time"

	"github.com/fsnotify/fsnotify"
)

// DebounceDelay is how long a file must be unchanged before it is read.
const DebounceDelay = debounceDelay

// SetPollInterval sets how often f polls its file. It must be called before Run.
func SetPollInterval(f *PolicyFile, d time.Duration) { f.pollInterval = d }

// RunWithEvents is like PolicyFile.Run, but takes its file system events from the test.
func RunWithEvents(ctx context.Context, f *PolicyFile, events <-chan fsnotify.Event) {
	f.run(ctx, events, nil, func() {})
}

// BlockLoads takes the lock that Load holds while it parses and indexes a policy. Loads block until release is called.
func BlockLoads(a *Authorizer) (release func()) {
	a.mu.Lock()
	return a.mu.Unlock
}
