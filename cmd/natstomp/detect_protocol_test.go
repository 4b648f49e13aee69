package main

import (
	"bufio"
	"io"
	"log"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// startFakeService starts a TCP server that sends greeting, reads one line, sends response and closes the connection.
// It returns the server's address.
func startFakeService(t *testing.T, greeting, response string) string {
	t.Helper()
	l := listenLoopback(t)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = nc.Write([]byte(greeting)) // The client may have disconnected already.
			if _, err := bufio.NewReader(nc).ReadString('\n'); err == nil {
				_, _ = nc.Write([]byte(response))
			}
			_ = nc.Close()
		}
	}()
	return l.Addr().String()
}

// TestWrongProtocolHints connects the client commands to ports that speak a different protocol than the URL says. It
// checks that the error message names the protocol that the port really speaks.
func TestWrongProtocolHints(t *testing.T) {
	t.Parallel()
	s, _ := startTestServer(t)
	// Unlike natstomp's own TLS port, this one does not explain itself to a plaintext client.
	tlsServer := httptest.NewUnstartedServer(nil)
	tlsServer.Config.ErrorLog = log.New(io.Discard, "", 0)
	tlsServer.StartTLS()
	defer tlsServer.Close()
	addresses := map[string]string{"NATS": s.Status().NATS.ClientAddress, "TLS": tlsServer.Listener.Addr().String()}
	for _, l := range s.Status().Listeners {
		addresses[l.Name] = l.Address
	}
	addresses["SSH"] = startFakeService(t, "SSH-2.0-OpenSSH_9.2p1 Debian-2+deb12u7\r\n", "Invalid SSH identification string.\r\n")
	addresses["silent"] = startFakeService(t, "", "")
	const defaultPortHint = ", not STOMP (the default STOMP port is 61613)"
	for _, test := range []struct{ url, want string }{
		{"tcp://" + addresses["NATS"], addresses["NATS"] + " speaks NATS" + defaultPortHint + "\n"},
		{"ws://" + addresses["NATS"], addresses["NATS"] + " speaks NATS" + defaultPortHint + "\n"},
		{"tls://" + addresses["NATS"], addresses["NATS"] + " speaks NATS" + defaultPortHint + "\n"},
		{"tcp://" + addresses["ws"], addresses["ws"] + " speaks HTTP" + defaultPortHint + "; for STOMP over WebSocket, use ws://" + addresses["ws"] + "/stomp\n"},
		{"tcp://" + addresses["TLS"], addresses["TLS"] + " speaks TLS" + defaultPortHint + "; for STOMP over TLS, use tls://" + addresses["TLS"] + "\n"},
		{"tls://" + addresses["tcp"], addresses["tcp"] + " serves STOMP over plain TCP; use tcp://" + addresses["tcp"] + "\n"},
		// natstomp does not recognize SSH, so it reports the plain connection error without a hint.
		{"ws://" + addresses["SSH"], "/stomp: malformed HTTP response\n"},
		{"tcp://" + addresses["silent"], "the server closed the connection\n"},
		// The port speaks TLS, as the URL says. The command therefore reports the certificate error and gives no hint
		// about the protocol.
		{"tls://" + addresses["TLS"], "certificate"},
	} {
		for _, command := range []string{"pub", "sub", "request"} {
			var stdout, stderr strings.Builder
			code := run([]string{command, "--url", test.url, "/queue/a"}, cli.Process{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr})
			if code != exitFailed || !strings.Contains(stderr.String(), test.want) || stdout.Len() > 0 {
				t.Errorf("%s --url %s: got %d and %q, want %q", command, test.url, code, stderr.String(), test.want)
			}
		}
	}
}
