package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// runOnTerminal runs natstomp with a pseudoterminal as its stdout and stderr, and returns the output.
func runOnTerminal(t *testing.T, args ...string) string {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer terminal.Close()
		run(args, cli.Process{Stdout: terminal, Stderr: terminal})
	}()
	output, _ := io.ReadAll(screen) // The read fails when the terminal is closed.
	return strings.ReplaceAll(string(output), "\r\n", "\n")
}

func TestTextOnTerminal(t *testing.T) {
	s := startWithAdminListener(t)
	url, admin := "--url=tcp://"+s.ListenerAddr("tcp"), "--admin-url=http://"+s.ListenerAddr("admin")
	const queue, body = "/queue/a\u202eb", "\x1b[2J\u009b\tline\n👩\u200d💻"
	runAndCheck(t, 0, "", "pub", url, queue, body, "--count=2")
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"queues", "ls", admin}, "a?b"},
		{[]string{"queues", "peek", admin, queue}, `\u001b[2J\u009b\tline`},
		{[]string{"sub", url, queue, "--count=1"}, "?[2J?\tline\n👩\u200d💻\n"},
		{[]string{"check-config", "missing\x1b[2J"}, "missing?[2J: cannot be read"},
		{[]string{"backup", admin, "-"}, "terminal"},
	} {
		if got := runOnTerminal(t, test.args...); !strings.Contains(got, test.want) || strings.ContainsAny(got, "\u009b\u202e") {
			t.Errorf("%q: got %q, want %q", test.args, got, test.want)
		}
	}
	if got := runAndCheck(t, 0, "subscribed", "sub", url, queue, "--count=1"); got != body+"\n" {
		t.Errorf("without a terminal: got %q, want the body unchanged", got)
	}
}
