package main

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// serverURLs holds the URL of each transport of a test server, and the CA certificate file for tls and wss.
type serverURLs struct {
	tcp, tls, ws, wss, caFile string
}

// startTestServer starts a server with TCP, TLS, WebSocket and secure WebSocket listeners. It stops when the test ends.
func startTestServer(t *testing.T) (*connector.Server, serverURLs) {
	t.Helper()
	c := connector.DefaultConfig()
	c.Listeners.TCP.Address, c.Listeners.WS.Address, c.Listeners.Admin.Address = "off", "off", "off"
	c.NATS.Embedded.StoreDir, c.NATS.Embedded.Listen, c.NATS.Embedded.Durability = natstest.StoreDir(t), "off", "memory"
	c.RPC.StompResponders = true
	s, err := connector.New(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	ws, wss := httptest.NewServer(s.WebSocket()), httptest.NewUnstartedServer(s.WebSocket())
	wss.Config.ErrorLog = log.New(io.Discard, "", 0) // Some tests expect the TLS handshake to fail.
	wss.StartTLS()
	tcpListener, tlsListener := listenLoopback(t), listenLoopback(t)
	go func() { _ = s.Serve(tcpListener) }() // Serve returns on Shutdown.
	go func() { _ = s.Serve(tls.NewListener(tlsListener, wss.TLS.Clone())) }()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	caPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: wss.Certificate().Raw})
	if err := os.WriteFile(ca, caPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ws.Close()
		wss.Close()
		ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
	return s, serverURLs{
		tcp: "tcp://" + tcpListener.Addr().String(), tls: "tls://" + tlsListener.Addr().String(),
		ws: "ws" + strings.TrimPrefix(ws.URL, "http") + "/stomp", wss: "wss" + strings.TrimPrefix(wss.URL, "https"), caFile: ca,
	}
}

func listenLoopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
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
