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

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

// A process is a running external command whose output the test reads line by line.
type process struct {
	t      *testing.T
	lines  chan string
	cmd    *exec.Cmd
	exited chan struct{}
}

// requirePackage skips the test unless command succeeds, which shows that the package is installed.
func requirePackage(t *testing.T, debianPackage string, command ...string) {
	t.Helper()
	if exec.Command(command[0], command[1:]...).Run() != nil {
		tier.SkipMissing(t, debianPackage)
	}
}

// startProcess starts cmd and stops it when the test finishes. debianPackage names the package to install if the
// command is missing.
func startProcess(t *testing.T, debianPackage string, cmd *exec.Cmd) *process {
	t.Helper()
	if _, err := exec.LookPath(cmd.Path); err != nil {
		tier.SkipMissing(t, debianPackage)
	}
	// One goroutine reads the command's output from this pipe. It stops when the pipe is closed, after the command has
	// exited.
	pipeReader, pipeWriter := io.Pipe()
	cmd.Stdout, cmd.Stderr = pipeWriter, pipeWriter
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &process{t: t, lines: make(chan string, 1000), cmd: cmd, exited: make(chan struct{})}
	readerDone := make(chan struct{})
	go func() {
		defer close(readerDone)
		defer close(p.lines)
		for scanner := bufio.NewScanner(pipeReader); scanner.Scan(); {
			p.lines <- scanner.Text()
		}
	}()
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // The error is ignored, because the tests check the output or cmd.ProcessState.
		_ = pipeWriter.Close()
		<-readerDone
	}()
	t.Cleanup(p.stop)
	return p
}

// stop sends SIGTERM and waits for the process to exit. It kills the process after a timeout.
func (p *process) stop() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM) // The process may have exited already.
	select {
	case <-p.exited:
	case <-time.After(poll.Timeout):
		_ = p.cmd.Process.Kill()
		<-p.exited
	}
}

// expectOutput waits for each of the texts, in order, to appear in a separate line of the process's output.
func (p *process) expectOutput(texts ...string) {
	p.t.Helper()
	deadline := time.NewTimer(poll.Timeout)
	defer deadline.Stop()
	var output []string
	for _, text := range texts {
		for found := false; !found; {
			select {
			case line, ok := <-p.lines:
				if !ok {
					p.t.Fatalf("the process exited without printing %q:\n%s", text, strings.Join(output, "\n"))
				}
				output = append(output, line)
				found = strings.Contains(line, text)
			case <-deadline.C:
				p.t.Fatalf("no %q within %v; the process printed:\n%s", text, poll.Timeout, strings.Join(output, "\n"))
			}
		}
	}
}

// splitHostPort is like net.SplitHostPort but fails the test on an error.
func splitHostPort(t *testing.T, address string) (host, port string) {
	t.Helper()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	return host, port
}

// loopbackAddr returns the address of the given port on 127.0.0.1.
func loopbackAddr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
