package main

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// serverURLs holds the URL of each transport of a test server, and the CA certificate file for tls and wss.
type serverURLs struct {
	tcp, tls, ws, wss, caFile string
}

// startTestServer starts a server with TCP, TLS, WebSocket and secure WebSocket listeners. It stops when the test ends.
func startTestServer(t *testing.T) (*connector.Server, serverURLs) {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	cert, key := rig.Authority().ServerCertFiles(t)
	s := rig.Start(t, func(c *connector.Config) {
		l := &c.Listeners
		l.WS.Address, l.TLS.Address, l.WSS.Address = anyPort, anyPort, anyPort
		l.TLS.CertFile, l.TLS.KeyFile, l.WSS.CertFile, l.WSS.KeyFile = cert, key, cert, key
		c.NATS.Embedded.Listen, c.NATS.Embedded.Durability, c.RPC.StompResponders = anyPort, "memory", true
	})
	url := func(scheme string) string { return scheme + "://" + s.ListenerAddr(scheme) }
	caFile := rig.WriteFile(t, "ca.pem", string(rig.Authority().PEM()))
	return s.Server, serverURLs{url("tcp"), url("tls"), url("ws") + "/stomp", url("wss"), caFile}
}

func listenLoopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := testnet.Listen()
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// runningCommand is a natstomp command line that runs in a goroutine of the test process.
type runningCommand struct {
	stdout, stderr rig.Log
	exitCode       chan int
}

// startCommand starts natstomp in the background with the given input, environment and arguments.
func startCommand(stdin io.Reader, environ []string, args ...string) *runningCommand {
	c := &runningCommand{exitCode: make(chan int, 1)}
	go func() {
		c.exitCode <- run(args, cli.Process{Environ: environ, Stdin: stdin, Stdout: &c.stdout, Stderr: &c.stderr})
	}()
	return c
}

// wait waits for the command to finish and returns its exit code.
func (c *runningCommand) wait(t *testing.T) int {
	t.Helper()
	select {
	case code := <-c.exitCode:
		return code
	case <-time.After(poll.Timeout):
		t.Fatalf("the command did not finish; stdout %q, stderr %q", c.stdout.String(), c.stderr.String())
		return -1
	}
}

// runAndCheck runs natstomp, checks the exit code, and returns stdout. Stderr must contain wantStderr, or be empty if
// wantStderr is empty.
func runAndCheck(t *testing.T, wantCode int, wantStderr string, args ...string) string {
	t.Helper()
	c := startCommand(strings.NewReader(""), nil, args...)
	if got := c.wait(t); got != wantCode {
		t.Errorf("%q: got code %d, want %d; stderr %q", args, got, wantCode, c.stderr.String())
	}
	if !strings.Contains(c.stderr.String(), wantStderr) || wantStderr == "" && c.stderr.String() != "" {
		t.Errorf("%q: got stderr %q, want %q", args, c.stderr.String(), wantStderr)
	}
	return c.stdout.String()
}

// expectElapsed checks how much time has passed on the fake clock.
func expectElapsed(t *testing.T, start time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(start); got != want {
		t.Errorf("took %v, want %v", got, want)
	}
}

// waitSubscribed waits until a sub command reports that it has subscribed.
func (c *runningCommand) waitSubscribed(t *testing.T) {
	t.Helper()
	poll.Until(t, func() error {
		if text := c.stderr.String(); !strings.Contains(text, "subscribed to") {
			return fmt.Errorf("sub has not subscribed: %q", text)
		}
		return nil
	})
}

// startFakeBroker starts a STOMP server that accepts one connection. The server puts each frame that it receives on the
// returned channel. It then calls respond and sends the resulting frames to the client. If respond returns nil for
// CONNECT, the server sends CONNECTED. The server also sends a RECEIPT for each frame that requests one.
func startFakeBroker(t *testing.T, respond func(f *frame.Frame) []frame.Frame) (url string, receivedFrames chan frame.Frame) {
	t.Helper()
	l := listenLoopback(t)
	receivedFrames = make(chan frame.Frame, 100)
	done := make(chan struct{})
	go func() {
		defer close(done)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		dec := frame.NewDecoder(conn, frame.Limits{})
		for {
			var f frame.Frame
			if err := dec.Decode(&f); err != nil {
				return
			}
			receivedFrames <- f.Clone()
			responses := respond(&f)
			switch {
			case f.Command == frame.Connect && responses == nil:
				responses = []frame.Frame{{Command: frame.Connected, Headers: []frame.Header{client.Header("version", "1.2")}}}
				dec.SetVersion(frame.V12)
			case f.Get("receipt") != "":
				responses = append(responses, frame.Frame{Command: frame.Receipt, Headers: []frame.Header{client.Header("receipt-id", f.Get("receipt"))}})
			}
			for _, response := range responses {
				if _, err := conn.Write(frame.Append(nil, frame.V12, &response)); err != nil {
					return
				}
			}
		}
	}()
	t.Cleanup(func() { _ = l.Close(); <-done })
	return "tcp://" + l.Addr().String(), receivedFrames
}

// buildReplyFrames returns a MESSAGE addressed to the reply-to destination of request.
func buildReplyFrames(request *frame.Frame, body string, headers ...frame.Header) []frame.Frame {
	return []frame.Frame{{Command: frame.Message, Body: []byte(body), Headers: append([]frame.Header{
		client.Header("destination", request.Get("reply-to")), client.Header("message-id", "1"), client.Header("subscription", "1"),
	}, headers...)}}
}
