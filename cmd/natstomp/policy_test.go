package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// chdirToPolicyCopy changes to a temporary copy of the policies directory.
func chdirToPolicyCopy(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("..", "..", "policies"))); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
}

// runCommand runs natstomp and returns its combined output and its exit code.
func runCommand(t *testing.T, args ...string) (string, int) {
	t.Helper()
	var out bytes.Buffer
	code := run(args, cli.Process{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out})
	return out.String(), code
}

// TestShippedPolicies checks that the policies in the policies directory pass their own test files.
func TestShippedPolicies(t *testing.T) {
	chdirToPolicyCopy(t)
	for _, file := range []string{"open.yaml", "example.yaml"} {
		if out, code := runCommand(t, "policy", "test", file); code != 0 {
			t.Errorf("%s: got code %d:\n%s", file, code, out)
		}
	}
	// Check that the tests in example.yaml cover the whole example policy: they must fail when any one rule is removed.
	text, err := os.ReadFile("example.csv")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		if line == "" || line[0] == '#' {
			continue
		}
		lines[i] = ""
		if err := os.WriteFile("example.csv", []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, code := runCommand(t, "policy", "test", "example.yaml"); code != 1 || !strings.HasSuffix(out, " failed\n") {
			t.Errorf("without line %d (%s): got code %d, want the policy test to fail", i+1, line, code)
		}
		lines[i] = line
	}
}

var (
	codeBlockPattern = regexp.MustCompile("(?ms)^```([a-z]+)\n(.*?)^```$")
	shellWordPattern = regexp.MustCompile(`'[^']*'|[^ ]+`)
)

// TestPolicyDocs checks the commands, outputs, policies and test files shown in the documentation of policies.
func TestPolicyDocs(t *testing.T) {
	var docsText []byte
	for _, page := range []string{"../../docs/reference/policies.md", "../../policies/README.md"} {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		docsText = append(docsText, text...)
	}
	chdirToPolicyCopy(t)
	const brokenPolicy = "p, anna, events, a, read, allow\np, anna, events, a, subscribe, allow\np, anna, events, a, read\np, anna, events, orders.e*, read, allow\n"
	if err := os.WriteFile("broken.csv", []byte(brokenPolicy), 0o600); err != nil {
		t.Fatal(err)
	}
	blocks := codeBlockPattern.FindAllStringSubmatch(string(docsText), -1)
	if len(blocks) < 8 {
		t.Fatalf("got %d blocks, want those of both pages", len(blocks))
	}
	for _, b := range blocks {
		switch language, text := b[1], b[2]; language {
		case "console":
			command, want, _ := strings.Cut(text, "\n")
			checkCommand(t, strings.TrimPrefix(command, "$ natstomp "), want)
		case "sh":
			for command := range strings.Lines(text) {
				checkCommand(t, strings.TrimPrefix(strings.TrimSpace(command), "natstomp "), "")
			}
		case "js":
			checkIdentityExpression(t, text)
		case "csv":
			checkPolicyExcerpt(t, text)
		case "yaml":
			if err := os.WriteFile("table.yaml", []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			checkCommand(t, "policy test table.yaml", "table.yaml: 6 checks passed\n")
		default:
			t.Errorf("a block of kind %q is not tested", language)
		}
	}
}

// checkIdentityExpression checks that the regular expression in code selects the characters that natstomp escapes.
func checkIdentityExpression(t *testing.T, code string) {
	t.Helper()
	expression := regexp.MustCompile(code[strings.Index(code, "(/")+2 : strings.Index(code, "/g,")])
	for c := ' '; c <= '~'; c++ {
		identity := strings.Repeat(string(c), 3)
		got := expression.ReplaceAllString(identity, fmt.Sprintf("~%X", c))
		if want := authz.IdentityToken(identity); got != want {
			t.Errorf("the documentation encodes %q as %q, want %q", identity, got, want)
		}
	}
}

// checkCommand runs a command line and compares its output with want. If want is empty, it only requires exit code 0.
func checkCommand(t *testing.T, command, want string) {
	t.Helper()
	args := shellWordPattern.FindAllString(command, -1)
	for i, arg := range args {
		args[i] = strings.Trim(arg, "'")
	}
	got, code := runCommand(t, args...)
	if want != "" && got != want || want == "" && code != 0 {
		t.Errorf("natstomp %s: got code %d and\n%s\nwant\n%s", command, code, got, want)
	}
}

// checkPolicyExcerpt checks that a fragment of a policy parses.
func checkPolicyExcerpt(t *testing.T, text string) {
	t.Helper()
	a, err := authz.New(authz.Config{})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Load("docs", []byte(text+"p, *, *, >, *, allow\n")); err != nil {
		t.Error(err)
	}
}

// TestPolicyCommandsKnowSharedDeadLetterQueue checks that the commands take the shared dead-letter queue from the
// configuration, as the server does.
func TestPolicyCommandsKnowSharedDeadLetterQueue(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"p.csv":  "p, *, queues, >, read, allow\n",
		"p.yaml": "policy: p.csv\ntests: [{identity: eve, deny: [read /queue/ActiveMQ.DLQ, read queues ActiveMQ.DLQ]}]\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for command, want := range map[string]string{
		"policy test --profile activemq p.yaml":                                     "p.yaml: 2 checks passed",
		"policy explain --policy p.csv read /queue/ActiveMQ.DLQ":                    "allowed",
		"policy explain --policy p.csv --profile activemq read /queue/ActiveMQ.DLQ": "denied: this shared dead-letter queue needs a rule",
	} {
		if got, _ := runCommand(t, strings.Fields(command)...); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
}
