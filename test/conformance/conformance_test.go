package conformance_test

import (
	"errors"
	"flag"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var rewriteFlag = flag.Bool("rewrite", false, "replace failed expectations in the scripts with the frames that arrived")

// wireProtocolDirs are the script directories whose results depend most on the STOMP version and the transport.
var wireProtocolDirs = []string{
	"ack", "connect", "disconnect", "error", "escape", "frame", "headers", "heartbeat", "limits", "nack", "unsubscribe",
}

// storageDirs are the script directories whose results depend most on when messages and acks are synced.
var storageDirs = []string{"ack", "deadletter", "nack", "queue", "receipt", "requeue", "transaction"}

func TestMain(m *testing.M) {
	if flag.Parse(); *rewriteFlag {
		_ = flag.Set("test.parallel", "1") // Several runs may rewrite the same file.
	}
	rig.Main(m, nil)
}

// loadScripts returns the scripts of the current tier. In the process of a bubble, it saves time by returning only the
// script of that bubble.
func loadScripts(t *testing.T) []*conformance.Script {
	t.Helper()
	if parts := strings.Split(bubble.ChildTest(), "/"); len(parts) > 2 {
		name := path.Join(parts[1:3]...)
		return []*conformance.Script{parseScript(t, name, readScript(t, name))}
	}
	scripts, err := conformance.Load(os.DirFS("testdata"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(scripts, func(s *conformance.Script) bool { return s.IsLong && !tier.IsLong() })
}

// TestConformance runs the scripts. The package comment says which STOMP versions and transports each tier covers.
func TestConformance(t *testing.T) {
	t.Parallel()
	forEachScript(t, func(t *testing.T, servers *serverPool, script *conformance.Script) {
		for _, run := range scriptRunsForTestTier(script) {
			run.start(t, servers)
		}
	})
}

type serverPool = testserver.Pool[*testserver.Server]

// forEachScript calls visit for each script, within one subtest for each directory. The servers of a directory stop
// before the next one starts, because dozens of idle servers would load the machine.
func forEachScript(t *testing.T, visit func(t *testing.T, servers *serverPool, script *conformance.Script)) {
	scriptsByDir := map[string][]*conformance.Script{}
	for _, script := range loadScripts(t) {
		dir := path.Dir(script.Name)
		scriptsByDir[dir] = append(scriptsByDir[dir], script)
	}
	for _, dir := range slices.Sorted(maps.Keys(scriptsByDir)) {
		t.Run(dir, func(t *testing.T) {
			servers := testserver.NewPool[*testserver.Server](t)
			for _, script := range scriptsByDir[dir] {
				visit(t, servers, script)
			}
		})
	}
}

// TestConformanceWithFsync runs the scripts of storageDirs with the default durability on a real disk. On the fake
// clock, a slow disk cannot cause a timeout. The timed scripts already run this way in TestConformance.
func TestConformanceWithFsync(t *testing.T) {
	t.Parallel()
	for _, script := range loadScripts(t) {
		if !script.IsTimed && slices.Contains(storageDirs, path.Dir(script.Name)) && !strings.Contains(readScript(t, script.Name), "\nserver kill") {
			t.Run(script.Name, bubble.Wrap(func(t *testing.T) {
				if err := runNewestVersion(startInBubble(t, script), script); err != nil {
					t.Error(err)
				}
			}))
		}
	}
}

// scriptRun is one run of a script, in one STOMP version and over one transport.
type scriptRun struct {
	script       *conformance.Script
	version      string
	useWebSocket bool
}

// scriptRunsForTestTier returns the runs of script that belong to the current test tier.
func scriptRunsForTestTier(script *conformance.Script) []scriptRun {
	runAllVersions := tier.IsLong() || slices.Contains(wireProtocolDirs, path.Dir(script.Name))
	var runs []scriptRun
	for _, version := range script.Versions {
		isNewestVersion := version == slices.Max(script.Versions)
		if runAllVersions || isNewestVersion || script.HasStepsOnlyFor(version) {
			runs = append(runs, scriptRun{script: script, version: version})
		}
		if !script.TCPOnly && runAllVersions && (isNewestVersion || tier.IsLong()) {
			runs = append(runs, scriptRun{script: script, version: version, useWebSocket: true})
		}
	}
	return runs
}

// start starts the run as a parallel subtest.
func (run scriptRun) start(t *testing.T, servers *serverPool) {
	name := path.Base(run.script.Name) + "/" + run.version
	env := conformance.Env{UseWebSocket: run.useWebSocket}
	if run.useWebSocket {
		name, env.IDSuffix = name+"-ws", "ws"
	}
	t.Run(name, withServer(servers, run.script, func(t *testing.T, server *testserver.Server) {
		env.Server = server
		if *rewriteFlag {
			env.RewriteLine = func(line int, text string) { replaceLine(t, run.script.Name, line, text) }
		}
		if err := conformance.Run(env, run.script, run.version); err != nil {
			t.Error(err)
		}
	}))
}

// withServer returns a parallel subtest that calls test with a server for script, in a bubble if the script is timed.
func withServer(servers *serverPool, script *conformance.Script, test func(*testing.T, *testserver.Server)) func(*testing.T) {
	if script.IsTimed {
		return bubble.Wrap(func(t *testing.T) { test(t, startInBubble(t, script)) })
	}
	return func(t *testing.T) {
		t.Parallel()
		test(t, serverFor(t, servers, script))
	}
}

// startInBubble starts a server with the settings of script and the durability fsync, on a real disk.
func startInBubble(t *testing.T, script *conformance.Script) *testserver.Server {
	t.Helper()
	dir := natstest.DiskDir(t)
	// The bubble has the process to itself, so it may change the working directory.
	if err := errors.Join(os.Chdir(dir), script.WriteConfig(dir)); err != nil {
		t.Fatal(err)
	}
	return testserver.StartBinary(t, "", dir, append([]string{"--nats-embedded-durability", "fsync"}, script.Flags...)...)
}

// TestBubbleUsesFsync checks that the scripts in a bubble get the durability that startInBubble asks for.
func TestBubbleUsesFsync(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		conn, err := stompclient.Dial(startInBubble(t, &conformance.Script{}).TCPAddr)
		if err != nil {
			t.Fatal(err)
		}
		switch got := rig.NewClient(t, conn).Login().Get("durability"); got {
		case "fsync":
		case "memory":
			tier.SkipMissing(t, "a disk for /var/tmp")
		default:
			t.Errorf("got the durability %q, want fsync", got)
		}
	})
}

// serverFor returns a process with the settings of script. If the script needs its own server, that server stops when
// the test ends.
func serverFor(t *testing.T, servers *serverPool, script *conformance.Script) *testserver.Server {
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

// launchServer starts natstomp in dir with the flags and the configuration file of script.
func launchServer(dir string, script *conformance.Script) (*testserver.Server, error) {
	if err := script.WriteConfig(dir); err != nil {
		return nil, err
	}
	return testserver.Launch(dir, script.Flags...)
}

// scriptDir is absolute, because startInBubble changes the working directory.
var scriptDir, _ = filepath.Abs("testdata")

// replaceLine replaces a line, counted from 0, in the file of a script.
func replaceLine(t *testing.T, scriptName string, line int, text string) {
	file := filepath.Join(scriptDir, filepath.FromSlash(scriptName)+".txt")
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
