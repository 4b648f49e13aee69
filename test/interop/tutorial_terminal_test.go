package interop_test

import (
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// A terminal is a command that a tutorial has started, together with the output that the page shows for it.
type terminal struct {
	cmd    *exec.Cmd
	stdin  io.Writer
	output rig.Log       // Both stdout and stderr.
	exited chan struct{} // Closed when the command has exited and output is complete.

	shown     string // The text blocks so far.
	isStopped bool
}

// startTerminal starts a command in its own process group. The group is killed at the end of the test.
func startTerminal(t *testing.T, dir string, env, args []string) *terminal {
	t.Helper()
	// If the test runs as a background job, it ignores SIGINT. The command must not inherit that setting.
	cmd := exec.Command("env", append([]string{"--default-signal=INT"}, args...)...)
	term := &terminal{cmd: cmd, exited: make(chan struct{})}
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, env, &term.output, &term.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var err error
	if term.stdin, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait() // waitForSuccess reads the result from ProcessState.
		close(term.exited)
	}()
	t.Cleanup(func() {
		term.signal(syscall.SIGKILL)
		<-term.exited
	})
	return term
}

func (term *terminal) String() string {
	return strings.TrimSpace(term.cmd.Args[len(term.cmd.Args)-1])
}

func (term *terminal) hasExited() bool {
	select {
	case <-term.exited:
		return true
	default:
		return false
	}
}

func (term *terminal) signal(signal syscall.Signal) {
	if !term.hasExited() {
		_ = syscall.Kill(-term.cmd.Process.Pid, signal) // The command may exit by itself at any time.
	}
}

func (term *terminal) waitForExit(t *testing.T, timeout time.Duration) {
	t.Helper()
	select {
	case <-term.exited:
	case <-time.After(timeout):
		t.Fatalf("%s\ndid not exit within %v and printed:\n%s", term, timeout, &term.output)
	}
}

func (term *terminal) waitForSuccess(t *testing.T) {
	t.Helper()
	timeout := poll.Timeout
	if goCommand.MatchString(term.String()) || installCommand.MatchString(term.String()) {
		timeout = shellTimeout
	}
	term.waitForExit(t, timeout)
	if !term.cmd.ProcessState.Success() {
		t.Fatalf("%s\nfailed with %v and printed:\n%s", term, term.cmd.ProcessState, &term.output)
	}
}

func (term *terminal) typeLine(t *testing.T, text string) {
	t.Helper()
	if _, err := fmt.Fprintln(term.stdin, text); err != nil {
		t.Fatalf("%s\ndoes not accept input: %v\n%s", term, err, &term.output)
	}
}

// expect waits until the command has printed text, directly after the text of the earlier calls.
func (term *terminal) expect(t *testing.T, text string) {
	t.Helper()
	term.shown += text + "\n"
	// The command may already have printed lines that a later text block shows.
	pattern := outputPattern(term.shown + "...")
	if !term.waitForOutput(poll.Timeout, pattern) {
		term.failOnMismatch(t)
	}
}

// waitForFirstOutput waits until the command prints its first line. It allows enough time for a build.
func (term *terminal) waitForFirstOutput(t *testing.T) {
	t.Helper()
	if !term.waitForOutput(shellTimeout, regexp.MustCompile(`.`)) {
		t.Fatalf("%s\nprinted no output", term)
	}
}

// waitForOutput reports whether the normalized output matches pattern before the command exits or the timeout expires.
// It ignores a line that the command is still writing.
func (term *terminal) waitForOutput(timeout time.Duration, pattern *regexp.Regexp) bool {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(timeout); ; <-ticker.C {
		hasExited := term.hasExited()
		isLastAttempt := hasExited || time.Now().After(deadline)
		output := term.output.String()
		if !hasExited {
			output = output[:strings.LastIndexByte(output, '\n')+1]
		}
		if matches := pattern.MatchString(normalizeOutput(output)); matches || isLastAttempt {
			return matches
		}
	}
}

// stop checks that the command has printed only what the page shows. It then presses Ctrl-C and waits until the command
// exits. Output after Ctrl-C, such as Python's KeyboardInterrupt, is ignored. Further calls do nothing.
func (term *terminal) stop(t *testing.T) {
	t.Helper()
	if term.isStopped {
		return
	}
	term.isStopped = true
	if term.hasExited() {
		term.waitForSuccess(t)
	}
	if !outputPattern(term.shown).MatchString(normalizeOutput(term.output.String())) {
		term.failOnMismatch(t)
	}
	term.signal(syscall.SIGINT)
	term.waitForExit(t, poll.Timeout)
}

func (term *terminal) failOnMismatch(t *testing.T) {
	t.Helper()
	t.Fatalf("%s\nprinted:\n%s\nbut the page shows:\n%s", term, &term.output, normalizeOutput(term.shown))
}

// outputPattern returns a regular expression for the normalized output that the text blocks in shown describe.
func outputPattern(shown string) *regexp.Regexp {
	pattern := `\A`
	for _, line := range nonBlankLines(shown) {
		if line == "..." {
			pattern += `(.*\n)*`
		} else {
			pattern += regexp.QuoteMeta(line) + `\n`
		}
	}
	return regexp.MustCompile(pattern + `\z`)
}

// normalizeOutput removes blank lines and trailing spaces, and ends each line with a newline.
func normalizeOutput(output string) string {
	return strings.Join(append(nonBlankLines(output), ""), "\n")
}

// nonBlankLines returns the lines of text that are not blank, without their trailing spaces.
func nonBlankLines(text string) []string {
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimRight(line, " \n"); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// TestTutorialOutputPattern checks which differences between a text block and the real output TestTutorials accepts.
func TestTutorialOutputPattern(t *testing.T) {
	for _, test := range []struct {
		shown, output string
		wantMatch     bool
	}{
		{"a\nb\n", "a \n\nb", true},
		{"...\nb\n...\n", "a\nb\n", true},
		{"", "a\n", false},
		{"a\n", "", false},
		{"a\n", "ab\n", false},
		{"a\n", "a\nb\n", false},
		{"b\n", "a\nb\n", false},
		{"a\nb\n", "b\na\n", false},
		{"a ...\n", "a bcd\n", false},
	} {
		if got := outputPattern(test.shown).MatchString(normalizeOutput(test.output)); got != test.wantMatch {
			t.Errorf("the page shows %q and the output is %q: match = %v", test.shown, test.output, got)
		}
	}
}

// TestTerminalWaitsForWholeLines checks that half a line never matches. Python writes each argument of print by itself.
func TestTerminalWaitsForWholeLines(t *testing.T) {
	t.Parallel()
	term := startTerminal(t, t.TempDir(), nil, []string{"bash", "-c", `printf 'a\nb'; read -r; printf ' c\nd'`})
	poll.Until(t, func() error {
		if output := term.output.String(); output != "a\nb" {
			return fmt.Errorf("the output is %q", output)
		}
		return nil
	})
	if !term.waitForOutput(0, regexp.MustCompile(`\Aa\n\z`)) {
		t.Error("the unfinished line of a running command counts as output")
	}
	term.typeLine(t, "")
	if !term.waitForOutput(poll.Timeout, regexp.MustCompile(`\Aa\nb c\nd\n\z`)) {
		t.Errorf("the last line of an exited command does not count as output: %q", &term.output)
	}
}
