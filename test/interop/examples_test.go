package interop_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// example runs a program of examples/ until the end of the test and returns the URL of its page, and what it printed before that.
func example(t *testing.T, name string, args ...string) (url, before string) {
	t.Helper()
	program, err := testserver.Build(name, "github.com/natstomp/natstomp/examples/"+name)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(context.Background(), program, append(args, "-http", "127.0.0.1:0")...)
	cmd.Dir, cmd.Stderr = t.TempDir(), os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // It may have ended.
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s ended with %v", name, err)
		}
	})
	for lines := bufio.NewReader(stdout); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatalf("%s: got %q, %v", name, line, err)
		}
		if strings.HasPrefix(line, "http://") {
			return strings.TrimSpace(line), before
		}
		before += line
	}
}

// shown says whether docs/embedding.md has a line.
func shown(t *testing.T, line string) bool {
	t.Helper()
	page, err := os.ReadFile("../../docs/embedding.md")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(page), "\n"+line)
}

// inChromium has somebody use pages.
func inChromium(t *testing.T, scenario string, urls ...string) {
	t.Helper()
	modules, err := nodeModules()
	if err != nil {
		t.Fatal(err)
	}
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("these tests need Chromium: apt-get install -y chromium (%v)", err)
	}
	args := append([]string{filepath.Join(javascript, "examples.mjs"), modules, program, scenario}, urls...)
	if out, err := exec.CommandContext(t.Context(), "node", args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestChat has people on two nodes talk, and somebody without a page try what none does.
func TestChat(t *testing.T) {
	t.Parallel()
	first, told := example(t, "chat", "-nats", "127.0.0.1:0")
	join := regexp.MustCompile(`-join (\S+)`).FindStringSubmatch(told)
	if join == nil {
		t.Fatalf("it does not say how to start a second node: %q", told)
	}
	second, _ := example(t, "chat", "-join", join[1])
	port := regexp.MustCompile(`:\d+\n$`)
	if command := port.ReplaceAllString(strings.TrimPrefix(told, "For a second node: "), ":4222\n"); !shown(t, command) || !shown(t, "go run ./examples/chat\n") {
		t.Errorf("docs/embedding.md does not have the commands, such as %q", command)
	}
	inChromium(t, "chat", first, second)

	for i, f := range []stompclient.Frame{
		stompclient.New("SUBSCRIBE", "id", "1", "destination", "/topic/>"),
		stompclient.New("SUBSCRIBE", "id", "1", "destination", "/topic-store/rooms/*"),
		stompclient.New("SEND", "destination", "/topic/people"),
		stompclient.New("SEND", "destination", "/topic/private", "to", "ann.*"),
		stompclient.New("SEND", "destination", "/topic-store/rooms/lobby").WithBody(make([]byte, 5<<10)),
	} {
		c, err := stompclient.DialWebSocket(strings.Replace(first, "http", "ws", 1) + "/stomp")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Connect("1.2", "login", fmt.Sprint("mallory", i)); err != nil {
			t.Fatal(err)
		}
		if err := c.Send(f); err != nil {
			t.Fatal(err)
		}
		if answer, err := c.Read(poll.Timeout); err != nil || answer.Command != "ERROR" {
			t.Errorf("%s: got %s, %v; want an ERROR", f, answer, err)
		}
		if _, err := c.Read(poll.Timeout); err == nil {
			t.Errorf("%s: the connection is still open", f)
		}
	}
}

// TestNotify has users of an application tell each other things.
func TestNotify(t *testing.T) {
	t.Parallel()
	if !shown(t, "go run ./examples/notify\n") {
		t.Error("docs/embedding.md does not have the command")
	}
	url, _ := example(t, "notify")
	inChromium(t, "notify", url)
}
