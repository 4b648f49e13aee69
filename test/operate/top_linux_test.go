package operate_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// terminal returns both ends of a terminal of 12 rows and 100 columns.
func terminal(t *testing.T) (user, program *os.File) {
	t.Helper()
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = user.Close() })
	fd := int(user.Fd())
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		err = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 12, Col: 100})
	}
	if err == nil {
		program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return user, program
}

// TestTopOnATerminal goes on by itself, does what keys say, and leaves the terminal as it was.
func TestTopOnATerminal(t *testing.T) {
	first, _ := two(t)
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	user, program := terminal(t)
	before, err := unix.IoctlGetTermios(int(program.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), binary, "top", "--every", "100ms", "--listeners-admin-address", first.AdminAddr)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = program, program, program
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var shown rig.Log
	read := make(chan struct{})
	go func() {
		defer close(read)
		_, _ = io.Copy(&shown, user) // Ends with the terminal.
	}()
	for _, step := range []struct{ key, want string }{
		{"", "connections by unacked"}, {"s", "connections by in"}, {"v", "queues by messages"}, {"", "many.0  "},
	} {
		if _, err := io.WriteString(user, step.key); err != nil {
			t.Fatal(err)
		}
		poll.True(t, step.want, func() bool { return strings.Contains(shown.String(), step.want) })
	}
	if _, err := io.WriteString(user, "q"); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("top: %v", err)
	}
	after, err := unix.IoctlGetTermios(int(program.Fd()), unix.TCGETS)
	if err != nil || *after != *before {
		t.Errorf("the terminal is %+v, %v, not %+v", after, err, before)
	}
	_ = program.Close()
	<-read
	pictures := strings.Split(shown.String(), "\x1b[H")
	if last := pictures[len(pictures)-1]; strings.Count(last, "\n") != 11 {
		t.Errorf("the last picture has not 12 rows: %q", last)
	}
}
