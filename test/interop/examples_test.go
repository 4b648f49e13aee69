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

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// startExample builds an application from examples/ and runs it until the test finishes. It returns the URL that the
// application prints and the output that precedes the URL.
func startExample(t *testing.T, name string, args ...string) (url, output string) {
	t.Helper()
	binary, err := testserver.Build(name, "github.com/natstomp/natstomp/examples/"+name)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(context.Background(), binary, append(args, "-http", "127.0.0.1:0")...)
	cmd.Dir, cmd.Stderr = t.TempDir(), os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // The process may have exited already.
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s exited with %v", name, err)
		}
	})
	for lines := bufio.NewReader(stdout); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatalf("%s: got %q, %v", name, line, err)
		}
		if strings.HasPrefix(line, "http://") {
			return strings.TrimSpace(line), output
		}
		output += line
	}
}

// embeddingDocHasLine reports whether docs/guides/embedding.md has a line that starts with the given text.
func embeddingDocHasLine(t *testing.T, line string) bool {
	t.Helper()
	page, err := os.ReadFile("../../docs/guides/embedding.md")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(page), "\n"+line)
}

// runInChromium runs a scenario of testdata/js/examples.mjs, which simulates users on the given pages.
func runInChromium(t *testing.T, scenario string, urls ...string) {
	t.Helper()
	modules, chromiumPath := requireChromium(t)
	args := append([]string{filepath.Join(jsDir, "examples.mjs"), modules, chromiumPath, scenario}, urls...)
	if out, err := exec.CommandContext(t.Context(), "node", args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestChat checks that users of the chat example can talk across two nodes, and that the example rejects frames that
// its web page would never send.
func TestChat(t *testing.T) {
	t.Parallel()
	firstURL, output := startExample(t, "chat", "-nats", "127.0.0.1:0")
	joinFlagMatch := regexp.MustCompile(`-join (\S+)`).FindStringSubmatch(output)
	if joinFlagMatch == nil {
		t.Fatalf("the example does not print how to start a second node: %q", output)
	}
	secondURL, _ := startExample(t, "chat", "-join", joinFlagMatch[1])
	variableParts := regexp.MustCompile(`:\w+@(.+):\d+`)
	command := variableParts.ReplaceAllString(strings.TrimPrefix(output, "To start a second node: "), ":PASSWORD@$1:4222")
	if !embeddingDocHasLine(t, command) || !embeddingDocHasLine(t, "go run ./examples/chat\n") {
		t.Errorf("docs/guides/embedding.md does not have the commands, such as %q", command)
	}
	runInChromium(t, "chat", firstURL, secondURL)

	for i, f := range []stompclient.Frame{
		stompclient.New("SUBSCRIBE", "id", "1", "destination", "/topic/>"),
		stompclient.New("SUBSCRIBE", "id", "1", "destination", "/topic-store/rooms/*"),
		stompclient.New("SEND", "destination", "/topic/people"),
		stompclient.New("SEND", "destination", "/topic/private", "to", "ann.*"),
		stompclient.New("SEND", "destination", "/topic-store/rooms/lobby").WithBody(make([]byte, 5<<10)),
	} {
		c, err := stompclient.DialWebSocket(strings.Replace(firstURL, "http", "ws", 1) + "/stomp")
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
		if response, err := c.Read(poll.Timeout); err != nil || response.Command != "ERROR" {
			t.Errorf("%s: got %s, %v; want an ERROR", f, response, err)
		}
		if _, err := c.Read(poll.Timeout); err == nil {
			t.Errorf("%s: the connection is still open", f)
		}
	}
}

// TestNotify checks that users of the notify example can send notifications to each other.
func TestNotify(t *testing.T) {
	t.Parallel()
	if !embeddingDocHasLine(t, "go run ./examples/notify\n") {
		t.Error("docs/guides/embedding.md does not have the command")
	}
	url, _ := startExample(t, "notify")
	runInChromium(t, "notify", url)
}
