package authz_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	policyAllowingA = "p, alice, events, a, read, allow\n"
	policyAllowingB = "p, alice, events, b, read, allow\n"
)

// watchFixture is an Authorizer whose policy file is being watched.
type watchFixture struct {
	t          *testing.T
	authorizer *authz.Authorizer
	session    *authz.Session
	statuses   chan authz.Status
	path       string
	file       *authz.PolicyFile
	runResult  chan error
	cancel     context.CancelFunc
}

// startWatching loads the policy file at path and watches it until the test ends. Pass a long pollInterval to rule out
// polling, so that only file system events trigger a reload.
func startWatching(t *testing.T, path string, pollInterval time.Duration) *watchFixture {
	t.Helper()
	w := &watchFixture{t: t, statuses: make(chan authz.Status, 100), path: path, runResult: make(chan error, 1)}
	var err error
	if w.authorizer, err = authz.New(authz.Config{OnLoadAttempt: func(st authz.Status) { w.statuses <- st }}); err != nil {
		t.Fatal(err)
	}
	w.file = authz.NewPolicyFile(w.authorizer, path)
	authz.SetPollInterval(w.file, pollInterval)
	if err := w.file.Reload(); err != nil {
		t.Fatal(err)
	}
	w.waitForLoad(true)
	w.session = newSession(t, w.authorizer, "alice")
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel = cancel
	go func() { w.runResult <- w.file.Run(ctx) }()
	t.Cleanup(w.stop)
	return w
}

func (w *watchFixture) stop() {
	w.cancel()
	select {
	case err := <-w.runResult:
		if err != nil {
			w.t.Errorf("Run: got %v, want nil", err)
		}
		w.runResult <- nil // Put a result back, so that a second call of stop does not block.
	case <-time.After(poll.Timeout):
		w.t.Error("Run did not return")
	}
}

// waitForLoad waits for a successful load if wantSuccess is true, and for a failed load otherwise.
func (w *watchFixture) waitForLoad(wantSuccess bool) authz.Status {
	w.t.Helper()
	return w.waitForStatus(fmt.Sprintf("load success = %t", wantSuccess), func(st authz.Status) bool { return (st.Err == nil && st.PolicyEpoch > 0) == wantSuccess })
}

// waitForError waits for a load error that starts with the file's path followed by reason.
func (w *watchFixture) waitForError(reason string) {
	w.t.Helper()
	w.waitForStatus(reason, func(st authz.Status) bool { return st.Err != nil && strings.HasPrefix(st.Err.Error(), w.path+reason) })
}

func (w *watchFixture) waitForStatus(description string, isExpected func(authz.Status) bool) authz.Status {
	w.t.Helper()
	var lastStatus authz.Status
	for {
		select {
		case lastStatus = <-w.statuses:
			if isExpected(lastStatus) {
				return lastStatus
			}
		case <-time.After(poll.Timeout):
			w.t.Fatalf("timed out with status %+v, want %s", lastStatus, description)
		}
	}
}

func (w *watchFixture) checkOnlyAllowed(channel string) {
	w.t.Helper()
	for _, c := range []string{"a", "b"} {
		if got := w.session.Allowed(authz.Read, "events", c); got != (c == channel) {
			w.t.Errorf("%s: got %t, want access to %s only", c, got, channel)
		}
	}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestFileChanges checks that the watcher detects the common ways of changing a file.
// It covers report FR-121 (see test/field/reports_test.go).
func TestFileChanges(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "policy.csv")
	writeFile(t, path, policyAllowingA)
	w := startWatching(t, path, time.Hour)
	w.checkOnlyAllowed("a")

	writeFile(t, path, policyAllowingB) // Overwrite the file in place.
	w.waitForLoad(true)
	w.checkOnlyAllowed("b")

	writeFile(t, path+".new", policyAllowingA) // Rename a new file over the old one, as editors do.
	must(t, os.Rename(path+".new", path))
	w.waitForLoad(true)
	w.checkOnlyAllowed("a")

	must(t, os.Rename(path, path+"~")) // Rename the file to a backup name, as some editors do before they save.
	writeFile(t, path, policyAllowingB)
	w.waitForLoad(true)
	w.checkOnlyAllowed("b")

	must(t, os.Remove(path))
	w.waitForError(": cannot be read: no such file or directory")
	w.checkOnlyAllowed("b")
	// Recreate the deleted file with the policy that is still active. The watcher must report a successful load even
	// though the policy is unchanged, because that clears the earlier read error.
	writeFile(t, path, policyAllowingB)
	w.waitForLoad(true)
	w.checkOnlyAllowed("b")

	writeFile(t, path, policyAllowingA+"p, alice, events, c, raed, allow\n")
	w.waitForError(`:2: action "raed"`)
	w.checkOnlyAllowed("b")
	writeFile(t, path, policyAllowingA)
	w.waitForLoad(true)
	w.checkOnlyAllowed("a")

	w.stop()
	writeFile(t, path, policyAllowingB)
	w.checkOnlyAllowed("a")
	must(t, w.file.Reload())
	w.checkOnlyAllowed("b")
}

// TestFileDebounce checks that a file written in several quick steps is loaded only once it is complete. It also checks
// that continuous changes do not postpone loading forever.
func TestFileDebounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "policy.csv")
		writeFile(t, path, policyAllowingA)
		a := newAuthorizer(t, policyAllowingA)
		f := authz.NewPolicyFile(a, path)
		authz.SetPollInterval(f, time.Hour)
		must(t, f.Reload())
		ctx, cancel := context.WithCancel(t.Context())
		events := make(chan fsnotify.Event)
		var wg sync.WaitGroup
		wg.Go(func() { authz.RunWithEvents(ctx, f, events) })
		writeAndSleep := func(text string, delay time.Duration) authz.Status {
			writeFile(t, path, text)
			events <- fsnotify.Event{}
			time.Sleep(delay)
			synctest.Wait()
			return a.Status()
		}
		initialEpoch := a.Status().PolicyEpoch
		writeAndSleep("", authz.DebounceDelay-time.Millisecond)
		if st := writeAndSleep(policyAllowingB, authz.DebounceDelay-time.Millisecond); st.PolicyEpoch != initialEpoch || st.FailedLoadCount != 0 {
			t.Errorf("got %+v between the steps, want the previous policy", st)
		}
		if st := writeAndSleep(policyAllowingB+policyAllowingA, authz.DebounceDelay); st.PolicyEpoch != initialEpoch+1 || st.RuleCount != 2 || st.FailedLoadCount != 0 {
			t.Errorf("got %+v, want the whole policy at once", st)
		}
		for range 10 {
			writeAndSleep(policyAllowingA, authz.DebounceDelay-10*time.Millisecond)
		}
		if st := a.Status(); st.PolicyEpoch != initialEpoch+2 || st.RuleCount != 1 {
			t.Errorf("got %+v for a file that changes continuously, want its contents loaded", st)
		}
		cancel()
		wg.Wait()
	})
}

// TestFileSymlinks checks that the watcher detects an update of a Kubernetes volume. There, policy.csv is a symbolic
// link to ..data/policy.csv, and ..data is a link to a directory. An update changes only the ..data link.
func TestFileSymlinks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	publishPolicy := func(name, text string) {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		writeFile(t, filepath.Join(dir, name, "policy.csv"), text)
		must(t, os.Symlink(name, filepath.Join(dir, "..data_tmp")))
		must(t, os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")))
	}
	publishPolicy("..1", policyAllowingA)
	path := filepath.Join(dir, "policy.csv")
	must(t, os.Symlink(filepath.Join("..data", "policy.csv"), path))
	w := startWatching(t, path, time.Hour)
	w.checkOnlyAllowed("a")
	publishPolicy("..2", policyAllowingB)
	must(t, os.RemoveAll(filepath.Join(dir, "..1")))
	w.waitForLoad(true)
	w.checkOnlyAllowed("b")
	publishPolicy("..3", policyAllowingA)
	w.waitForLoad(true)
	w.checkOnlyAllowed("a")

	// Overwrite the link's target, which is in another directory.
	writeFile(t, filepath.Join(dir, "..3", "policy.csv"), policyAllowingB)
	w.waitForLoad(true)
	w.checkOnlyAllowed("b")
}

// TestFileDirectoryRecreated checks that watching continues after the file's directory is removed and recreated.
func TestFileDirectoryRecreated(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "conf")
	must(t, os.Mkdir(dir, 0o700))
	path := filepath.Join(dir, "policy.csv")
	writeFile(t, path, policyAllowingA)
	w := startWatching(t, path, 50*time.Millisecond)
	must(t, os.RemoveAll(dir))
	w.waitForLoad(false)
	w.checkOnlyAllowed("a")
	must(t, os.Mkdir(dir, 0o700))
	writeFile(t, path, policyAllowingB)
	w.waitForLoad(true)
	w.checkOnlyAllowed("b")
	writeFile(t, path, policyAllowingA)
	w.waitForLoad(true)
	w.checkOnlyAllowed("a")
}

// TestFileUnchanged checks that rewriting the same contents, touching the file or changing other files in its directory
// does not cause a reload.
func TestFileUnchanged(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "policy.csv")
	writeFile(t, path, policyAllowingA)
	w := startWatching(t, path, 50*time.Millisecond)
	replaceFile := func(text string) {
		writeFile(t, path+".new", text)
		must(t, os.Rename(path+".new", path))
	}
	for range 3 {
		replaceFile(policyAllowingA)
		must(t, os.Chtimes(path, time.Now(), time.Now()))
		writeFile(t, path+".other", policyAllowingB)
	}
	select {
	case st := <-w.statuses:
		t.Errorf("got status %+v, want no notification", st)
	case <-time.After(500 * time.Millisecond):
	}
	replaceFile(policyAllowingB)
	if st := w.waitForLoad(true); st.PolicyEpoch != 2 {
		t.Errorf("got epoch %d, want 2: the contents changed only once", st.PolicyEpoch)
	}
}

// TestFileErrors checks the errors for a missing file and for a directory.
func TestFileErrors(t *testing.T) {
	dir := t.TempDir()
	a := newAuthorizer(t, policyAllowingA)
	for path, want := range map[string]string{
		filepath.Join(dir, "none"): ": cannot be read: no such file or directory", dir: ": cannot be read: is a directory",
	} {
		err := authz.NewPolicyFile(a, path).Reload()
		if err == nil || err.Error() != path+want || a.Status().Err == nil {
			t.Errorf("%s: got %v, want %s", path, err, path+want)
		}
	}
	if !newSession(t, a, "alice").Allowed(authz.Read, "events", "a") {
		t.Error("the previous policy is no longer active")
	}
}
