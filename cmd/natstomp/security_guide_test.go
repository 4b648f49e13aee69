package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/natstomp/natstomp/test/fixture/tier"
)

// guideShellFunctions defines the shell functions that stand in for the reader of a guide. start_server stops the
// previous server, runs its arguments in the background and waits until the new server is ready. expect_error runs a
// command that must fail with the given text in its output.
const guideShellFunctions = `server_pid=
stop_server() { test -z "$server_pid" || { kill $server_pid; wait $server_pid; }; }
trap stop_server EXIT
start_server() {
	stop_server
	: > server.out
	"$@" > server.out 2> server.log &
	server_pid=$!
	until grep -q '^ready' server.out; do
		kill -0 $server_pid || { cat server.log; exit 1; }
		sleep 0.05
	done
}
expect_error() {
	if (eval "$2") > error.txt 2>&1 || ! grep -F "$1" error.txt; then
		echo "want the error '$1' from: $2"; cat error.txt; exit 1
	fi
}
`

var (
	serveLinePattern   = regexp.MustCompile(`(?m)^natstomp serve\b`)
	failingLinePattern = regexp.MustCompile(`(?m)^(.*?) +# Error: (.*)$`)
)

// testListeners stands in for the default listeners in the guide's configurations that have no listeners section.
// Unlike the defaults, its port can be replaced with a free one.
const testListeners = "listeners:\n  tcp: {address: \"127.0.0.1:61613\"}\n  ws: {address: \"off\"}\n"

// TestSecurityGuide runs the sh code blocks of the security guide, in order. A code block that has a file name is first
// written to that file. A command that ends with the comment "# Error: text" must fail with that text.
//
// The guide sets up a server that requires client certificates and connects to it.
// Regression test for stomp/stomp-spec#40.
func TestSecurityGuide(t *testing.T) {
	t.Parallel()
	tier.RequireProgram(t, "openssl")
	commands, files := readCodeBlocks(t, "guides/security")
	if !serveLinePattern.MatchString(commands) || !failingLinePattern.MatchString(commands) {
		t.Fatalf("want a server and a failing command, got:\n%s", commands)
	}
	for name, text := range files {
		if filepath.Ext(name) == ".yaml" && !strings.Contains(text, "listeners:") {
			files[name] += testListeners
		}
	}
	commands = serveLinePattern.ReplaceAllString(commands, "start_server $0")
	commands = failingLinePattern.ReplaceAllString(commands, `expect_error "$2" "$1"`)
	commands = "export NATSTOMP_URL=tcp://127.0.0.1:61613\n" + guideShellFunctions + commands
	dir := t.TempDir()
	writeGuideScript(t, filepath.Join(dir, "security.txtar"), commands, files)
	testscript.Run(t, testscript.Params{Dir: dir})
}
