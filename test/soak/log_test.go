package soak_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// piped is a server whose output goes where the test says.
type piped struct {
	t     *testing.T
	cmd   *exec.Cmd
	store string
	tcp   string
}

// freeAddress is one that nobody listens on.
func freeAddress(t *testing.T) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", rig.FreePorts(t, 1)[0])
}

// pipe prepares a server on a free port. The caller sets its output and starts it.
func pipe(t *testing.T, store string) *piped {
	t.Helper()
	program, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	tcp := freeAddress(t)
	cmd := exec.Command(program, "serve", "--listeners-tcp-address", tcp, "--listeners-admin-address", "off",
		"--listeners-ws-address", "off", "--nats-embedded-listen", "off", "--nats-embedded-store-dir", store, "--log-level", "debug")
	cmd.Dir = t.TempDir()
	return &piped{t, cmd, store, tcp}
}

// start runs it and waits until it serves.
func (p *piped) start() {
	p.t.Helper()
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() {
		if p.cmd.ProcessState == nil {
			_ = p.cmd.Process.Kill()
			_ = p.cmd.Wait()
		}
	})
	poll.Until(p.t, func() error {
		c, err := stompclient.Dial(p.tcp)
		if err == nil {
			err = c.Close()
		}
		return err
	})
}

// use stores messages, each by a client of its own, and has one of them.
func (p *piped) use(messages int) {
	p.t.Helper()
	for n := range messages {
		c := rig.Connect(p.t, p.tcp)
		c.Publish("/queue/log", fmt.Sprint(n), "receipt", "r")
		c.ExpectReceipt("r")
		_ = c.Close()
	}
}

// stopped waits for the end, which must be clean and soon.
func (p *piped) stopped() {
	p.t.Helper()
	begun, ended := time.Now(), make(chan error, 1)
	go func() { ended <- p.cmd.Wait() }()
	select {
	case err := <-ended:
		if err != nil {
			p.t.Errorf("the stop was not clean: %v", err)
		}
	case <-time.After(poll.Timeout):
		_ = p.cmd.Process.Kill()
		p.t.Fatalf("it did not stop within %v: %v", time.Since(begun), <-ended)
	}
}

// has says that all messages are there, unflagged: so the stop before was clean too.
func has(t *testing.T, store string, messages int) {
	t.Helper()
	srv, err := testserver.Launch(store)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := srv.Stop(); err != nil {
			t.Error(err)
		}
	}()
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/log")
	for n := range messages {
		if f := c.ExpectFrame("MESSAGE"); string(f.Body) != fmt.Sprint(n) || f.Get("redelivered") != "" {
			t.Fatalf("got %s, want message %d for the first time", f, n)
		}
	}
}

// TestLogThatNobodyReads: the output is a pipe that is full before the first line.
func TestLogThatNobodyReads(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	poll.True(t, "the pipe is full", func() bool {
		if err := w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		n, err := w.Write(make([]byte, 1<<20))
		return err != nil && n > 0 // Nothing is written where the deadline has passed before.
	})
	p := pipe(t, t.TempDir())
	p.cmd.Stdout, p.cmd.Stderr = w, w
	p.start()
	p.use(300)
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	p.stopped()
	has(t, p.store, 300)
}

// TestLogThatIsClosed: whoever reads the output ends, as in natstomp serve 2>&1 | head -1.
func TestLogThatIsClosed(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p := pipe(t, t.TempDir())
	p.cmd.Stdout, p.cmd.Stderr = w, w
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	if line, err := bufio.NewReaderSize(r, 16).ReadString('\n'); err != nil {
		t.Errorf("got %q, %v", line, err)
	}
	_ = r.Close()
	poll.Until(t, func() error {
		c, err := stompclient.Dial(p.tcp)
		if err == nil {
			err = c.Close()
		}
		return err
	})
	p.use(20)
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	p.stopped()
	has(t, p.store, 20)
}

// TestInterruptedPipeline: Ctrl-C on natstomp serve 2>&1 | tee log reaches both, and tee ends first.
func TestInterruptedPipeline(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "log")
	tee := exec.Command("tee", file)
	tee.Stdin, tee.SysProcAttr = r, &syscall.SysProcAttr{Setpgid: true}
	if err := tee.Start(); err != nil {
		t.Fatal(err)
	}
	_ = r.Close()
	p := pipe(t, t.TempDir())
	p.cmd.Stdout, p.cmd.Stderr = w, w
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: tee.Process.Pid}
	p.start()
	_ = w.Close()
	p.use(20)
	poll.True(t, "tee has written the start block", func() bool {
		text, err := os.ReadFile(file)
		return err == nil && strings.Contains(string(text), "\nready\n")
	})
	if err := syscall.Kill(-tee.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := tee.Wait(); err == nil {
		t.Error("tee was not interrupted")
	}
	p.stopped()
	has(t, p.store, 20)
}

// TestLastLines: a stop writes its last lines where somebody reads them, however late.
func TestLastLines(t *testing.T) {
	t.Parallel()
	p := pipe(t, t.TempDir())
	out, err := p.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.start()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(out)
	if err != nil || !strings.Contains(string(text), `"msg":"stopping"`) {
		t.Errorf("got %s, %v", text, err)
	}
	p.stopped()
}

// TestHandlerThatBlocks: a host program's log handler that never returns delays no client, no delivery and no stop.
func TestHandlerThatBlocks(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	defer close(release)
	srv := rig.Start(t, func(c *connector.Config) {
		c.Logger = slog.New(blocked{release})
		c.Limits.Body, c.Limits.PendingBytes = 256<<10, 256<<10
	})
	slow, other := srv.Dial(rig.DialOptions{}), srv.Dial(rig.DialOptions{})
	slow.Login()
	other.Login()
	slow.Subscribe("1", "/topic/log")
	other.Subscribe("1", "/topic/log", "x-group", "one")
	sends := srv.Dial(rig.DialOptions{})
	sends.Login()
	body := strings.Repeat("x", 100<<10)
	for range 200 { // The slow one is closed on the way, and that is logged where messages are handed over.
		sends.Publish("/topic/log", body, "receipt", "r")
		sends.ExpectReceipt("r")
		other.ExpectFrame("MESSAGE")
	}
	begun := time.Now()
	srv.Stop()
	if took := time.Since(begun); took > 8*time.Second {
		t.Errorf("the stop took %v", took)
	}
}

// blocked is a handler that does not return before it is released.
type blocked struct{ release <-chan struct{} }

func (b blocked) Enabled(context.Context, slog.Level) bool { return true }
func (b blocked) WithAttrs([]slog.Attr) slog.Handler       { return b }
func (b blocked) WithGroup(string) slog.Handler            { return b }
func (b blocked) Handle(context.Context, slog.Record) error {
	<-b.release
	return nil
}

// TestConnectLoop: a client that comes and goes without end is in the log by one line a minute, once it is known as one. Who stays is
// there with both lines, and so is who comes and goes from elsewhere.
func TestConnectLoop(t *testing.T) {
	t.Parallel()
	srv := rig.Start(t, nil)
	visit := func(from string, frames ...stompclient.Frame) string {
		t.Helper()
		c := srv.Dial(rig.DialOptions{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}})
		at := c.NetConn().LocalAddr().String()
		c.Login()
		for _, f := range frames {
			c.SendFrame(f)
		}
		c.SendWithReceipt("DISCONNECT")
		_ = c.Close()
		return at
	}
	lines := func(message, remote string) (n int) {
		for line := range strings.Lines(srv.Log.String()) {
			if strings.Contains(line, fmt.Sprintf(`"msg":%q`, message)) && strings.Contains(line, fmt.Sprintf(`"remote":"%s`, remote)) {
				n++
			}
		}
		return n
	}
	stays := srv.Dial(rig.DialOptions{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 2, 0, 1)}})
	stays.Login()
	const visits = 500
	for range visits {
		visit("127.2.0.1")
	}
	for _, message := range []string{"client.connected", "client.disconnected"} {
		if n := lines(message, "127.2.0.1"); n < 10 || n > 50 {
			t.Errorf("%s: got %d lines of %d visits", message, n, visits)
		}
		if n := lines(message, stays.NetConn().LocalAddr().String()); n != 1 && message == "client.connected" {
			t.Errorf("%s: got %d lines of who stays", message, n)
		}
	}
	other := visit("127.2.0.2")
	for _, message := range []string{"client.connected", "client.disconnected"} {
		poll.True(t, message+" of somebody else", func() bool { return lines(message, other) == 1 })
	}
	srv.Stop()
	if n := lines("client.connected", `127.2.0.1","repeated":`); n != 1 {
		t.Errorf("got %d lines about the others, want 1", n)
	}
}
