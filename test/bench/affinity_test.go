package bench_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"

	"github.com/natstomp/natstomp/test/testserver"
)

const (
	pinnedCoreLayout = "server on core 0, load on core 1"
	serverCore       = "0"
	loadCore         = "1"
)

// launchServer starts natstomp with an allow-all policy, so that the measurements include authorization checks.
// coreLayout describes which cores the server and the clients run on.
func launchServer(dir string) (srv *testserver.Server, coreLayout string, err error) {
	policyFile := filepath.Join(dir, "policy.csv")
	if err := os.WriteFile(policyFile, []byte("p, *, *, >, *, allow\n"), 0o600); err != nil {
		return nil, "", err
	}
	coreLayout, err = startOnServerCore(func() error {
		srv, err = testserver.Launch(dir, "--authz-policy", policyFile)
		return err
	})
	return srv, coreLayout, err
}

// startOnServerCore calls start, which must start a server process. It returns a description of the cores that the
// server and the clients run on.
//
// During the call, the test process is pinned to serverCore. The server inherits that CPU affinity, so its Go runtime
// sees only one core. Afterwards the test process, which runs the clients, moves to loadCore.
func startOnServerCore(start func() error) (coreLayout string, err error) {
	unpinnedReason := ""
	if runtime.NumCPU() < 2 {
		unpinnedReason = "one core only"
	} else if _, err := exec.LookPath("taskset"); err != nil {
		unpinnedReason = "no taskset"
	} else if err := pinToCore(serverCore); err != nil {
		unpinnedReason = "taskset failed"
	}
	if unpinnedReason != "" {
		return "server and load share all cores (" + unpinnedReason + ")", start()
	}
	return pinnedCoreLayout, errors.Join(start(), pinToCore(loadCore))
}

// pinToCore binds all threads of this process to core. New threads inherit the affinity.
func pinToCore(core string) error {
	cmd := exec.Command("taskset", "--all-tasks", "--pid", "--cpu-list", core, strconv.Itoa(os.Getpid()))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// limitGOMAXPROCS sets GOMAXPROCS to 1 if this process is pinned to one core. The caller must call restore when done.
func limitGOMAXPROCS() (restore func()) {
	if !sharedServer.isPinnedToCore {
		return func() {}
	}
	previousMaxProcs := runtime.GOMAXPROCS(1)
	return func() { runtime.GOMAXPROCS(previousMaxProcs) }
}
