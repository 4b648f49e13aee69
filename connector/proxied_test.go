package connector_test

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
)

// proxy passes connections on to an address, each behind a header, and returns its own.
func proxy(t *testing.T, header, to string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	work.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", to)
			if err != nil {
				t.Error(err)
				return
			}
			for _, way := range [][2]net.Conn{{client, server}, {server, client}} {
				work.Go(func() {
					if way[1] == server {
						_, _ = io.WriteString(server, header) // The copy tells.
					}
					_, _ = io.Copy(way[1], way[0]) // Ends with either side.
					_, _ = client.Close(), server.Close()
				})
			}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		work.Wait()
	})
	return l.Addr().String()
}

// TestClientsBehindProxies are known by their own addresses on every listener.
func TestClientsBehindProxies(t *testing.T) {
	t.Parallel()
	trusted := []string{"127.0.0.0/8"}
	g, signer, _ := secureServer(t, func(c *connector.Config) {
		l := &c.Listeners
		l.Admin.Address = "127.0.0.1:0"
		l.WS = connector.WSListener{Address: "127.0.0.1:0", Paths: []string{"/stomp"}}
		l.TCP.ProxyProtocol, l.TLS.ProxyProtocol, l.WS.ProxyProtocol, l.WSS.ProxyProtocol, l.Admin.ProxyProtocol = trusted, trusted, trusted, trusted, trusted
	})
	const (
		first  = "PROXY TCP4 203.0.113.7 192.0.2.1 4711 61613\r\n"
		second = "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c\xcb\x00\x71\x07\xc0\x00\x02\x01\x12\x67\xf0\xad"
	)
	transport := &http.Transport{TLSClientConfig: signer.ClientConfig(), DisableKeepAlives: true}
	web := &http.Client{Transport: transport}
	for over, dial := range map[string]func(address string) (*stompclient.Conn, error){
		"tcp": stompclient.Dial,
		"tls": func(address string) (*stompclient.Conn, error) {
			nc, err := tls.Dial("tcp", address, signer.ClientConfig())
			if err != nil {
				return nil, err
			}
			return stompclient.NewConn(nc), nil
		},
		"ws": func(address string) (*stompclient.Conn, error) {
			return stompclient.DialWebSocket("ws://" + address + "/stomp")
		},
		"wss": func(address string) (*stompclient.Conn, error) {
			return stompclient.DialWebSocketWithClient(web, "wss://"+address+"/stomp", nil)
		},
	} {
		for version, header := range map[string]string{"1": first, "2": second} {
			conn, err := dial(proxy(t, header, g.ListenerAddr(over)))
			if err != nil {
				t.Fatalf("%s, version %s: %v", over, version, err)
			}
			c := rig.NewClient(t, conn)
			c.Login("login", over+version)
			c.Subscribe("1", "/topic/"+over+version)
			c.Publish("/topic/"+over+version, strings.Repeat("x", 100_000))
			c.ExpectMessage(strings.Repeat("x", 100_000))
		}
	}
	clients := g.Connections()
	for _, c := range clients {
		if c.Remote != "203.0.113.7:4711" {
			t.Errorf("%s: got the address %s", c.Login, c.Remote)
		}
	}
	if log := g.Log.String(); len(clients) != 8 || strings.Count(log, `"remote":"203.0.113.7:4711"`) < 8 {
		t.Errorf("got %d connections, and the log\n%s", len(clients), log)
	}

	// The admin listener takes them for what they are: on another machine.
	for path, want := range map[string]int{"/readyz": http.StatusOK, "/api/v1/connections": http.StatusUnauthorized} {
		resp, err := web.Get("http://" + proxy(t, first, g.ListenerAddr("admin")) + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: got %s, want %d", path, resp.Status, want)
		}
	}
	if resp, err := web.Get("http://" + g.ListenerAddr("admin") + "/readyz"); err == nil {
		_ = resp.Body.Close()
		t.Errorf("without a header: got %s", resp.Status)
	}
}
