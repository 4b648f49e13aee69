package listen_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// listenProxied returns a listener that trusts proxies in the given network. It also returns the log that the listener
// writes to.
func listenProxied(t *testing.T, network string) (l net.Listener, log *rig.Log) {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	log = &rig.Log{}
	logger := slog.New(slog.NewTextHandler(log, nil))
	l = listen.WithProxyProtocol(inner, []netip.Prefix{netip.MustParsePrefix(network)}, func(net.Conn) *slog.Logger { return logger })
	t.Cleanup(func() { _ = l.Close() })
	return l, log
}

// dialAndSend opens a connection to l and writes data to it.
func dialAndSend(t *testing.T, l net.Listener, data string) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	if _, err := io.WriteString(nc, data); err != nil {
		t.Fatal(err)
	}
	return nc
}

// v2Signature is the start of a PROXY protocol version 2 header.
const v2Signature = "\r\n\r\n\x00\r\nQUIT\n"

func TestProxied(t *testing.T) {
	t.Parallel()
	l, _ := listenProxied(t, "127.0.0.0/8")
	for _, tt := range []struct{ name, header, want string }{
		{"version 1, IPv4", "PROXY TCP4 203.0.113.7 192.0.2.1 4711 61613\r\n", "203.0.113.7:4711"},
		{"version 1, IPv6", "PROXY TCP6 2001:db8::7 2001:db8::1 4711 61613\r\n", "[2001:db8::7]:4711"},
		{"version 1, the proxy itself", "PROXY UNKNOWN\r\n", ""},
		{"version 2, IPv4", v2Signature + "\x21\x11\x00\x0c\xcb\x00\x71\x07\xc0\x00\x02\x01\x12\x67\xf0\xad", "203.0.113.7:4711"},
		{"version 2, with a TLV", v2Signature + "\x21\x11\x00\x10\xcb\x00\x71\x07\xc0\x00\x02\x01\x12\x67\xf0\xad\x04\x00\x01\x00", "203.0.113.7:4711"},
		{"version 2, the proxy itself", v2Signature + "\x20\x00\x00\x00", ""},
	} {
		// Send the PROXY header both on its own and with client data in the same write.
		for _, payload := range []string{"", "hello"} {
			client := dialAndSend(t, l, tt.header+payload)
			nc, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if tt.want == "" {
				tt.want = client.LocalAddr().String()
			}
			if got := nc.RemoteAddr().String(); got != tt.want {
				t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
			}
			if tt.want == client.LocalAddr().String() {
				tt.want = ""
			}
			if _, err := io.WriteString(client, " there"); err != nil {
				t.Fatal(err)
			}
			if err := client.(*net.TCPConn).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			firstBytes := make([]byte, 2)
			if _, err := io.ReadFull(nc, firstBytes); err != nil {
				t.Fatal(err)
			}
			var remainingBytes strings.Builder
			if _, err := io.Copy(&remainingBytes, nc); err != nil || string(firstBytes)+remainingBytes.String() != payload+" there" {
				t.Errorf("%s: got %q and %q, %v", tt.name, firstBytes, &remainingBytes, err)
			}
			_ = nc.Close()
		}
	}
}

// TestProxiedRefusesInvalidHeader checks that a connection from a trusted proxy is closed if its header is missing or
// invalid.
func TestProxiedRefusesInvalidHeader(t *testing.T) {
	t.Parallel()
	l, log := listenProxied(t, "127.0.0.1/32")
	for _, data := range []string{
		"CONNECT\naccept-version:1.2\n\n\x00", "PROXY\r\n", "PROXY TCP4 x y 1 2\r\n", "PROXY TCP4 " + strings.Repeat("1", 200), v2Signature + "\x31\x11\x00\x00",
		// This header names a client on a Unix socket, which is not supported.
		v2Signature + "\x21\x31\x00\xd8/tmp/a" + strings.Repeat("\x00", 210),
	} {
		nc := dialAndSend(t, l, data)
		_ = nc.SetReadDeadline(time.Now().Add(poll.Timeout))
		if got, err := io.ReadAll(nc); len(got) > 0 || err != nil && !strings.Contains(err.Error(), "reset") {
			t.Errorf("%q: got %q, %v", data, got, err)
		}
	}
	poll.True(t, "log", func() bool {
		return strings.Count(log.String(), "rejected proxy connection without a valid PROXY header") == 6
	})
}

// TestProxiedIgnoresUntrustedHeader checks that a PROXY header from an untrusted address is passed through as ordinary
// data.
func TestProxiedIgnoresUntrustedHeader(t *testing.T) {
	t.Parallel()
	l, _ := listenProxied(t, "10.0.0.0/8")
	const proxyHeader = "PROXY TCP4 203.0.113.7 192.0.2.1 4711 61613\r\n"
	client := dialAndSend(t, l, proxyHeader)
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if got, want := nc.RemoteAddr().String(), client.LocalAddr().String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	got := make([]byte, len(proxyHeader))
	if _, err := io.ReadFull(nc, got); err != nil || string(got) != proxyHeader {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestSlowProxies checks that the wait for an incomplete header ends at the deadline of the handshake. The PROXY
// protocol needs real sockets, so TestHandshakeTimeout checks the deadline itself, and that other clients do not wait.
func TestSlowProxies(t *testing.T) {
	t.Parallel()
	l, _ := listenProxied(t, "127.0.0.0/8")
	plainListener, _ := listenProxied(t, "10.0.0.0/8")
	for _, partialHeader := range []string{"", v2Signature, v2Signature[:5]} {
		client := dialAndSend(t, plainListener, partialHeader)
		nc, err := plainListener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		watchdog := time.AfterFunc(poll.Timeout, func() { _ = client.Close() })
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		if _, err := listen.Handshake(ctx, l, nc); !watchdog.Stop() || err == nil {
			t.Errorf("%q: got %v, want a failure at the deadline", partialHeader, err)
		}
		cancel()
		_ = nc.Close()
	}
}
