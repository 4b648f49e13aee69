package security_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// loginRawTLS opens a STOMP session with a rawTLSClient on the listener "tls" or "wss".
func (srv *server) loginRawTLS(transport string, version uint16) *rawTLSClient {
	srv.t.Helper()
	r := srv.dialRawTLS(transport, version)
	if transport == "wss" {
		r.sendRecord("GET /stomp HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" +
			"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
		if got := r.readUntil("\r\n\r\n"); !strings.HasPrefix(got, "HTTP/1.1 101 ") {
			srv.t.Fatalf("got %s", got)
		}
	}
	r.sendRecord(wrapForTransport(transport, "CONNECT\naccept-version:1.2\nclient-id:flood\n\n\x00"))
	if got := r.readUntil("\x00\n"); !strings.Contains(got, "CONNECTED") {
		srv.t.Fatalf("got %q", got)
	}
	return r
}

// wrapForTransport prepares text for sending on the given transport. For "tls" it returns text unchanged. For "wss" it
// wraps text in a WebSocket text frame. That frame has a one-byte length field, so text must be shorter than 126 bytes.
func wrapForTransport(transport, text string) string {
	if transport != "wss" {
		return text
	}
	return string([]byte{0x81, 0x80 | byte(len(text)), 0, 0, 0, 0}) + text
}

// expectClose discards all input until the server closes the connection.
func (r *rawTLSClient) expectClose() {
	r.t.Helper()
	if err := r.tcpConn.SetReadDeadline(time.Now().Add(poll.Timeout)); err != nil {
		r.t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, r.tcpConn); errors.Is(err, os.ErrDeadlineExceeded) {
		r.t.Error("the server did not close the connection")
	}
}

// TestTLSRecordFloods has a TLS client send records without application data: a flood of key updates, a flood of empty
// records, or a renegotiation request. The server must close the connection and stop counting it toward
// limits.connections.
func TestTLSRecordFloods(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { setSmallLimits(&c.Limits) })
	for _, transport := range []string{"tls", "wss"} {
		t.Run(transport, func(t *testing.T) {
			srv := srv.forSubtest(t)
			for name, flood := range map[string]struct {
				version      uint16
				buildRecords func(r *rawTLSClient) []byte
			}{
				"key updates": {tls.VersionTLS13, func(r *rawTLSClient) (b []byte) {
					for range 1_000 {
						b = r.appendKeyUpdate(b)
					}
					return b
				}},
				"empty records": {tls.VersionTLS13, func(r *rawTLSClient) (b []byte) {
					for range 1_000 {
						b = r.appendRecord(b, recordTypeData, nil)
					}
					return b
				}},
				"empty records of TLS 1.2": {tls.VersionTLS12, func(r *rawTLSClient) (b []byte) {
					for range 1_000 {
						b = r.appendRecord(b, recordTypeData, nil)
					}
					return b
				}},
				"renegotiation": {tls.VersionTLS12, func(r *rawTLSClient) []byte { return r.appendRecord(nil, recordTypeHandshake, clientHello()) }},
				"hello request": {tls.VersionTLS12, func(r *rawTLSClient) []byte { return r.appendRecord(nil, recordTypeHandshake, []byte{0, 0, 0, 0}) }},
			} {
				r := srv.loginRawTLS(transport, flood.version)
				_ = r.writeRaw(flood.buildRecords(r)) // The server may close the connection during the write.
				r.expectClose()
				_ = r.tcpConn.Close()
				srv.waitForFreeConnectionSlots()
				if t.Failed() {
					t.Fatal(name)
				}
			}
		})
	}
}

// clientHello returns a minimal ClientHello message, which starts a renegotiation.
func clientHello() []byte {
	body := append([]byte{3, 3}, make([]byte, 32)...)        // version and random
	body = append(body, 0, 0, 2, 0xc0, 0x2b, 1, 0)           // no session id, one cipher suite, no compression
	return append([]byte{1, 0, 0, byte(len(body))}, body...) // message type and length
}

// TestTLSKeyUpdates checks that a client may update its TLS keys occasionally, even after the server has been idle for
// longer than limits.write_stall. The client may also send each byte in a separate TLS record.
func TestTLSKeyUpdates(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const writeStallTimeout = 200 * time.Millisecond
		srv := startServer(t, func(c *connector.Config) { c.Limits.WriteStall = writeStallTimeout })
		for _, transport := range []string{"tls", "wss"} {
			r := srv.loginRawTLS(transport, tls.VersionTLS13)
			for i := range 5 {
				time.Sleep(writeStallTimeout + writeStallTimeout/4)
				id := string(rune('a' + i))
				data := r.appendKeyUpdate(nil)
				for j, b := range []byte(wrapForTransport(transport, "BEGIN\ntransaction:"+id+"\nreceipt:"+id+"\n\n\x00")) {
					data = r.appendRecord(data, recordTypeData, []byte{b})
					// Insert only a few key updates between the bytes. The server answers each with its own, and the
					// client's crypto/tls fails if it receives more than 16 in a row.
					if j%8 < i/2 {
						data = r.appendKeyUpdate(data)
					}
				}
				if err := r.writeRaw(data); err != nil {
					t.Fatal(err)
				}
				if got := r.readUntil("\x00\n"); !strings.Contains(got, "receipt-id:"+id+"\n") {
					t.Fatalf("%s: got %q", transport, got)
				}
			}
		}
	})
}

// TestTLSUnreadKeyUpdates runs a client that keeps requesting TLS key updates but never reads the responses. The server
// must serve other clients in the meantime. It must also be able to close that client, although the responses block the
// connection's reader.
func TestTLSUnreadKeyUpdates(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		setSmallLimits(&c.Limits)
		c.Limits.WriteStall = time.Second
	})
	for _, transport := range []string{"tls", "wss"} {
		r, healthyClient := srv.loginRawTLS(transport, tls.VersionTLS13), srv.login()
		// The deadline is long, because encrypting the flood of TLS records is slow.
		if err := r.tcpConn.SetDeadline(time.Now().Add(6 * poll.Timeout)); err != nil {
			t.Fatal(err)
		}
		heartbeat := wrapForTransport(transport, "\n")
		var lastWriteAt atomic.Int64
		lastWriteAt.Store(time.Now().UnixNano())
		floodDone := make(chan struct{})
		go func() {
			defer close(floodDone)
			for {
				var b []byte
				for range 50 {
					// Send a heart-beat after every 16 key updates. The server's crypto/tls would close the connection
					// after more than 16 records in a row without application data.
					for range 16 {
						b = r.appendKeyUpdate(b)
					}
					b = r.appendRecord(b, recordTypeData, []byte(heartbeat))
				}
				if r.writeRaw(b) != nil {
					return
				}
				lastWriteAt.Store(time.Now().UnixNano())
			}
		}()
		for time.Since(time.Unix(0, lastWriteAt.Load())) < 2*time.Second { // Until the server has stopped reading.
			healthyClient.ExpectIdle()
		}
		for _, c := range srv.Connections() {
			disconnectAsOperator(t, srv, c.ID)
		}
		poll.True(t, "end of the sessions", func() bool { return len(srv.Connections()) == 0 })
		_ = r.tcpConn.Close()
		<-floodDone
		_ = healthyClient.Close()
		srv.waitForFreeConnectionSlots()
	}
}

// TestSlowReadersOfLargeMessages checks on every transport that a slow but steady reader receives a large message. The
// server must not disconnect the reader, although the transfer takes longer than limits.write_stall.
func TestSlowReadersOfLargeMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const bodySize = 1 << 20 // Reading takes 16 s, and limits.write_stall is 10 s.
		srv := startServer(t, nil)
		for _, transport := range []string{"tcp", "tls", "ws", "wss"} {
			c := srv.dialSlowReader(transport, bodySize/16, time.Second)
			c.Login()
			c.Subscribe("1", "/topic/"+transport)
			start := time.Now()
			srv.login().Publish("/topic/"+transport, strings.Repeat("x", bodySize))
			if got := len(c.ExpectFrame("MESSAGE").Body); got != bodySize {
				t.Errorf("over %s: got %d bytes", transport, got)
			}
			expectElapsed(t, start, 16*time.Second)
			c.ExpectIdle()
		}
	})
}

// dialSlowReader opens a connection whose client pauses each time it has read bytesBetweenPauses bytes.
func (srv *server) dialSlowReader(transport string, bytesBetweenPauses int, pause time.Duration) *rig.Client {
	srv.t.Helper()
	dial := func(context.Context, string, string) (net.Conn, error) {
		nc, err := dialWithSmallWindow(srv.ListenerAddr(transport))
		if err != nil {
			return nil, err
		}
		return &slowReader{Conn: nc, bytesBetweenPauses: bytesBetweenPauses, pause: pause}, nil
	}
	tlsConfig := rig.Authority().ClientConfig()
	tlsConfig.ServerName = "127.0.0.1"
	var conn *stompclient.Conn
	var err error
	switch transport {
	case "tcp", "tls":
		var nc net.Conn
		if nc, err = dial(srv.t.Context(), "", ""); err == nil && transport == "tls" {
			nc = tls.Client(nc, tlsConfig)
		}
		conn = stompclient.NewConn(nc)
	default:
		client := &http.Client{Transport: &http.Transport{DialContext: dial, TLSClientConfig: tlsConfig, DisableKeepAlives: true}}
		conn, err = stompclient.DialWebSocketWithClient(client, transport+"://"+srv.ListenerAddr(transport)+"/stomp", nil)
	}
	if err != nil {
		srv.t.Fatal(err)
	}
	return rig.NewClient(srv.t, conn)
}

// slowReader is a connection that pauses each time bytesBetweenPauses bytes have been read from it.
type slowReader struct {
	net.Conn
	bytesBetweenPauses, bytesSincePause int
	pause                               time.Duration
}

func (s *slowReader) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p[:min(len(p), s.bytesBetweenPauses)])
	if s.bytesSincePause += n; s.bytesSincePause >= s.bytesBetweenPauses {
		s.bytesSincePause -= s.bytesBetweenPauses
		time.Sleep(s.pause)
	}
	return n, err
}
