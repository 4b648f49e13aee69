package operate_test

import (
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestServeAsksBeforeDeleting starts a node on a terminal with a max_length that would delete three of five messages.
// A later start without the limit shows which messages are left.
func TestServeAsksBeforeDeleting(t *testing.T) {
	t.Parallel()
	const sent, canceled = "1 2 3 4 5", "canceled; no message was deleted"
	for _, tt := range []struct {
		name, answer, wantOutput, wantLeft string
		wantExitCode                       int
	}{
		{"no", "n\n", canceled, sent, 1},
		{"empty answer", "\n", canceled, sent, 1},
		{"yes", "y\n", "\nready\r\n", "4 5", 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir := natstest.StoreDir(t)
			srv := testserver.StartBinary(t, "", dir)
			c := rig.Connect(t, srv.TCPAddr)
			for body := range strings.FieldsSeq(sent) {
				c.PublishWithReceipt("/queue/a", body)
			}
			c.SendWithReceipt("DISCONNECT")
			if err := srv.Stop(); err != nil {
				t.Fatal(err)
			}

			serve := serveOnTerminal(t, dir, "queues: {settings: [{queue: a, max_length: 2}]}")
			serve.waitFor("the new limits would delete 3 stored messages")
			serve.waitFor("Drop the messages? [y/N] ")
			if _, err := io.WriteString(serve.keyboard, tt.answer); err != nil {
				t.Fatal(err)
			}
			serve.waitFor(tt.wantOutput)
			if tt.wantExitCode == 0 {
				if err := serve.cmd.Process.Signal(syscall.SIGTERM); err != nil {
					t.Fatal(err)
				}
			}
			if err := serve.cmd.Wait(); serve.cmd.ProcessState.ExitCode() != tt.wantExitCode {
				t.Errorf("got %v, want the exit code %d", err, tt.wantExitCode)
			}

			if err := srv.Restart(); err != nil {
				t.Fatal(err)
			}
			c = rig.Connect(t, srv.TCPAddr)
			c.PublishWithReceipt("/queue/a", "end")
			c.Subscribe("s", "/queue/a")
			for body := range strings.FieldsSeq(tt.wantLeft + " end") {
				c.ExpectMessage(body)
			}
		})
	}
}

// terminalServer is a natstomp serve process whose standard streams are a pseudo-terminal.
type terminalServer struct {
	t        *testing.T
	cmd      *exec.Cmd
	keyboard *os.File
	screen   rig.Log
}

// serveOnTerminal starts a node with the data in dir and the given YAML settings. The node is killed when the test
// ends, or after poll.Timeout.
func serveOnTerminal(t *testing.T, dir, settings string) *terminalServer {
	t.Helper()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, binary, "serve", "--config", rig.WriteFile(t, "natstomp.yaml", settings),
		"--listeners-tcp-address", "127.0.0.1:0", "--listeners-admin-address", "127.0.0.1:0", "--listeners-ws-address", "off",
		"--nats-embedded-listen", "off", "--nats-embedded-store-dir", dir, "--nats-embedded-durability", "os")
	cmd.Env = []string{} // Variables such as NATS_URL would change the configuration.
	ptmx, tty := openTerminal(t)
	defer tty.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	s := &terminalServer{t: t, cmd: cmd, keyboard: ptmx}
	readerDone := make(chan struct{})
	go func() {
		defer close(readerDone)
		_, _ = io.Copy(&s.screen, ptmx) // Copy returns when the process has exited.
	}()
	t.Cleanup(func() {
		_ = cmd.Wait() // The test has usually waited already.
		<-readerDone
		if t.Failed() {
			t.Logf("the terminal shows:\n%s", s.screen.String())
		}
	})
	return s
}

func (s *terminalServer) waitFor(text string) {
	s.t.Helper()
	poll.True(s.t, text, func() bool { return strings.Contains(s.screen.String(), text) })
}
