package interop_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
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

// TestDocsCommands checks that the natstomp and nats commands in docs/clients.md work.
func TestDocsCommands(t *testing.T) {
	t.Parallel()
	blocks := extractShellBlocks(t, clientsDocPath)
	if len(blocks) != 3 {
		t.Fatalf("the commands are %q", blocks)
	}
	srv := testserver.Start(t)
	env := append(newShellEnv(t), "NATSTOMP_URL=tcp://"+srv.TCPAddr, "NATS_URL="+srv.NATSURL)
	runShell(t, env, "go install ./cmd/natstomp")
	if got := runShell(t, env, blocks[0]); !strings.Contains(got, `"table":"7"`) || !strings.Contains(got, `"body":"two teas, please"`) {
		t.Errorf("natstomp sub shows %q", got)
	}
	lines := strings.Split(blocks[1], "\n")
	if len(lines) != 3 {
		t.Fatalf("the commands are %q", lines)
	}
	runShell(t, env, lines[0])
	checkNATSSubOutput(t, env, lines[1], func() { runShell(t, env, lines[2]) }, "hello")
	if got := runShell(t, env, blocks[2]); !strings.Contains(got, "three coffees") {
		t.Errorf("nats consumer next shows %q", got)
	}
}

// newShellEnv returns the environment of a new user who has only Go installed. It removes the NATS and natstomp
// variables and makes "go install" write to a temporary directory.
func newShellEnv(t *testing.T) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "env", "GOMODCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	env := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "NATS") || strings.HasPrefix(v, "GOBIN=") || strings.HasPrefix(v, "GOPATH=") || strings.HasPrefix(v, "PATH=")
	})
	goPath := t.TempDir()
	return append(env, "GOPATH="+goPath, "GOMODCACHE="+strings.TrimSpace(string(out)), "PATH="+goPath+"/bin:"+os.Getenv("PATH"))
}

// runShell runs commands with bash in the repository root and returns their standard output.
func runShell(t *testing.T, env []string, commands string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), shellTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", commands)
	cmd.Dir, cmd.Env = "../..", env
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", commands, err, out, stderr.Bytes())
	}
	return string(out)
}

// checkNATSSubOutput starts a "nats sub" command and calls publish repeatedly until the command's output contains want.
func checkNATSSubOutput(t *testing.T, env []string, command string, publish func(), want string) {
	t.Helper()
	var log rig.Log
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", "exec "+command)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = cmd.Process.Kill() // "nats sub" never exits by itself.
		_ = cmd.Wait()
	}()
	// "nats sub" prints "Subscribing on" before the server has registered the subscription, so the first messages may
	// be missed.
	poll.Until(t, func() error {
		if strings.Contains(log.String(), "Subscribing on") {
			publish()
		}
		if got := log.String(); !strings.Contains(got, want) {
			return fmt.Errorf("%s shows %q, not %q", command, got, want)
		}
		return nil
	})
}
