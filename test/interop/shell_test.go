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

// installTime is how long the go command may take to build what a page tells to install.
const installTime = 8 * time.Minute

// shellBlocks returns the blocks of shell commands of a page.
func shellBlocks(t *testing.T, page string) []string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// TestDocsCommands runs the commands of the page about clients: natstomp's own, and those of native NATS.
func TestDocsCommands(t *testing.T) {
	t.Parallel()
	blocks := shellBlocks(t, clientsDoc)
	if len(blocks) != 3 {
		t.Fatalf("the commands are %q", blocks)
	}
	srv := testserver.Start(t)
	env := append(newcomer(t), "NATSTOMP_URL=tcp://"+srv.TCPAddr, "NATS_URL="+srv.NATSURL)
	shell(t, env, "go install ./cmd/natstomp")
	if got := shell(t, env, blocks[0]); !strings.Contains(got, `"table":"7"`) || !strings.Contains(got, `"body":"two teas, please"`) {
		t.Errorf("natstomp sub shows %q", got)
	}
	lines := strings.Split(blocks[1], "\n")
	if len(lines) != 3 {
		t.Fatalf("the commands are %q", lines)
	}
	shell(t, env, lines[0])
	watchNATS(t, env, lines[1], func() { shell(t, env, lines[2]) }, "hello")
	if got := shell(t, env, blocks[2]); !strings.Contains(got, "three coffees") {
		t.Errorf("nats consumer next shows %q", got)
	}
}

// newcomer is the environment of somebody who has Go and nothing else: what he installs is in a directory of the test.
func newcomer(t *testing.T) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "env", "GOMODCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	env := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "NATS") || strings.HasPrefix(v, "GOBIN=") || strings.HasPrefix(v, "GOPATH=") || strings.HasPrefix(v, "PATH=")
	})
	path := t.TempDir()
	return append(env, "GOPATH="+path, "GOMODCACHE="+strings.TrimSpace(string(out)), "PATH="+path+"/bin:"+os.Getenv("PATH"))
}

// shell runs commands of a page beside the sources and returns what they print.
func shell(t *testing.T, env []string, commands string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), installTime)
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

// watchNATS runs a nats sub of a page and does what is to be seen there until it shows a text.
func watchNATS(t *testing.T, env []string, command string, do func(), want string) {
	t.Helper()
	var log rig.Log
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", "exec "+command)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = cmd.Process.Kill() // It goes on for ever.
		_ = cmd.Wait()
	}()
	// It says that it subscribes before the server knows, so what is to be seen may have to happen again.
	poll.Until(t, func() error {
		if strings.Contains(log.String(), "Subscribing on") {
			do()
		}
		if got := log.String(); !strings.Contains(got, want) {
			return fmt.Errorf("%s shows %q, not %q", command, got, want)
		}
		return nil
	})
}
