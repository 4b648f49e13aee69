package authz_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/authz"
)

const (
	policyAllowingA = "p, alice, events, a, read, allow\n"
	policyAllowingB = "p, alice, events, b, read, allow\n"
)

// pollInterval is how often a PolicyFile checks its file.
const pollInterval = 250 * time.Millisecond

// watchFixture is an Authorizer whose policy file is being watched.
type watchFixture struct {
	t        *testing.T
	session  *authz.Session
	statuses chan authz.Status
	path     string
	file     *authz.PolicyFile
	stop     context.CancelFunc
}

// startWatching loads the policy file at path and watches it until the test ends. It needs a fake clock.
func startWatching(t *testing.T, path string) *watchFixture {
	t.Helper()
	w := &watchFixture{t: t, statuses: make(chan authz.Status, 100), path: path}
	a, err := authz.New(authz.Config{OnLoadAttempt: func(st authz.Status) { w.statuses <- st }})
	must(t, err)
	w.file = authz.NewPolicyFile(a, path)
	must(t, w.file.Reload())
	<-w.statuses
	w.session = newSession(t, a, "alice")
	ctx, cancel := context.WithCancel(t.Context())
	w.stop = cancel
	go w.file.Run(ctx)
	return w
}

// poll waits for pollCount polls, and checks how many load attempts they made.
func (w *watchFixture) poll(pollCount, wantAttempts int) {
	w.t.Helper()
	time.Sleep(time.Duration(pollCount) * pollInterval)
	synctest.Wait()
	if got := len(w.statuses); got != wantAttempts {
		w.t.Fatalf("got %d load attempts, want %d", got, wantAttempts)
	}
}

// expectLoad checks that the second poll loads a policy that allows only channel.
func (w *watchFixture) expectLoad(channel string) {
	w.t.Helper()
	w.poll(1, 0)
	w.poll(1, 1)
	must(w.t, (<-w.statuses).Err)
	w.checkOnlyAllowed(channel)
}

// expectError expects a single load error that starts with the file's path followed by reason.
func (w *watchFixture) expectError(reason string) {
	w.t.Helper()
	w.poll(2, 1)
	if err := (<-w.statuses).Err; err == nil || !strings.HasPrefix(err.Error(), w.path+reason) {
		w.t.Fatalf("got error %v, want %s", err, reason)
	}
	w.poll(10, 0)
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
// Regression test for apache/casbin#40.
func TestFileChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "policy.csv")
		writeFile(t, path, policyAllowingA)
		w := startWatching(t, path)
		w.checkOnlyAllowed("a")

		writeFile(t, path, policyAllowingB) // Overwrite the file in place.
		w.expectLoad("b")

		writeFile(t, path+".new", policyAllowingA) // Rename a new file over the old one, as editors do.
		must(t, os.Rename(path+".new", path))
		w.expectLoad("a")

		must(t, os.Rename(path, path+"~")) // Rename the file to a backup name, as some editors do before they save.
		writeFile(t, path, policyAllowingB)
		w.expectLoad("b")

		must(t, os.Remove(path))
		w.expectError(": cannot be read: no such file or directory")
		w.checkOnlyAllowed("b")
		// Recreate the deleted file with the policy that is still active. The watcher must report a successful load
		// even though the policy is unchanged, because that clears the earlier read error.
		writeFile(t, path, policyAllowingB)
		w.expectLoad("b")

		writeFile(t, path, policyAllowingA+"p, alice, events, c, raed, allow\n")
		w.expectError(`:2: action "raed"`)
		w.checkOnlyAllowed("b")
		writeFile(t, path, policyAllowingA)
		w.expectLoad("a")

		info, err := os.Stat(path)
		must(t, err)
		writeFile(t, path, policyAllowingB) // Keep the size and the modification time, as cp -p can.
		must(t, os.Chtimes(path, time.Time{}, info.ModTime()))
		w.expectLoad("b")

		writeFile(t, path, policyAllowingA)
		must(t, os.Chmod(path, 0))
		if _, err := os.ReadFile(path); err != nil { // Root can still read the file.
			w.expectError(": cannot be read: permission denied")
		}
		must(t, os.Chmod(path, 0o600))
		w.expectLoad("a")

		w.stop()
		writeFile(t, path, policyAllowingB)
		w.poll(10, 0)
		w.checkOnlyAllowed("a")
		must(t, w.file.Reload())
		w.checkOnlyAllowed("b")
	})
}

// TestFileDebounce checks that a file written in several quick steps is loaded only once it is complete. It also checks
// that continuous changes do not postpone loading forever.
func TestFileDebounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "policy.csv")
		writeFile(t, path, policyAllowingA)
		w := startWatching(t, path)
		for _, part := range []string{"", policyAllowingB[:10]} {
			writeFile(t, path, part)
			w.poll(1, 0)
		}
		writeFile(t, path, policyAllowingB)
		w.expectLoad("b")
		for i, wantAttempts := range []int{0, 0, 0, 1} {
			writeFile(t, path, policyAllowingA+strings.Repeat("\n", i))
			w.poll(1, wantAttempts)
		}
		w.checkOnlyAllowed("a")
	})
}

// TestFileSymlinks checks that the watcher detects an update of a Kubernetes volume. There, policy.csv is a symbolic
// link to ..data/policy.csv, and ..data is a link to a directory. An update changes only the ..data link.
func TestFileSymlinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		w := startWatching(t, path)
		w.checkOnlyAllowed("a")
		publishPolicy("..2", policyAllowingB)
		must(t, os.RemoveAll(filepath.Join(dir, "..1")))
		w.expectLoad("b")
		publishPolicy("..3", policyAllowingA)
		w.expectLoad("a")

		// Overwrite the link's target, which is in another directory.
		writeFile(t, filepath.Join(dir, "..3", "policy.csv"), policyAllowingB)
		w.expectLoad("b")
	})
}

// TestFileDirectoryRecreated checks that watching continues after the file's directory is removed and recreated.
func TestFileDirectoryRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "conf")
		must(t, os.Mkdir(dir, 0o700))
		path := filepath.Join(dir, "policy.csv")
		writeFile(t, path, policyAllowingA)
		w := startWatching(t, path)
		must(t, os.RemoveAll(dir))
		w.expectError(": cannot be read")
		w.checkOnlyAllowed("a")
		must(t, os.Mkdir(dir, 0o700))
		writeFile(t, path, policyAllowingB)
		w.expectLoad("b")
		writeFile(t, path, policyAllowingA)
		w.expectLoad("a")
	})
}

// TestFileUnchanged checks that rewriting the same contents, touching the file or changing other files in its directory
// does not cause a reload.
func TestFileUnchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "policy.csv")
		writeFile(t, path, policyAllowingA)
		w := startWatching(t, path)
		replaceFile := func(text string) {
			writeFile(t, path+".new", text)
			must(t, os.Rename(path+".new", path))
		}
		for range 3 {
			replaceFile(policyAllowingA)
			must(t, os.Chtimes(path, time.Now(), time.Now()))
			writeFile(t, path+".other", policyAllowingB)
		}
		w.poll(10, 0)
		replaceFile(policyAllowingB)
		w.expectLoad("b")
	})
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
