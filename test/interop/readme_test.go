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

const readme = "../../README.md"

// TestReadme does what the README tells a newcomer, in its order, with other ports and another store.
func TestReadme(t *testing.T) {
	t.Parallel()
	blocks := shellBlocks(t, readme)
	if len(blocks) != 4 || blocks[1] != "make test" {
		t.Fatalf("the README's commands are %q", blocks)
	}
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(makefile, []byte("\ntest:\n")) {
		t.Error("the Makefile has no target test")
	}
	env := newcomer(t)
	at := readmeServe(t, env, blocks[0])
	address := at["tcp"]
	host, port, _ := strings.Cut(address, ":")
	env = append(env, "NATSTOMP_URL=tcp://"+address, "NATS_URL="+at["nats clients"])
	if got := shell(t, env, blocks[2]); got != "one coffee\n" {
		t.Errorf("the first message: got %q", got)
	}
	install, rest, _ := strings.Cut(blocks[3], "\n")
	sub, pub, _ := strings.Cut(rest, "\n")
	shell(t, env, install)
	watchNATS(t, env, sub, func() { shell(t, env, pub) }, "Hello, NATS")

	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	script := program(t, readme, "bash", "/dev/tcp/127.0.0.1/61613", "/dev/tcp/"+host+"/"+port)
	out, err := exec.CommandContext(ctx, "bash", "-eu", "-c", string(script)).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{"CONNECTED\n", "\nMESSAGE\n", "\n\nHello, NATS\n"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the shell's lines printed no %q:\n%s", want, out)
		}
	}

	file := filepath.Join(t.TempDir(), "first.py")
	source := program(t, readme, "python", `("127.0.0.1", 61613)`, fmt.Sprintf("(%q, %s)", host, port))
	if err := os.WriteFile(file, source, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err = withContext(ctx, pythonCommand(t, file)).CombinedOutput()
	if err != nil || string(out) != "one coffee\n" {
		t.Errorf("the program printed %q: %v", out, err)
	}
}

// readmeServe runs the commands that start the server and returns what its start block says.
func readmeServe(t *testing.T, env []string, commands string) map[string]string {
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
		_ = cmd.Process.Signal(syscall.SIGINT) // It may have ended.
		if err := cmd.Wait(); err != nil {
			t.Errorf("Ctrl-C: %v\n%s", err, stderr.String())
		}
	})
	block := map[string]string{}
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if lines.Text() == "ready" {
			return block
		}
		if name, rest, ok := strings.Cut(strings.TrimSpace(lines.Text()), "  "); ok {
			block[name] = strings.TrimSpace(rest)
		}
	}
	t.Fatalf("%s did not get ready:\n%s", commands, stderr.String())
	return nil
}
