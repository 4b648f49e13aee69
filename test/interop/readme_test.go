package interop_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
)

const readmePath = "../../README.md"

// TestReadme checks that the commands and examples in the README work when run in order. It overrides only the ports
// and the storage directory.
func TestReadme(t *testing.T) {
	blocks := extractShellBlocks(t, readmePath)
	if len(blocks) != 4 || blocks[1] != "make test" {
		t.Fatalf("the README's commands are %q", blocks)
	}
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(makefile, []byte("\ntest:")) {
		t.Error("the Makefile has no target test")
	}
	env := newShellEnv(t)
	startupBanner := startReadmeServer(t, env, blocks[0])
	address := startupBanner["tcp"]
	host, port, _ := strings.Cut(address, ":")
	env = append(env, "NATSTOMP_URL=tcp://"+address, "NATS_URL="+startupBanner["nats clients"])
	if got := runShell(t, env, blocks[2]); got != "one coffee\n" {
		t.Errorf("the first message: got %q", got)
	}
	installCmd, remainingCmds, _ := strings.Cut(blocks[3], "\n")
	subscribeCmd, publishCmd, _ := strings.Cut(remainingCmds, "\n")
	runShell(t, env, installCmd)
	// Call t.Parallel only after the NATS CLI is installed. With an empty build cache, the installation occupies all
	// cores for a minute, which would make parallel tests miss their time limits.
	t.Parallel()
	checkNATSSubOutput(t, env, subscribeCmd, func() { runShell(t, env, publishCmd) }, "Hello, NATS")

	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	script := extractCodeBlock(t, readmePath, "bash", "/dev/tcp/127.0.0.1/61613", "/dev/tcp/"+host+"/"+port)
	out, err := exec.CommandContext(ctx, "bash", "-eu", "-c", string(script)).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{"CONNECTED\n", "\nMESSAGE\n", "\n\nHello, NATS\n"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the bash example did not print %q:\n%s", want, out)
		}
	}

	file := filepath.Join(t.TempDir(), "first.py")
	source := extractCodeBlock(t, readmePath, "python", `("127.0.0.1", 61613)`, fmt.Sprintf("(%q, %s)", host, port))
	if err := os.WriteFile(file, source, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err = commandWithContext(ctx, pythonCommand(t, file)).CombinedOutput()
	if err != nil || string(out) != "one coffee\n" {
		t.Errorf("the Python example printed %q: %v", out, err)
	}
}

// startReadmeServer runs the README's commands that start the server. It returns the lines of the startup banner as a
// map from label to value.
func startReadmeServer(t *testing.T, env []string, commands string) map[string]string {
	t.Helper()
	cmd := exec.Command("bash", "-ec", strings.Replace(commands, "\nnatstomp serve", "\nexec natstomp serve", 1))
	cmd.Dir = "../.."
	cmd.Env = append(env,
		"NATSTOMP_LISTENERS_TCP_ADDRESS=127.0.0.1:0", "NATSTOMP_LISTENERS_WS_ADDRESS=127.0.0.1:0", "NATSTOMP_LISTENERS_ADMIN_ADDRESS=127.0.0.1:0",
		"NATSTOMP_NATS_EMBEDDED_LISTEN=127.0.0.1:0", "NATSTOMP_NATS_EMBEDDED_STORE_DIR="+t.TempDir())
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGINT) // The process may have exited already.
		if err := cmd.Wait(); err != nil {
			t.Errorf("Ctrl-C: %v\n%s", err, stderr.String())
		}
	})
	banner := map[string]string{}
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if lines.Text() == "ready" {
			return banner
		}
		if name, value, ok := strings.Cut(strings.TrimSpace(lines.Text()), "  "); ok {
			banner[name] = strings.TrimSpace(value)
		}
	}
	t.Fatalf("%s did not get ready:\n%s", commands, stderr.String())
	return nil
}
