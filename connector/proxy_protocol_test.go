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
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// startProxy starts a TCP proxy that sends proxyHeader to targetAddr at the start of each connection. It returns the
// proxy's address.
func startProxy(t *testing.T, proxyHeader, targetAddr string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", targetAddr)
			if err != nil {
				t.Error(err)
				return
			}
			for _, direction := range [][2]net.Conn{{client, server}, {server, client}} {
				wg.Go(func() {
					if direction[1] == server {
						// The error is ignored, because a broken connection also ends the io.Copy calls that follow.
						_, _ = io.WriteString(server, proxyHeader)
					}
					_, _ = io.Copy(direction[1], direction[0]) // This returns when either side closes.
					_, _ = client.Close(), server.Close()
				})
			}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	return l.Addr().String()
}

// TestClientsBehindProxies checks that every listener takes the client's address from a PROXY protocol header of
// version 1 or 2.
func TestClientsBehindProxies(t *testing.T) {
	t.Parallel()
	trustedNetworks := []string{"127.0.0.0/8"}
	srv, issuer, _ := startTLSNode(t, func(c *connector.Config) {
		l := &c.Listeners
		l.Admin.Address = "127.0.0.1:0"
		l.WS = connector.WSListener{Address: "127.0.0.1:0", Paths: []string{"/stomp"}}
		l.TCP.ProxyProtocol, l.TLS.ProxyProtocol, l.WS.ProxyProtocol, l.WSS.ProxyProtocol, l.Admin.ProxyProtocol = trustedNetworks, trustedNetworks, trustedNetworks, trustedNetworks, trustedNetworks
	})
	const (
		proxyHeaderV1 = "PROXY TCP4 203.0.113.7 192.0.2.1 4711 61613\r\n"
		proxyHeaderV2 = "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c\xcb\x00\x71\x07\xc0\x00\x02\x01\x12\x67\xf0\xad"
	)
	transport := &http.Transport{TLSClientConfig: issuer.ClientConfig(), DisableKeepAlives: true}
	httpClient := &http.Client{Transport: transport}
	for listenerName, dial := range map[string]func(address string) (*stompclient.Conn, error){
		"tcp": stompclient.Dial,
		"tls": func(address string) (*stompclient.Conn, error) {
			nc, err := tls.Dial("tcp", address, issuer.ClientConfig())
			if err != nil {
				return nil, err
			}
			return stompclient.NewConn(nc), nil
		},
		"ws": func(address string) (*stompclient.Conn, error) {
			return stompclient.DialWebSocket("ws://" + address + "/stomp")
		},
		"wss": func(address string) (*stompclient.Conn, error) {
			return stompclient.DialWebSocketWithClient(httpClient, "wss://"+address+"/stomp", nil)
		},
	} {
		for version, header := range map[string]string{"1": proxyHeaderV1, "2": proxyHeaderV2} {
			conn, err := dial(startProxy(t, header, srv.ListenerAddr(listenerName)))
			if err != nil {
				t.Fatalf("%s, version %s: %v", listenerName, version, err)
			}
			c := rig.NewClient(t, conn)
			c.Login("login", listenerName+version)
			c.Subscribe("1", "/topic/"+listenerName+version)
			c.Publish("/topic/"+listenerName+version, strings.Repeat("x", 100_000))
			c.ExpectMessage(strings.Repeat("x", 100_000))
		}
	}
	connections := srv.Connections()
	for _, c := range connections {
		if c.Remote != "203.0.113.7:4711" {
			t.Errorf("%s: got the address %s", c.Login, c.Remote)
		}
	}
	if log := srv.Log.String(); len(connections) != 8 || strings.Count(log, `"remote":"203.0.113.7:4711"`) < 8 {
		t.Errorf("got %d connections, and the log\n%s", len(connections), log)
	}

	// Requests that reach the admin listener through a proxy count as requests from another machine. They can read the
	// health probes but need authentication for the admin API.
	for path, want := range map[string]int{"/readyz": http.StatusOK, "/api/v1/connections": http.StatusUnauthorized} {
		resp, err := httpClient.Get("http://" + startProxy(t, proxyHeaderV1, srv.ListenerAddr("admin")) + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: got %s, want %d", path, resp.Status, want)
		}
	}
	if resp, err := httpClient.Get("http://" + srv.ListenerAddr("admin") + "/readyz"); err == nil {
		_ = resp.Body.Close()
		t.Errorf("without a header: got %s", resp.Status)
	}
}

// TestProxyHeaderCannotClaimLocalAccess checks that a connection with a PROXY header is never a local caller of the
// admin listener, even if the header names a loopback address or no address.
func TestProxyHeaderCannotClaimLocalAccess(t *testing.T) {
	t.Parallel()
	srv := rig.Start(t, func(c *connector.Config) {
		c.Listeners.Admin = connector.AdminListener{Address: "127.0.0.1:0", ProxyProtocol: []string{"127.0.0.0/8"}}
	})
	for _, header := range []string{"PROXY TCP4 127.0.0.1 127.0.0.1 4711 8161\r\n", "PROXY UNKNOWN\r\n"} {
		got := rig.HTTPGet(t, "http://"+startProxy(t, header, srv.ListenerAddr("admin"))+"/api/v1/connections")
		if !strings.Contains(got, "requires an admin token") {
			t.Errorf("%q: got %s", header, got)
		}
	}
}
