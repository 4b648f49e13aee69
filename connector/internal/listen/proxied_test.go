package listen_test

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

// proxied is a listener that trusts proxies in a network.
func proxied(t *testing.T, network string) (l net.Listener, log *rig.Log) {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	log = &rig.Log{}
	logger := slog.New(slog.NewTextHandler(log, nil))
	l = listen.Proxied(inner, []netip.Prefix{netip.MustParsePrefix(network)}, func(net.Conn) *slog.Logger { return logger })
	t.Cleanup(func() { _ = l.Close() })
	return l, log
}

// comes sends octets from a new connection.
func comes(t *testing.T, l net.Listener, octets string) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	if _, err := io.WriteString(nc, octets); err != nil {
		t.Fatal(err)
	}
	return nc
}

// signature begins a header of version 2.
const signature = "\r\n\r\n\x00\r\nQUIT\n"

func TestProxied(t *testing.T) {
	l, _ := proxied(t, "127.0.0.0/8")
	for _, tt := range []struct{ name, header, want string }{
		{"version 1, IPv4", "PROXY TCP4 203.0.113.7 192.0.2.1 4711 61613\r\n", "203.0.113.7:4711"},
		{"version 1, IPv6", "PROXY TCP6 2001:db8::7 2001:db8::1 4711 61613\r\n", "[2001:db8::7]:4711"},
		{"version 1, the proxy itself", "PROXY UNKNOWN\r\n", ""},
		{"version 2, IPv4", signature + "\x21\x11\x00\x0c\xcb\x00\x71\x07\xc0\x00\x02\x01\x12\x67\xf0\xad", "203.0.113.7:4711"},
		{"version 2, more behind it", signature + "\x21\x11\x00\x10\xcb\x00\x71\x07\xc0\x00\x02\x01\x12\x67\xf0\xad\x04\x00\x01\x00", "203.0.113.7:4711"},
		{"version 2, the proxy itself", signature + "\x20\x00\x00\x00", ""},
	} {
		for _, behind := range []string{"", "hello"} { // Comes with the header, or later.
			client := comes(t, l, tt.header+behind)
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
			first := make([]byte, 2)
			if _, err := io.ReadFull(nc, first); err != nil {
				t.Fatal(err)
			}
			var rest strings.Builder
			if _, err := io.Copy(&rest, nc); err != nil || string(first)+rest.String() != behind+" there" {
				t.Errorf("%s: got %q and %q, %v", tt.name, first, &rest, err)
			}
			_ = nc.Close()
		}
	}
}

// TestProxiedRefuses a trusted proxy that does not say who its client is, or not as it should.
func TestProxiedRefuses(t *testing.T) {
	l, log := proxied(t, "127.0.0.1/32")
	for _, octets := range []string{
		"CONNECT\naccept-version:1.2\n\n\x00", "PROXY\r\n", "PROXY TCP4 x y 1 2\r\n", "PROXY TCP4 " + strings.Repeat("1", 200), signature + "\x31\x11\x00\x00",
		signature + "\x21\x31\x00\xd8/tmp/a" + strings.Repeat("\x00", 210), // A client on a Unix socket.
	} {
		nc := comes(t, l, octets)
		_ = nc.SetReadDeadline(time.Now().Add(poll.Timeout)) // A read tells.
		if got, err := io.ReadAll(nc); len(got) > 0 || err != nil && !strings.Contains(err.Error(), "reset") {
			t.Errorf("%q: got %q, %v", octets, got, err)
		}
	}
	poll.True(t, "log", func() bool { return strings.Count(log.String(), "connection of a proxy refused") == 6 })
}

// TestProxiedFromElsewhere: who is no proxy is a client, whatever he says.
func TestProxiedFromElsewhere(t *testing.T) {
	l, _ := proxied(t, "10.0.0.0/8")
	const sent = "PROXY TCP4 203.0.113.7 192.0.2.1 4711 61613\r\n"
	client := comes(t, l, sent)
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if got, want := nc.RemoteAddr().String(), client.LocalAddr().String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	got := make([]byte, len(sent))
	if _, err := io.ReadFull(nc, got); err != nil || string(got) != sent {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestSlowProxies hold up nobody, and are closed.
func TestSlowProxies(t *testing.T) {
	l, _ := proxied(t, "127.0.0.0/8")
	var slow []net.Conn
	for _, begun := range []string{"", signature, "", signature[:5]} {
		slow = append(slow, comes(t, l, begun))
	}
	began := time.Now()
	comes(t, l, "PROXY TCP4 203.0.113.7 192.0.2.1 4711 61613\r\n")
	nc, err := l.Accept()
	if err != nil || nc.RemoteAddr().String() != "203.0.113.7:4711" {
		t.Fatalf("got %v, %v", nc, err)
	}
	defer nc.Close()
	if took := time.Since(began); took > 4*time.Second { // A header may take 5 s.
		t.Errorf("it took %v behind slow ones", took)
	}
	for _, nc := range slow {
		_ = nc.SetReadDeadline(time.Now().Add(poll.Timeout)) // A read tells.
		if _, err := nc.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
			t.Errorf("got %v, want its end", err)
		}
	}
}
