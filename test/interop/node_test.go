package interop_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const jsDir = "testdata/js"

// The npm package names of the JavaScript libraries.
const (
	stompitPackage  = "stompit"
	stompJSPackage  = "@stomp/stompjs"
	stompJS2Package = "stompjs"
	webstompPackage = "webstomp-client"
)

// nodeJSClient runs scenarios with a JavaScript library in Node, using a separate process for each scenario.
type nodeJSClient struct {
	name       string
	npmPackage string
}

var (
	stompitClient = nodeJSClient{"stompit", stompitPackage}
	stompJSClient = nodeJSClient{"stompjs", stompJSPackage}
)

func (n nodeJSClient) String() string { return n.name }

func (n nodeJSClient) start(t *testing.T, srv *testserver.Server, scenario string, o scenarioOptions) *scenarioSession {
	t.Helper()
	modules := requireNode(t)
	address := srv.WebSocketURL
	if n.npmPackage == stompitPackage {
		address = srv.TCPAddr
	}
	cmd := exec.Command("node", filepath.Join(jsDir, "node.mjs"), modules, n.npmPackage, scenario, address)
	cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS=") // Loading certificates takes longer than most scenarios.
	return startProcess(t, n.name+" in Node: "+scenario, cmd, o)
}

// requireNode returns the result of ensureNodeModules, and skips the test if Node is missing.
func requireNode(t *testing.T) (modulesDir string) {
	t.Helper()
	tier.RequireProgram(t, "node")
	tier.RequireProgram(t, "npm")
	modulesDir, err := ensureNodeModules()
	if err != nil {
		t.Fatal(err)
	}
	return modulesDir
}

// ensureNodeModules returns a directory in which npm has installed the packages of testdata/js/package-lock.json. The
// directory is in the user's cache and is named after a hash of the npm files, so later test runs reuse it.
var ensureNodeModules = sync.OnceValues(func() (string, error) {
	files := make(map[string][]byte)
	hash := sha256.New()
	for _, name := range []string{"package.json", "package-lock.json", ".npmrc"} {
		text, err := os.ReadFile(filepath.Join(jsDir, name))
		if err != nil {
			return "", err
		}
		files[name] = text
		_, _ = hash.Write(text)
	}
	userCacheDir, err := os.UserCacheDir()
	if err != nil {
		userCacheDir = os.TempDir()
	}
	userCacheDir = filepath.Join(userCacheDir, "natstomp-interop")
	dir := filepath.Join(userCacheDir, fmt.Sprintf("%x", hash.Sum(nil)[:8]))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	return dir, installNodeModules(userCacheDir, dir, files)
})

// installNodeModules runs npm in a temporary directory and renames that directory to dir on success. The rename makes
// it safe for several test runs to install concurrently.
func installNodeModules(cacheDir, dir string, files map[string][]byte) error {
	if err := os.MkdirAll(cacheDir, 0o750); err != nil {
		return err
	}
	tempDir, err := os.MkdirTemp(cacheDir, "install-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tempDir)
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(tempDir, name), text, 0o600); err != nil {
			return err
		}
	}
	npm := exec.Command("npm", "ci", "--omit=dev", "--omit=optional", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = tempDir
	if out, err := npm.CombinedOutput(); err != nil {
		return fmt.Errorf("npm ci with the packages of %s: %w\n%s", jsDir, err, out)
	}
	if err := os.Rename(tempDir, dir); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return nil
}
