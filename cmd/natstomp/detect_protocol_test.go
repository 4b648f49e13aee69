package main

import (
	"bufio"
	"net/url"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/tier"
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
	// The commands give up detecting the protocol after a real timeout, which a slow machine could exceed. The test is
	// therefore skipped with -short.
	tier.Full(t)
	t.Parallel()
	c := connector.DefaultConfig()
	c.Listeners.TCP.Address, c.Listeners.WS.Address, c.Listeners.Admin.Address = "127.0.0.1:0", "127.0.0.1:0", "off"
	c.NATS.Embedded.StoreDir, c.NATS.Embedded.Listen, c.NATS.Embedded.Durability = natstest.StoreDir(t), "127.0.0.1:0", "memory"
	s, err := connector.New(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	_, urls := startTestServer(t)
	tlsURL, err := url.Parse(urls.tls)
	if err != nil {
		t.Fatal(err)
	}
	addresses := map[string]string{"NATS": s.Status().NATS.ClientAddress, "TLS": tlsURL.Host}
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
