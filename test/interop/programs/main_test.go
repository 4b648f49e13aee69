package programs_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

// program is a process of somebody else's whose output the test reads line by line.
type program struct {
	t     *testing.T
	lines chan string
	cmd   *exec.Cmd
	ended chan struct{}
}

// run starts a program of a Debian package. The test's end ends it.
func run(t *testing.T, pkg string, cmd *exec.Cmd) *program {
	t.Helper()
	if cmd.Err != nil {
		t.Fatalf("this test needs the package %s: apt-get install -y %s (%v)", pkg, pkg, cmd.Err)
	}
	// A closed pipe ends what a program's own children still hold open.
	out, in := io.Pipe()
	cmd.Stdout, cmd.Stderr = in, in
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &program{t: t, lines: make(chan string, 1000), cmd: cmd, ended: make(chan struct{})}
	read := make(chan struct{})
	go func() {
		defer close(read)
		defer close(p.lines)
		for scan := bufio.NewScanner(out); scan.Scan(); {
			p.lines <- scan.Text()
		}
	}()
	go func() {
		defer close(p.ended)
		_ = cmd.Wait() // How it ended is in its output.
		_ = in.Close()
		<-read
	}()
	t.Cleanup(p.stop)
	return p
}

// stop ends the program and waits for that.
func (p *program) stop() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM) // It may have ended.
	select {
	case <-p.ended:
	case <-time.After(poll.Timeout):
		_ = p.cmd.Process.Kill()
		<-p.ended
	}
}

// says waits until the program has said a line that contains each of the texts, one after the other.
func (p *program) says(texts ...string) {
	p.t.Helper()
	deadline := time.NewTimer(poll.Timeout)
	defer deadline.Stop()
	var said []string
	for _, text := range texts {
		for found := false; !found; {
			select {
			case line, more := <-p.lines:
				if !more {
					p.t.Fatalf("the program ended and never said %q:\n%s", text, strings.Join(said, "\n"))
				}
				said = append(said, line)
				found = strings.Contains(line, text)
			case <-deadline.C:
				p.t.Fatalf("no %q within %v; the program said:\n%s", text, poll.Timeout, strings.Join(said, "\n"))
			}
		}
	}
}

// split returns host and port of an address.
func split(t *testing.T, address string) (host, port string) {
	t.Helper()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	return host, port
}

// loopback is a listener's address for a port.
func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
