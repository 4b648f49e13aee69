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
	pinned     = "server on core 0, load on core 1"
	serverCore = "0"
	loadCore   = "1"
)

// launch starts the server, with a policy as DESIGN section 12 has it, and says in words which cores it and the load run on.
func launch(dir string) (srv *testserver.Server, where string, err error) {
	policy := filepath.Join(dir, "policy.csv")
	if err := os.WriteFile(policy, []byte("p, *, *, >, *, allow\n"), 0o600); err != nil {
		return nil, "", err
	}
	where, err = onServerCore(func() error {
		srv, err = testserver.Launch(dir, "--authz-policy", policy)
		return err
	})
	return srv, where, err
}

// onServerCore calls start, which starts a server, and says in words which cores that and the load run on. The server inherits the core of this
// process, which moves to the other one afterwards; it then also counts one core only.
func onServerCore(start func() error) (where string, err error) {
	why := ""
	if runtime.NumCPU() < 2 {
		why = "one core only"
	} else if _, err := exec.LookPath("taskset"); err != nil {
		why = "no taskset"
	} else if err := moveTo(serverCore); err != nil {
		why = "taskset failed"
	}
	if why != "" {
		return "server and load share all cores (" + why + ")", start()
	}
	return pinned, errors.Join(start(), moveTo(loadCore))
}

// moveTo binds all threads of this process to a core; new threads inherit it.
func moveTo(core string) error {
	cmd := exec.Command("taskset", "--all-tasks", "--pid", "--cpu-list", core, strconv.Itoa(os.Getpid()))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// useCores lets the load run on as many threads as it has cores. The caller calls the result when it is done.
func useCores() (restore func()) {
	if !target.pinned {
		return func() {}
	}
	before := runtime.GOMAXPROCS(1)
	return func() { runtime.GOMAXPROCS(before) }
}
