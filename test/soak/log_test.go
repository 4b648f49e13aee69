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
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// redirectedServer is a natstomp process whose output the test redirects.
type redirectedServer struct {
	t        *testing.T
	cmd      *exec.Cmd
	storeDir string
	tcpAddr  string
}

// freeAddress returns a loopback address that is not in use.
func freeAddress(t *testing.T) string {
	t.Helper()
	return testnet.FreeAddresses(t, 1)[0]
}

// newRedirectedServer prepares a server on a free port. The caller sets its output and starts it.
func newRedirectedServer(t *testing.T, storeDir string) *redirectedServer {
	t.Helper()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	tcpAddr := freeAddress(t)
	cmd := exec.Command(binary, "serve", "--listeners-tcp-address", tcpAddr, "--listeners-admin-address", "off",
		"--listeners-ws-address", "off", "--nats-embedded-listen", "off", "--nats-embedded-store-dir", storeDir, "--log-level", "debug")
	cmd.Dir = t.TempDir()
	return &redirectedServer{t, cmd, storeDir, tcpAddr}
}

// start starts the process and waits until it accepts connections.
func (p *redirectedServer) start() {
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
		c, err := stompclient.Dial(p.tcpAddr)
		if err == nil {
			err = c.Close()
		}
		return err
	})
}

// publish stores the given number of messages in /queue/log, each over a new connection.
func (p *redirectedServer) publish(messageCount int) {
	p.t.Helper()
	for n := range messageCount {
		c := rig.Connect(p.t, p.tcpAddr)
		c.Publish("/queue/log", fmt.Sprint(n), "receipt", "r")
		c.ExpectReceipt("r")
		_ = c.Close()
	}
}

// waitForExit waits for the process to exit, and fails the test if it exits with an error or not in time.
func (p *redirectedServer) waitForExit() {
	p.t.Helper()
	start, exited := time.Now(), make(chan error, 1)
	go func() { exited <- p.cmd.Wait() }()
	select {
	case err := <-exited:
		if err != nil {
			p.t.Errorf("the stop was not clean: %v", err)
		}
	case <-time.After(poll.Timeout):
		_ = p.cmd.Process.Kill()
		p.t.Fatalf("the server did not stop within %v: %v", time.Since(start), <-exited)
	}
}

// expectStoredMessages starts a server on storeDir and checks that /queue/log holds messageCount messages. It also
// checks that no message is flagged as redelivered, because that flag would mean that the previous shutdown was not
// clean.
func expectStoredMessages(t *testing.T, storeDir string, messageCount int) {
	t.Helper()
	srv, err := testserver.Launch(storeDir)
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
	for n := range messageCount {
		if f := c.ExpectFrame("MESSAGE"); string(f.Body) != fmt.Sprint(n) || f.Get("redelivered") != "" {
			t.Fatalf("got %s, want message %d for the first time", f, n)
		}
	}
}

// TestLogToFullPipe checks that the server works and stops cleanly when its output is a pipe that is full from the
// start.
func TestLogToFullPipe(t *testing.T) {
	tier.Long(t)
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
		// The pipe is full if the write stored some bytes and then timed out. If no byte was stored, the deadline may
		// have passed before the write began, so try again.
		return err != nil && n > 0
	})
	p := newRedirectedServer(t, t.TempDir())
	p.cmd.Stdout, p.cmd.Stderr = w, w
	p.start()
	p.publish(300)
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	p.waitForExit()
	expectStoredMessages(t, p.storeDir, 300)
}

// TestLogToClosedPipe checks that the server survives when the reader of its output exits, as in natstomp serve 2>&1 |
// head -1.
func TestLogToClosedPipe(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p := newRedirectedServer(t, t.TempDir())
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
		c, err := stompclient.Dial(p.tcpAddr)
		if err == nil {
			err = c.Close()
		}
		return err
	})
	p.publish(20)
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	p.waitForExit()
	expectStoredMessages(t, p.storeDir, 20)
}

// TestInterruptedPipeline checks that the server stops cleanly after Ctrl-C on natstomp serve 2>&1 | tee log. The
// signal reaches both processes, and tee exits first.
func TestInterruptedPipeline(t *testing.T) {
	tier.Long(t)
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
	p := newRedirectedServer(t, t.TempDir())
	p.cmd.Stdout, p.cmd.Stderr = w, w
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: tee.Process.Pid}
	p.start()
	_ = w.Close()
	p.publish(20)
	poll.True(t, "tee has written the startup banner", func() bool {
		text, err := os.ReadFile(file)
		return err == nil && strings.Contains(string(text), "\nready\n")
	})
	if err := syscall.Kill(-tee.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := tee.Wait(); err == nil {
		t.Error("tee was not interrupted")
	}
	p.waitForExit()
	expectStoredMessages(t, p.storeDir, 20)
}

// TestLogIsFlushedOnStop checks that the server writes its last log lines before it exits.
func TestLogIsFlushedOnStop(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	p := newRedirectedServer(t, t.TempDir())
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
	p.waitForExit()
}

// TestBlockingLogHandler checks that a log handler of the host application that never returns does not delay clients,
// deliveries or shutdown.
func TestBlockingLogHandler(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		unblock := make(chan struct{})
		defer close(unblock)
		srv := rig.Start(t, func(c *connector.Config) {
			c.Logger = slog.New(blockingHandler{unblock})
			c.Limits.Body, c.Limits.PendingBytes, c.Limits.OverflowBytes = 256<<10, 256<<10, 0
		})
		slowClient, healthyClient := srv.Dial(rig.DialOptions{}), srv.Dial(rig.DialOptions{})
		slowClient.Login()
		healthyClient.Login()
		slowClient.Subscribe("1", "/topic/log")
		healthyClient.Subscribe("1", "/topic/log", "x-group", "one")
		publisher := srv.Dial(rig.DialOptions{})
		publisher.Login()
		body := strings.Repeat("x", 100<<10)
		// These messages make the server disconnect the subscriber that does not read. The server logs that disconnect
		// while it is delivering a message. If the log call blocked, the healthy subscriber would get no more messages.
		for range 200 {
			publisher.Publish("/topic/log", body, "receipt", "r")
			publisher.ExpectReceipt("r")
			healthyClient.ExpectFrame("MESSAGE")
		}
		_ = slowClient.Close() // Otherwise the shutdown may also wait for a write to this client.
		start := time.Now()
		srv.Stop()
		if elapsed := time.Since(start); elapsed > 2*time.Second { // The log and the audit log get a second each.
			t.Errorf("the stop took %v", elapsed)
		}
	})
}

// blockingHandler is a slog.Handler whose Handle method blocks until unblock is closed.
type blockingHandler struct{ unblock <-chan struct{} }

func (b blockingHandler) Enabled(context.Context, slog.Level) bool { return true }
func (b blockingHandler) WithAttrs([]slog.Attr) slog.Handler       { return b }
func (b blockingHandler) WithGroup(string) slog.Handler            { return b }
func (b blockingHandler) Handle(context.Context, slog.Record) error {
	<-b.unblock
	return nil
}

// TestConnectLoop runs a client that reconnects in a loop. The server must log its first connections, and then only one
// line per minute. The server must still log a long-lived connection from the same address, and a client from another
// address.
func TestConnectLoop(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := rig.Start(t, nil)
		connectAndDisconnect := func(localIP string, frames ...stompclient.Frame) string {
			t.Helper()
			c := srv.Dial(rig.DialOptions{LocalAddr: &net.TCPAddr{IP: net.ParseIP(localIP)}})
			localAddr := c.NetConn().LocalAddr().String()
			c.Login()
			for _, f := range frames {
				c.SendFrame(f)
			}
			c.SendWithReceipt("DISCONNECT")
			_ = c.Close()
			return localAddr
		}
		countLogLines := func(message, remoteAddr string) (n int) {
			for line := range strings.Lines(srv.Log.String()) {
				if strings.Contains(line, fmt.Sprintf(`"msg":%q`, message)) && strings.Contains(line, fmt.Sprintf(`"remote":"%s`, remoteAddr)) {
					n++
				}
			}
			return n
		}
		longLivedClient := srv.Dial(rig.DialOptions{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 2, 0, 1)}})
		longLivedClient.Login()
		const connectionCount = 500
		for range connectionCount {
			connectAndDisconnect("127.2.0.1")
		}
		for _, message := range []string{"client.connected", "client.disconnected"} {
			if n := countLogLines(message, "127.2.0.1"); n < 10 || n > 50 {
				t.Errorf("%s: got %d lines for %d connections", message, n, connectionCount)
			}
			if n := countLogLines(message, longLivedClient.NetConn().LocalAddr().String()); n != 1 && message == "client.connected" {
				t.Errorf("%s: got %d lines for the long-lived connection", message, n)
			}
		}
		otherAddr := connectAndDisconnect("127.2.0.2")
		for _, message := range []string{"client.connected", "client.disconnected"} {
			poll.True(t, message+" from another address", func() bool { return countLogLines(message, otherAddr) == 1 })
		}
		srv.Stop()
		if n := countLogLines("client.connected", `127.2.0.1","repeated":`); n != 1 {
			t.Errorf("got %d summary lines, want 1", n)
		}
	})
}
