package testserver

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/natstomp/natstomp/test/tier"
)

// builtBinaries caches the executables that this test process has built, by name.
var builtBinaries struct {
	sync.Mutex
	dir   string
	paths map[string]string
}

// Binary returns the path of the natstomp executable. The Makefile builds the executable once for all packages and
// passes its path in TEST_BINARY. If that variable is not set, the first call builds the executable. That build uses
// the race detector if the test binary does.
func Binary() (string, error) {
	if path := os.Getenv("TEST_BINARY"); path != "" {
		return path, nil
	}
	var args []string
	if tier.Race {
		args = append(args, "-race")
	}
	return Build("natstomp", "github.com/natstomp/natstomp/cmd/natstomp", args...)
}

// Build builds the main package pkg and returns the path of the executable, whose file name is name. args are passed to
// go build. Later calls with the same name return the same executable. Build is safe for concurrent use.
func Build(name, pkg string, args ...string) (string, error) {
	builtBinaries.Lock()
	defer builtBinaries.Unlock()
	if path, found := builtBinaries.paths[name]; found {
		return path, nil
	}
	if builtBinaries.dir == "" {
		dir, err := os.MkdirTemp("", "natstomp-test-")
		if err != nil {
			return "", err
		}
		builtBinaries.dir, builtBinaries.paths = dir, map[string]string{}
	}
	path := filepath.Join(builtBinaries.dir, name)
	cmd := exec.Command("go", append(append([]string{"build", "-o", path}, args...), pkg)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", name, err, out)
	}
	builtBinaries.paths[name] = path
	return path, nil
}

// Clean removes the executables that [Build] created. Call it once, after all of their processes have exited.
func Clean() {
	if builtBinaries.dir != "" {
		_ = os.RemoveAll(builtBinaries.dir)
	}
}
