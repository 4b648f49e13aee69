package main

import (
	"bytes"
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// runExampleEnvVar makes the test binary run the example, which saves building it.
const runExampleEnvVar = "TEST_RUN_EXAMPLE"

func TestMain(m *testing.M) {
	if os.Getenv(runExampleEnvVar) != "" {
		main()
		return
	}
	code := m.Run()
	testserver.Clean()
	os.Exit(code)
}

// TestDocs runs the shell commands of docs/guides/embedding.md against the example, with the addresses replaced.
func TestDocs(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/embedding.md")
	if err != nil {
		t.Fatal(err)
	}
	shellBlocks := regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindAllStringSubmatch(string(page), -1)
	if len(shellBlocks) < 3 || shellBlocks[0][1] != "go run ./examples/embed" {
		t.Fatalf("unexpected commands in the docs: %q", shellBlocks)
	}
	httpAddress, stompAddress := startExample(t)
	natstompBinary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	shellCommand := func(script string) *exec.Cmd {
		ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
		t.Cleanup(cancel)
		script = strings.ReplaceAll(script, "127.0.0.1:8080", httpAddress)
		cmd := exec.CommandContext(ctx, "sh", "-ec", script)
		cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(natstompBinary)+":"+os.Getenv("PATH"), "NATSTOMP_URL=tcp://"+stompAddress)
		return cmd
	}
	var out bytes.Buffer
	sub := shellCommand("exec " + shellBlocks[1][1] + " --count 2")
	sub.Stdout = &out
	stderr, err := sub.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := sub.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := stderr.Read(make([]byte, 100)); err != nil { // Wait until the command reports its subscription.
		t.Fatal(err)
	}
	lines := strings.Split(shellBlocks[2][1], "\n")
	if len(lines) != 2 || lines[0] != "curl --data 'two teas' http://127.0.0.1:8080/orders" {
		t.Fatalf("unexpected commands in the docs: %q", lines)
	}
	if _, err := exec.LookPath("curl"); err != nil {
		response, err := http.Post("http://"+httpAddress+"/orders", "text/plain", strings.NewReader("two teas"))
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		lines = lines[1:]
	}
	for _, line := range lines {
		if out, err := shellCommand(line).Output(); err != nil || len(out) > 0 {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	if err := sub.Wait(); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		if !bytes.Contains(page, []byte("`"+strings.TrimSpace(line)+"`")) {
			t.Errorf("the docs do not mention the output %q", line)
		}
	}
	if got, want := out.String(), "accepted: two teas\naccepted: one coffee\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
