package conformance_test

import (
	"cmp"
	"flag"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var rewriteFlag = flag.Bool("rewrite", false, "replace failed expectations in the scripts with the frames that arrived")

// These constants limit how many scripts run at once, regardless of -parallel. Scripts marked "slow" mostly sleep, so
// many of them can run together. The other scripts are CPU-bound. Running more of those would be no faster, and would
// disturb the timing of the slow scripts. Several "heavy" scripts at once would starve all other tests on a small
// machine, including those of other packages.
const (
	maxConcurrentFastScripts  = 4
	maxConcurrentSlowScripts  = 16
	maxConcurrentHeavyScripts = 1
)

// wireProtocolDirs are the script directories whose results depend most on the STOMP version and the transport.
var wireProtocolDirs = []string{
	"ack", "connect", "disconnect", "error", "escape", "frame", "headers", "heartbeat", "limits", "nack", "unsubscribe",
}

func TestMain(m *testing.M) { rig.Main(m, nil) }

func loadScripts(t *testing.T) []*conformance.Script {
	t.Helper()
	scripts, err := conformance.Load(os.DirFS("testdata"))
	if err != nil {
		t.Fatal(err)
	}
	return scripts
}

// TestConformance runs the scripts against natstomp processes. The package comment says which scripts, STOMP versions
// and transports each test tier covers.
func TestConformance(t *testing.T) {
	servers := testserver.NewPool[*testserver.Server](t)
	var fastRuns, slowRuns, heavyRuns []scriptRun
	for _, script := range loadScripts(t) {
		runs := scriptRunsForTestTier(script)
		switch {
		case script.IsHeavy:
			heavyRuns = append(heavyRuns, runs...)
		case script.IsSlow:
			slowRuns = append(slowRuns, runs...)
		default:
			fastRuns = append(fastRuns, runs...)
		}
	}
	// Start the longest scripts first, so that their waits overlap with the other runs.
	slices.SortStableFunc(slowRuns, func(a, b scriptRun) int { return cmp.Compare(b.script.TotalWait, a.script.TotalWait) })

	var wg sync.WaitGroup
	wg.Go(func() { runConcurrently(t, servers, fastRuns, maxConcurrentFastScripts) })
	wg.Go(func() { runConcurrently(t, servers, slowRuns, maxConcurrentSlowScripts) })
	wg.Go(func() { runConcurrently(t, servers, heavyRuns, maxConcurrentHeavyScripts) })
	wg.Wait()
}

// scriptRun is one run of a script, in one STOMP version and over one transport.
type scriptRun struct {
	script       *conformance.Script
	version      string
	useWebSocket bool
	hiddenText   string // See conformance.Env.
}

// scriptRunsForTestTier returns the runs of script that belong to the current test tier.
func scriptRunsForTestTier(script *conformance.Script) []scriptRun {
	if script.IsSlow && testing.Short() || script.IsLong && !tier.IsLong() {
		return nil
	}
	testsWireProtocol := slices.Contains(wireProtocolDirs, path.Dir(script.Name))
	runAllVersions := tier.Pick(testsWireProtocol, true)
	var runs []scriptRun
	for _, version := range script.Versions {
		isNewestVersion := version == slices.Max(script.Versions)
		if runAllVersions || isNewestVersion || script.HasStepsOnlyFor(version) {
			runs = append(runs, scriptRun{script: script, version: version})
		}
		if !script.TCPOnly && tier.Pick(testsWireProtocol && isNewestVersion, true) {
			runs = append(runs, scriptRun{script: script, version: version, useWebSocket: true})
		}
	}
	return runs
}

// runConcurrently executes each run as a subtest, at most maxConcurrent at a time, and returns when all have finished.
func runConcurrently(t *testing.T, servers *testserver.Pool[*testserver.Server], runs []scriptRun, maxConcurrent int) {
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, maxConcurrent)
	for _, run := range runs {
		name := run.script.Name + "/" + run.version
		if run.useWebSocket {
			name += "/ws"
		}
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			t.Run(name, func(t *testing.T) { runScript(t, servers, run) })
		})
	}
	wg.Wait()
}

// serverFor returns a server with the settings of script. If the script needs its own server, that server stops when
// the test ends.
func serverFor(t *testing.T, servers *testserver.Pool[*testserver.Server], script *conformance.Script) *testserver.Server {
	t.Helper()
	key := strings.Join(script.Flags, " ") + " " + script.ConfigFileText
	if script.NeedsOwnServer {
		key += " " + t.Name()
	}
	server, err := servers.Get(key, func(dir string) (*testserver.Server, error) { return launchServer(dir, script) })
	if err != nil {
		t.Fatal(err)
	}
	if script.NeedsOwnServer {
		t.Cleanup(func() { servers.Stop(t, key) })
	}
	return server
}

func runScript(t *testing.T, servers *testserver.Pool[*testserver.Server], run scriptRun) {
	script := run.script
	server := serverFor(t, servers, script)
	env := conformance.Env{Server: server, UseWebSocket: run.useWebSocket, HiddenText: run.hiddenText}
	if run.useWebSocket {
		env.IDSuffix = "ws"
	}
	if *rewriteFlag {
		env.RewriteLine = func(line int, text string) { replaceLine(t, script.Name, line, text) }
	}
	if err := conformance.Run(env, script, run.version); err != nil {
		t.Error(err)
	}
}

// launchServer starts natstomp in dir with the flags and the configuration file of script.
func launchServer(dir string, script *conformance.Script) (*testserver.Server, error) {
	if err := script.WriteConfig(dir); err != nil {
		return nil, err
	}
	// Together, the scripts that share a server create more queues than the default limit allows.
	return testserver.Launch(dir, append([]string{"--limits-queues", "10000"}, script.Flags...)...)
}

// rewriteMu serializes the changes that -rewrite makes to script files.
var rewriteMu sync.Mutex

// replaceLine replaces a line, counted from 0, in the file of a script.
func replaceLine(t *testing.T, scriptName string, line int, text string) {
	rewriteMu.Lock()
	defer rewriteMu.Unlock()
	file := filepath.Join("testdata", filepath.FromSlash(scriptName)+".txt")
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(content), "\n")
	lines[line] = text
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Logf("rewrote %s:%d", file, line+1)
}

// TestScripts checks that all scripts load, and that no two of them share a value of ${id}.
func TestScripts(t *testing.T) {
	scripts := loadScripts(t)
	if got, want := len(scripts), 390; got < want {
		t.Errorf("scripts: got %d, want at least %d", got, want)
	}
	namesByID := map[string]string{}
	for _, script := range scripts {
		// ${id} is the script's name with its punctuation replaced by "-". Two names that differ only in punctuation
		// would therefore get the same ${id}.
		id := strings.NewReplacer("/", "-", ".", "-").Replace(script.Name)
		if conflictingName := namesByID[id]; conflictingName != "" {
			t.Errorf("%s and %s have the same ${id}", script.Name, conflictingName)
		}
		namesByID[id] = script.Name
	}
}
