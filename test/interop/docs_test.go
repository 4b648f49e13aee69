package interop_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const clientsDocPath = "../../docs/guides/clients.md"

// extractCodeBlock returns the only fenced code block of the given language in a Markdown file, with addressInDoc
// replaced by testAddress.
func extractCodeBlock(t *testing.T, docPath, language, addressInDoc, testAddress string) []byte {
	t.Helper()
	text, err := os.ReadFile(docPath)
	if err != nil {
		t.Fatal(err)
	}
	_, block, found := strings.Cut(string(text), "\n```"+language+"\n")
	block, textAfterBlock, hasClosingFence := strings.Cut(block, "\n```\n")
	if !found || !hasClosingFence || strings.Contains(textAfterBlock, "\n```"+language+"\n") {
		t.Fatalf("%s: want one block of %s", docPath, language)
	}
	if strings.Count(block, addressInDoc) != 1 {
		t.Fatalf("%s: the block of %s does not have %s once:\n%s", docPath, language, addressInDoc, block)
	}
	return []byte(strings.Replace(block, addressInDoc, testAddress, 1) + "\n")
}

// checkExampleOutput runs an example from the documentation and checks that it prints the sample message, an order for
// table 7.
func checkExampleOutput(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s%s", err, out, stderr.Bytes())
	}
	if got, want := string(out), "table 7: two teas, please\n"; got != want {
		t.Errorf("the example printed %q, want %q; on standard error:\n%s", got, want, stderr.Bytes())
	}
}

// TestDocsStompPy checks that the Python example in the client guide works.
func TestDocsStompPy(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	host, port, _ := strings.Cut(srv.TCPAddr, ":")
	source := extractCodeBlock(t, clientsDocPath, "python", `("127.0.0.1", 61613)`, fmt.Sprintf("(%q, %s)", host, port))
	file := filepath.Join(t.TempDir(), "orders.py")
	if err := os.WriteFile(file, source, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	checkExampleOutput(t, commandWithContext(ctx, pythonCommand(t, file)))
	checkOrdersQueueEmpty(t, srv)
}

// TestDocsJavaScript checks that both JavaScript examples in the client guide work.
func TestDocsJavaScript(t *testing.T) {
	t.Parallel()
	modules := requireNode(t)
	for _, language := range []string{"mjs", "js"} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			srv := testserver.Start(t)
			host, port, _ := strings.Cut(srv.TCPAddr, ":")
			addressInDoc, testAddress := `host: "127.0.0.1", port: 61613`, fmt.Sprintf("host: %q, port: %s", host, port)
			if language == "mjs" {
				addressInDoc, testAddress = "ws://127.0.0.1:15674/stomp", srv.WebSocketURL
			}
			dir := t.TempDir()
			// Node resolves packages from the node_modules directory next to the script.
			if err := os.Symlink(filepath.Join(modules, "node_modules"), filepath.Join(dir, "node_modules")); err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(dir, "orders."+language)
			if err := os.WriteFile(file, extractCodeBlock(t, clientsDocPath, language, addressInDoc, testAddress), 0o600); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
			defer cancel()
			checkExampleOutput(t, exec.CommandContext(ctx, "node", file))
			checkOrdersQueueEmpty(t, srv)
		})
	}
}

// TestDocsOtherLanguages checks that the Java, PHP and Ruby examples in the client guide work.
func TestDocsOtherLanguages(t *testing.T) {
	t.Parallel()
	const jar = "/usr/share/java/activemq-stomp.jar"
	const classPath = jar + ":/usr/share/java/activemq-client.jar"
	for language, example := range map[string]struct {
		debianPackages string
		probe, flags   []string
	}{
		"java": {"default-jdk-headless and libactivemq-java", []string{"jar", "-tf", jar}, []string{"-cp", classPath}},
		"php":  {"php-cli and php-stomp", []string{"php", "--ri", "stomp"}, nil},
		"ruby": {"ruby-stomp", []string{"ruby", "-e", "require 'stomp'"}, nil},
	} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			if exec.CommandContext(t.Context(), example.probe[0], example.probe[1:]...).Run() != nil {
				tier.SkipMissing(t, example.debianPackages)
			}
			srv := testserver.Start(t)
			_, port, _ := strings.Cut(srv.TCPAddr, ":")
			source := extractCodeBlock(t, clientsDocPath, language, "61613", port)
			file := filepath.Join(t.TempDir(), "Orders."+language)
			if err := os.WriteFile(file, source, 0o600); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
			defer cancel()
			checkExampleOutput(t, exec.CommandContext(ctx, language, append(example.flags, file)...))
			checkOrdersQueueEmpty(t, srv)
		})
	}
}

// TestDocsGoStomp checks that the Go example in the client guide compiles and works.
func TestDocsGoStomp(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	source := extractCodeBlock(t, clientsDocPath, "go", "127.0.0.1:61613", srv.TCPAddr)
	dir := t.TempDir()
	file := filepath.Join(dir, "main.go")
	if err := os.WriteFile(file, source, 0o600); err != nil {
		t.Fatal(err)
	}
	// A build overlay makes the file part of this module without writing to the source tree, so the example can import
	// the module's version of go-stomp.
	packageDir, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	overlay, err := json.Marshal(map[string]any{
		"Replace": map[string]string{filepath.Join(packageDir, "docsprogram", "main.go"): file},
	})
	if err != nil {
		t.Fatal(err)
	}
	overlayFile := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlayFile, overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(dir, "orders")
	buildCmd := exec.CommandContext(t.Context(), "go", "build", "-overlay", overlayFile, "-o", binary, "./docsprogram")
	if out, err := buildCmd.CombinedOutput(); err != nil {
		t.Fatalf("the program does not build: %v\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	checkExampleOutput(t, exec.CommandContext(ctx, binary))
	checkOrdersQueueEmpty(t, srv)
}

// commandWithContext returns a copy of cmd, with the same path and arguments, that is killed when ctx is done.
func commandWithContext(ctx context.Context, cmd *exec.Cmd) *exec.Cmd {
	return exec.CommandContext(ctx, cmd.Path, cmd.Args[1:]...)
}

// checkOrdersQueueEmpty checks that the example left no message in /queue/orders.
func checkOrdersQueueEmpty(t *testing.T, srv *testserver.Server) {
	t.Helper()
	_, js := natstest.Connect(t, srv.NATSURL)
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	stream, err := js.Stream(ctx, rig.QueueStream("orders"))
	if err != nil {
		t.Fatal(err)
	}
	// Poll, because an ACK without a receipt may reach JetStream after the example has exited.
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for {
		info, err := stream.Info(ctx)
		if err != nil {
			t.Fatalf("a message is left in /queue/orders: %v", err)
		}
		if info.State.Msgs == 0 {
			return
		}
		<-ticker.C
	}
}
