package main

import (
	"bufio"
	"net/url"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/natstest"
)

// startFakeService serves what another protocol's server says first, or answers to a line that it does not understand.
func startFakeService(t *testing.T, first, answer string) string {
	t.Helper()
	l := listenLoopback(t)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = nc.Write([]byte(first)) // Who does not read it has gone.
			if _, err := bufio.NewReader(nc).ReadString('\n'); err == nil {
				_, _ = nc.Write([]byte(answer))
			}
			_ = nc.Close()
		}
	}()
	return l.Addr().String()
}

// TestForeignPorts: a port that speaks something else is named as what it is.
func TestForeignPorts(t *testing.T) {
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
	_, others := startTestServer(t)
	secure, err := url.Parse(others.tls)
	if err != nil {
		t.Fatal(err)
	}
	at := map[string]string{"NATS": s.Status().NATS.ClientAddress, "TLS": secure.Host}
	for _, l := range s.Status().Listeners {
		at[l.Name] = l.Address
	}
	at["SSH"] = startFakeService(t, "SSH-2.0-OpenSSH_9.2p1 Debian-2+deb12u7\r\n", "Invalid SSH identification string.\r\n")
	at["nothing"] = startFakeService(t, "", "")
	const here = ", not STOMP; natstomp listens on 61613 by default"
	for _, test := range []struct{ url, want string }{
		{"tcp://" + at["NATS"], at["NATS"] + " speaks NATS" + here + "\n"},
		{"ws://" + at["NATS"], at["NATS"] + " speaks NATS" + here + "\n"},
		{"tls://" + at["NATS"], at["NATS"] + " speaks NATS" + here + "\n"},
		{"tcp://" + at["ws"], at["ws"] + " speaks HTTP" + here + "; STOMP over WebSocket has a URL such as ws://" + at["ws"] + "/stomp\n"},
		{"tcp://" + at["TLS"], at["TLS"] + " speaks TLS" + here + "; STOMP over TLS has a URL such as tls://" + at["TLS"] + "\n"},
		{"tls://" + at["tcp"], at["tcp"] + " speaks STOMP without TLS and WebSocket: write tcp://" + at["tcp"] + "\n"},
		{"ws://" + at["SSH"], "failed to WebSocket dial"}, // An unknown protocol gets no hint.
		{"tcp://" + at["nothing"], "the server closed the connection\n"},
		{"tls://" + at["TLS"], "certificate"}, // It is TLS that is wanted: the fault is another one.
	} {
		for _, command := range []string{"pub", "sub", "request"} {
			var out, log strings.Builder
			code := run([]string{command, "--url", test.url, "/queue/a"}, cli.Process{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &log})
			if code != exitFailed || !strings.Contains(log.String(), test.want) || out.Len() > 0 {
				t.Errorf("%s --url %s: got %d and %q, want %q", command, test.url, code, log.String(), test.want)
			}
		}
	}
}
