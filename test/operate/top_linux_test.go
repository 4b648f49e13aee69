package operate_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// openTerminal opens a pseudo-terminal with 12 rows and 100 columns. The test uses the ptmx side, and the child process
// uses the tty side.
func openTerminal(t *testing.T) (ptmx, tty *os.File) {
	t.Helper()
	ptmx, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ptmx.Close() })
	fd := int(ptmx.Fd())
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		err = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 12, Col: 100})
	}
	if err == nil {
		tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ptmx, tty
}

// TestTopOnATerminal checks that the top command refreshes its screen, reacts to keys, and restores the terminal
// settings when it exits.
func TestTopOnATerminal(t *testing.T) {
	firstNode, _ := sharedNodes(t)
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ptmx, tty := openTerminal(t)
	termiosBefore, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), binary, "top", "--every", "100ms", "--listeners-admin-address", firstNode.AdminAddr)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var output rig.Log
	readerDone := make(chan struct{})
	go func() {
		defer close(readerDone)
		_, _ = io.Copy(&output, ptmx) // Copy returns when the terminal is closed.
	}()
	for _, step := range []struct{ key, want string }{
		{"", "connections sorted by unacked"}, {"s", "connections sorted by in"}, {"v", "queues sorted by messages"}, {"", "many.0  "},
	} {
		if _, err := io.WriteString(ptmx, step.key); err != nil {
			t.Fatal(err)
		}
		poll.True(t, step.want, func() bool { return strings.Contains(output.String(), step.want) })
	}
	if _, err := io.WriteString(ptmx, "q"); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("top: %v", err)
	}
	termiosAfter, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
	if err != nil || *termiosAfter != *termiosBefore {
		t.Errorf("the terminal is %+v, %v, not %+v", termiosAfter, err, termiosBefore)
	}
	_ = tty.Close()
	<-readerDone
	screens := strings.Split(output.String(), "\x1b[H")
	if lastScreen := screens[len(screens)-1]; strings.Count(lastScreen, "\n") != 11 {
		t.Errorf("the last screen does not have 12 rows: %q", lastScreen)
	}
}
