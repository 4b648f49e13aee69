package interop_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const repositoryRoot = "../.."

// TestTutorials follows the README, every page in docs/getting-started and two of the guides
// from top to bottom, as a reader would. Each page gets an empty directory and free ports in place of the default
// ports. Everything else runs as written.
//
// The language of a fenced code block determines what the test does with the block:
//
//	python, mjs,  Saves the block. The first line must be a comment that contains only the file name.
//	html
//	sh            Runs the commands with bash and waits until they succeed. Commands that name ./cmd/natstomp run in
//	              the repository root. "natstomp serve" runs in the background, and the test waits for "ready".
//	              "make test" is not run, because CI runs it. The test checks only that the target exists.
//	text          Waits until the current terminal has printed these lines. By default, the current terminal is the
//	              one that the previous step used.
//	mermaid       Skips the diagram.
//
// HTML comments describe what the reader does between the blocks:
//
//	<!-- terminal NAME -->      Before an sh block: runs the block in the background, in the terminal NAME.
//	                            Before a text block: makes NAME the current terminal.
//	<!-- browser NAME: URL -->  Opens URL in Chromium. The browser acts as a terminal that prints the visible text.
//	<!-- type NAME: TEXT -->    Types TEXT and presses Enter.
//	<!-- stop NAME -->          Presses Ctrl-C and waits until the command exits.
//
// Comments that start with "begin" or "end" enclose generated text and are ignored. Any other code block or comment
// fails the test, so a page cannot contain an untested example.
//
// A page must show everything that its commands print to stdout and stderr. The exceptions are the server and npm. In a
// text block, a line that contains only "..." matches any number of lines. Blank lines and trailing spaces are ignored.
func TestTutorials(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join(repositoryRoot, "docs/getting-started/*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no tutorials: %v", err)
	}
	for _, name := range []string{"README.md", "docs/guides/selectors-groups-priorities.md", "docs/guides/teams.md"} {
		pages = append(pages, filepath.Join(repositoryRoot, name))
	}
	for _, page := range pages {
		t.Run(filepath.Base(page), func(t *testing.T) {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			steps, err := parseTutorial(string(text))
			if err != nil {
				t.Fatal(err)
			}
			for _, program := range optionalProgram.FindAllString(string(text), -1) {
				tier.RequireProgram(t, program)
			}
			// With an empty build cache, the go command occupies all cores for a minute. That would make parallel tests
			// time out, so a page that builds a program runs alone.
			if !slices.ContainsFunc(steps, tutorialStep.buildsProgram) {
				t.Parallel()
			}
			runner := newTutorialRunner(t)
			for _, step := range steps {
				t.Logf("line %d: %s %s", step.line, step.kind, step.terminal)
				runner.run(step)
			}
			// Stop the server last, so that the clients do not report a lost connection.
			for _, term := range slices.Backward(runner.started) {
				term.stop(t)
			}
		})
	}
}

var (
	serveCommand   = regexp.MustCompile(`^(go run \./cmd/|\w+=\S+ )?natstomp serve\b`)
	installCommand = regexp.MustCompile(`^npm `)
	loginSetting   = regexp.MustCompile(`(?m)^auth:|--auth-mode`)
	// optionalProgram matches the programs that only some pages need.
	optionalProgram = regexp.MustCompile(`\b(npm|openssl|curl)\b|/usr/sbin/slapd`)
)

// A tutorialRunner runs the steps of one page.
type tutorialRunner struct {
	t     *testing.T
	dir   string
	env   []string
	ports *strings.Replacer // Replaces the ports on the page with free ports.

	started []*terminal          // All terminals, oldest first.
	named   map[string]*terminal // The running terminals that have a name.
	current *terminal            // The terminal that the next text block refers to.
}

func newTutorialRunner(t *testing.T) *tutorialRunner {
	t.Helper()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	requireStompPy(t)
	goPath := t.TempDir()
	if err := os.Mkdir(filepath.Join(goPath, "bin"), 0o750); err != nil {
		t.Fatal(err)
	}
	for name, target := range map[string]string{"natstomp": binary, "python3": pythonPath} {
		if err := os.Symlink(target, filepath.Join(goPath, "bin", name)); err != nil {
			t.Fatal(err)
		}
	}

	pagePorts := []string{"61613", "15674", "8161", "4222", "4223", "8000", "6360", "61614", "6222"}
	var portPairs []string
	for i, port := range testnet.FreePorts(t, len(pagePorts)) {
		portPairs = append(portPairs, pagePorts[i], strconv.Itoa(port))
	}
	r := &tutorialRunner{t: t, dir: t.TempDir(), ports: strings.NewReplacer(portPairs...), named: map[string]*terminal{}}
	t.Cleanup(func() { // A page that fails does not reach the step that stops this daemon.
		if text, err := os.ReadFile(filepath.Join(r.dir, "slapd.pid")); err == nil {
			_ = exec.CommandContext(context.Background(), "sh", "-c", "kill "+string(text)).Run()
		}
	})
	r.env = append(newShellEnv(t, goPath),
		r.ports.Replace("NATSTOMP_LISTENERS_TCP_ADDRESS=127.0.0.1:61613"),
		r.ports.Replace("NATSTOMP_LISTENERS_WS_ADDRESS=127.0.0.1:15674"),
		r.ports.Replace("NATSTOMP_LISTENERS_ADMIN_ADDRESS=127.0.0.1:8161"),
		r.ports.Replace("NATSTOMP_NATS_EMBEDDED_LISTEN=127.0.0.1:4222"),
		r.ports.Replace("NATSTOMP_URL=tcp://127.0.0.1:61613"),
		"NATSTOMP_NATS_EMBEDDED_STORE_DIR="+filepath.Join(r.dir, "natstomp-data"),
		"PYTHONUNBUFFERED=1", // Python would otherwise buffer its output, because stdout is a pipe.
		"npm_config_prefer_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false")
	return r
}

func (r *tutorialRunner) run(step tutorialStep) {
	t, text := r.t, r.ports.Replace(step.text)
	switch step.kind {
	case "file":
		if err := os.WriteFile(filepath.Join(r.dir, step.fileName), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	case "sh":
		r.runCommands(step.terminal, text)
	case "text":
		r.selectTerminal(step.terminal).expect(t, text)
	case "browser":
		r.openBrowser(step.terminal, text)
	case "type":
		r.selectTerminal(step.terminal).typeLine(t, text)
	case "stop":
		r.selectTerminal(step.terminal).stop(t)
		delete(r.named, step.terminal)
	default:
		t.Fatalf("unknown step %q", step.kind)
	}
}

// runCommands runs an sh block. If the terminal has a name, the commands keep running in the background.
func (r *tutorialRunner) runCommands(name, commands string) {
	t := r.t
	if commands == "make test\n" {
		makefile, err := os.ReadFile(filepath.Join(repositoryRoot, "Makefile"))
		if err != nil || !strings.Contains(string(makefile), "\ntest:") {
			t.Fatalf("the Makefile has no test target: %v", err)
		}
		r.current = nil
		return
	}
	dir := r.dir
	if strings.Contains(commands, "./cmd/natstomp") {
		dir = repositoryRoot
	}
	if serveCommand.MatchString(commands) {
		// With logins on, the direct NATS port is closed, and an address for it is an error.
		if config, _ := os.ReadFile(filepath.Join(r.dir, "natstomp.yaml")); loginSetting.MatchString(commands + string(config)) {
			commands = "unset NATSTOMP_NATS_EMBEDDED_LISTEN\n" + commands
		}
		term := r.start(name, dir, "bash", "-ec", commands)
		term.waitForFirstOutput(t) // "go run" builds the program first.
		term.expect(t, "...\nready\n...")
		return
	}
	term := r.start(name, dir, "bash", "-ec", commands)
	if name == "" {
		term.waitForSuccess(t)
		if everyLineMatches(installCommand, commands) {
			term.expect(t, "...")
		}
	}
}

func everyLineMatches(pattern *regexp.Regexp, text string) bool {
	return !slices.ContainsFunc(nonBlankLines(text), func(line string) bool { return !pattern.MatchString(line) })
}

func (r *tutorialRunner) openBrowser(name, url string) {
	modules, chromiumPath := requireChromium(r.t)
	r.start(name, ".", "node", filepath.Join(jsDir, "tutorial_browser.mjs"), modules, chromiumPath, url)
}

// start runs a command in a new terminal and makes that terminal the current one. The name may be empty.
func (r *tutorialRunner) start(name, dir string, args ...string) *terminal {
	if r.named[name] != nil {
		r.t.Fatalf("terminal %s is still running a command", name)
	}
	r.current = startTerminal(r.t, dir, r.env, args)
	r.started = append(r.started, r.current)
	if name != "" {
		r.named[name] = r.current
	}
	return r.current
}

// selectTerminal makes the named terminal the current one and returns it. An empty name keeps the current terminal.
func (r *tutorialRunner) selectTerminal(name string) *terminal {
	if name != "" {
		r.current = r.named[name]
	}
	if r.current == nil {
		r.t.Fatalf("no command was started in terminal %q", name)
	}
	return r.current
}
