package connector_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// startTLSNode starts a node with tls and wss listeners. Their certificate comes from a new issuer that no other test
// uses.
func startTLSNode(t *testing.T, configure func(*connector.Config)) (srv *node, issuer *rig.Issuer, listenerConfig connector.TLSListener) {
	t.Helper()
	issuer = rig.NewIssuer()
	listenerConfig.CertFile, listenerConfig.KeyFile = issuer.ServerCertFiles(t)
	srv = startNode(t, func(c *connector.Config) {
		c.Listeners.TLS = connector.TLSListener{Address: "127.0.0.1:0", CertFile: listenerConfig.CertFile, KeyFile: listenerConfig.KeyFile}
		c.Listeners.WSS = connector.WSSListener{
			Address: "127.0.0.1:0", CertFile: listenerConfig.CertFile, KeyFile: listenerConfig.KeyFile,
		}
		c.Listeners.WS.Origins = []string{"https://app.example"}
		if configure != nil {
			configure(c)
		}
	})
	return srv, issuer, listenerConfig
}

// dialTLS connects a client to the tls listener and logs in.
func (srv *node) dialTLS(tlsConfig *tls.Config) *client {
	srv.t.Helper()
	c := srv.Dial(rig.DialOptions{Listener: "tls", TLS: tlsConfig})
	c.Login()
	return &client{c, srv.t}
}

// checkDelivery checks that a large message that one client sends to a topic reaches the other client.
func checkDelivery(t *testing.T, sender, receiver *client, topic string) {
	t.Helper()
	receiver.Subscribe(topic, topic)
	body := strings.Repeat("x", 100_000)
	sender.Publish(topic, body)
	receiver.ExpectMessage(body)
}

func TestTLSListener(t *testing.T) {
	t.Parallel()
	srv, issuer, files := startTLSNode(t, nil)
	tlsConfig := issuer.ClientConfig()
	firstClient := srv.dialTLS(tlsConfig)
	tcpClient := srv.dial()
	checkDelivery(t, firstClient, tcpClient, "/topic/a")
	oldTLSVersionConfig := tlsConfig.Clone()
	oldTLSVersionConfig.MinVersion, oldTLSVersionConfig.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	if nc, err := tls.Dial("tcp", srv.ListenerAddr("tls"), oldTLSVersionConfig); err == nil {
		_ = nc.Close()
		t.Error("TLS 1.1 is accepted")
	}
	issuer = rig.NewIssuer()
	cert, key := rig.EncodeKeyPair(issuer.Sign(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now().Add(time.Hour)))
	rig.ReplaceFile(t, files.CertFile, cert)
	rig.ReplaceFile(t, files.KeyFile, key)
	tlsConfig = issuer.ClientConfig()
	if err := srv.Reload(); err != nil {
		t.Fatal(err)
	}
	secondClient := srv.dialTLS(tlsConfig) // This client trusts only the new certificate.
	checkDelivery(t, firstClient, secondClient, "/topic/b")
	checkDelivery(t, secondClient, firstClient, "/topic/c")
	rig.ReplaceFile(t, files.KeyFile, "x")
	if err := srv.Reload(); err == nil {
		t.Error("a broken key: got no error")
	}
	thirdClient := srv.dialTLS(tlsConfig)
	checkDelivery(t, thirdClient, firstClient, "/topic/d")
	if got := srv.Connections(); len(got) != 4 {
		t.Errorf("got %d connections", len(got))
	}
	srv.stopAndExpectClose(firstClient, secondClient, thirdClient, tcpClient)
}

// TestPlaintextOnTLSPort checks that a plaintext STOMP or HTTP request to a TLS port receives a plaintext error.
func TestPlaintextOnTLSPort(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, _, _ := startTLSNode(t, nil)
		nc, err := testnet.Dial(srv.ListenerAddr("tls"))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		c := stompclient.NewConn(nc)
		if f, err := c.Connect("1.2"); err == nil || f.Command != "ERROR" || !strings.Contains(f.Get("message"), "this port requires TLS") {
			t.Errorf("got %s, %v", f, err)
		}
		resp, err := http.Get("http://" + srv.ListenerAddr("wss") + "/stomp")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusBadRequest || !strings.Contains(string(text), "this port requires TLS") {
			t.Errorf("got %s %q", resp.Status, text)
		}
		poll.True(t, "log", func() bool { return strings.Count(srv.Log.String(), "the client connected without TLS") == 2 })
	})
}

// TestFailedHandshakeLogIsRateLimited checks that the log limiter also applies to failed TLS handshakes.
func TestFailedHandshakeLogIsRateLimited(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, _, _ := startTLSNode(t, nil)
		const attemptCount, maxLogRecords = 100, 30
		for range attemptCount {
			nc, err := testnet.Dial(srv.ListenerAddr("tls"))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(nc, "hello there"); err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, nc) // This returns when the handshake has failed.
			_ = nc.Close()
		}
		srv.Stop() // Stopping the server makes it log how many records the rate limiter suppressed.
		log := srv.Log.String()
		if n := strings.Count(log, "the client connected without TLS"); n != maxLogRecords {
			t.Errorf("got %d lines about %d failed handshakes of one address, want %d", n, attemptCount, maxLogRecords)
		}
		if !strings.Contains(log, fmt.Sprintf(`"repeated":%d`, attemptCount-maxLogRecords)) {
			t.Errorf("the log has no summary of the other %d handshakes", attemptCount-maxLogRecords)
		}
	})
}

// TestWSSListener checks the origin check and the subprotocol of the wss listener, using the headers that a browser
// sends.
func TestWSSListener(t *testing.T) {
	t.Parallel()
	srv, issuer, _ := startTLSNode(t, nil)
	tlsConfig := issuer.ClientConfig()
	transport := &http.Transport{TLSClientConfig: tlsConfig}
	defer transport.CloseIdleConnections()
	dial := func(origin string) (*websocket.Conn, error) {
		header := http.Header{"Origin": {origin}, "User-Agent": {"Mozilla/5.0"}, "Cache-Control": {"no-cache"}, "Accept-Encoding": {"gzip, deflate, br"}}
		ws, _, err := websocket.Dial(t.Context(), "wss://"+srv.ListenerAddr("wss")+"/stomp", &websocket.DialOptions{
			HTTPClient: &http.Client{Transport: transport}, HTTPHeader: header, Subprotocols: []string{"v12.stomp", "v11.stomp"},
			CompressionMode: websocket.CompressionContextTakeover,
		})
		return ws, err
	}
	for _, origin := range []string{"https://evil.example", "http://app.example", "https://app.example.evil.example", "null"} {
		if ws, err := dial(origin); err == nil {
			_ = ws.CloseNow()
			t.Errorf("the origin %s was accepted", origin)
		}
	}
	ws, err := dial("https://app.example")
	if err != nil {
		t.Fatal(err)
	}
	defer ws.CloseNow()
	if got := ws.Subprotocol(); got != "v12.stomp" {
		t.Errorf("got the subprotocol %q", got)
	}
	if err := ws.Write(t.Context(), websocket.MessageText, []byte("CONNECT\naccept-version:1.2\n\n\x00")); err != nil {
		t.Fatal(err)
	}
	if _, text, err := ws.Read(t.Context()); err != nil || !strings.HasPrefix(string(text), "CONNECTED\nversion:1.2\n") {
		t.Errorf("got %q, %v", text, err)
	}
	countByTransport := map[string]int{}
	for _, c := range srv.Connections() {
		countByTransport[c.Transport]++
	}
	if countByTransport["wss"] != 1 {
		t.Errorf("got the transports %v", countByTransport)
	}
}

// TestListenerStartFailure checks that Start fails if a listener cannot start, unless listeners are optional.
func TestListenerStartFailure(t *testing.T) {
	t.Parallel()
	cert, key := rig.Authority().ServerCertFiles(t)
	occupiedListener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer occupiedListener.Close()
	for name, change := range map[string]func(l *connector.Listeners){
		"tls, port taken": func(l *connector.Listeners) {
			l.TLS = connector.TLSListener{Address: occupiedListener.Addr().String(), CertFile: cert, KeyFile: key}
		},
		"tls, no certificate": func(l *connector.Listeners) {
			l.TLS = connector.TLSListener{Address: "127.0.0.1:0", CertFile: "missing", KeyFile: key}
		},
		"tls, invalid client CA": func(l *connector.Listeners) {
			l.TLS = connector.TLSListener{Address: "127.0.0.1:0", CertFile: cert, KeyFile: key, ClientCAFile: key}
			l.TCP.Address, l.Admin.Address = "off", "127.0.0.1:0"
		},
		"wss, invalid key": func(l *connector.Listeners) {
			l.WSS = connector.WSSListener{Address: "127.0.0.1:0", CertFile: cert, KeyFile: cert}
		},
	} {
		for _, optional := range []bool{false, true} {
			var log rig.Log
			cfg := rig.Config(natstest.StoreDir(t))
			cfg.Logger = log.Logger()
			cfg.Listeners.Optional = optional
			change(&cfg.Listeners)
			s, err := connector.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			err = s.Start(t.Context())
			if (err == nil) != optional || err != nil && !strings.Contains(err.Error(), "listeners."+name[:3]) {
				t.Errorf("%s, optional %t: got %v", name, optional, err)
			}
			if err != nil {
				continue
			}
			if got := s.Status(); len(got.Listeners) != 1 || len(got.FailedListeners) != 1 ||
				!strings.Contains(got.FailedListeners[name[:3]], "listeners."+name[:3]) || got.NotReadyReason != "" {
				t.Errorf("%s: got the status %+v", name, got)
			}
			if !strings.Contains(log.String(), "failed to start optional listener") {
				t.Errorf("%s: got the log %s", name, &log)
			}
			rig.Shutdown(t, s)
		}
	}
}

// TestClientCertificateIsRequired checks that a listener with a client CA accepts only clients that present a
// certificate.
func TestClientCertificateIsRequired(t *testing.T) {
	t.Parallel()
	clientCA := rig.Authority()
	srv, issuer, _ := startTLSNode(t, func(c *connector.Config) {
		c.Listeners.TLS.ClientCAFile = rig.WriteFile(t, "authority.pem", string(clientCA.PEM()))
		c.Listeners.TCP.Address, c.Listeners.WSS.Address = "off", "off"
	})
	tlsConfig := issuer.ClientConfig()
	nc, err := tls.Dial("tcp", srv.ListenerAddr("tls"), tlsConfig)
	if err == nil {
		_, err = stompclient.NewConn(nc).Connect("1.2") // With TLS 1.3, the client sees the rejection at its first read.
		_ = nc.Close()
	}
	if err == nil {
		t.Error("a client without a certificate was accepted")
	}
	tlsConfig.Certificates = []tls.Certificate{clientCA.ClientCert(t, "urn:a", time.Now().Add(time.Hour))}
	checkDelivery(t, srv.dialTLS(tlsConfig), srv.dialTLS(tlsConfig), "/topic/a")
}
