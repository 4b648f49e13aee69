package interop_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// shellTimeout limits a block of shell commands. It is long because the commands may include "go install".
const shellTimeout = 8 * time.Minute

// extractShellBlocks returns the contents of the sh code blocks in a Markdown file.
func extractShellBlocks(t *testing.T, docPath string) []string {
	t.Helper()
	text, err := os.ReadFile(docPath)
	if err != nil {
		t.Fatal(err)
	}
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// TestDocsCommands checks that the natstomp commands in the client guide work. It installs natstomp with
// "go install".
func TestDocsCommands(t *testing.T) {
	t.Parallel()
	blocks := extractShellBlocks(t, clientsDocPath)
	if len(blocks) != 1 {
		t.Fatalf("the commands are %q", blocks)
	}
	srv := testserver.Start(t)
	env := append(newShellEnv(t, t.TempDir()), "NATSTOMP_URL=tcp://"+srv.TCPAddr)
	runShell(t, env, "go install ./cmd/natstomp")
	if got := runShell(t, env, blocks[0]); !strings.Contains(got, `"table":"7"`) || !strings.Contains(got, `"body":"two teas, please"`) {
		t.Errorf("natstomp sub shows %q", got)
	}
}

// newShellEnv returns the environment of a new user who has only Go installed. It removes the NATS and natstomp
// variables and makes "go install" write to goPath/bin, which is first in PATH.
func newShellEnv(t *testing.T, goPath string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "env", "GOMODCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	env := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "NATS") || strings.HasPrefix(v, "GOBIN=") || strings.HasPrefix(v, "GOPATH=") || strings.HasPrefix(v, "PATH=")
	})
	return append(env, "GOPATH="+goPath, "GOMODCACHE="+strings.TrimSpace(string(out)), "PATH="+goPath+"/bin:"+os.Getenv("PATH"))
}

// runShell runs commands with bash in the repository root and returns their standard output.
func runShell(t *testing.T, env []string, commands string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), shellTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", commands)
	cmd.Dir, cmd.Env = repositoryRoot, env
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", commands, err, out, stderr.Bytes())
	}
	return string(out)
}
