package listen_test

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestPlaintextClientGetsError checks that a client that sends plaintext to a TLS port gets an explanation and is
// disconnected.
func TestPlaintextClientGetsError(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		_, f := validCertFiles(t)
		s := serveTLS(t, f.TLSFiles)
		for _, tt := range []struct{ name, plaintext, want string }{
			{"CONNECT", "CONNECT\naccept-version:1.2\n\n\x00", "ERROR\nmessage:this port requires TLS"},
			{"STOMP", "STOMP\naccept-version:1.2\n\n\x00", "ERROR\nmessage:this port requires TLS"},
			{"leading newlines", "\r\n\n\nCONNECT\n\n\x00", "ERROR\nmessage:this port requires TLS"},
			{"HTTP", "GET /stomp HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.0 400 Bad Request\r\n"},
			{"unknown protocol", "\x00\x01\x02\x03\x04\x05\x06\x07", ""},
			{"large frame", "CONNECT\n" + strings.Repeat("a:b\n", 10_000), "ERROR\nmessage:this port requires TLS"},
		} {
			nc, err := testnet.Dial(s.address)
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			if _, err := io.WriteString(nc, tt.plaintext); err != nil {
				t.Fatal(err)
			}
			_ = nc.SetReadDeadline(time.Now().Add(20 * time.Second))
			got, err := io.ReadAll(nc)
			if !strings.HasPrefix(string(got), tt.want) || (tt.want == "") != (len(got) == 0) || err != nil && tt.want != "" {
				t.Errorf("%s: got %q, %v, want %q", tt.name, got, err, tt.want)
			}
			// The frame is a constant, so check its content-length. Like every ERROR text, this one has no colon.
			const text = "this port requires TLS; connect with TLS or use another port"
			wantSuffix := "content-length:" + strconv.Itoa(len(text)) + "\n\n" + text + "\x00\n"
			if strings.HasPrefix(tt.want, "ERROR") && !strings.HasSuffix(string(got), wantSuffix) {
				t.Errorf("%s: got %q, want the suffix %q", tt.name, got, wantSuffix)
			}
			// Over TCP, a close with unread input would reset the connection and could discard the response.
			synctest.Wait()
			if _, err := io.WriteString(nc, "\n"); err != nil {
				t.Errorf("%s: the server closed the socket with unread input: %v", tt.name, err)
			}
			_ = nc.Close()
			// The server must disconnect the client without waiting for the handshake timeout of 5 s.
			if took := time.Since(start); took > 0 {
				t.Errorf("%s: closed after %v", tt.name, took)
			}
		}
		if !strings.Contains(s.log.String(), "the client connected without TLS") {
			t.Errorf("got the log %s", s.log)
		}
	})
}

// TestHandshakeFlood checks that thousands of unfinished handshakes neither lock out other clients nor pile up
// goroutines.
func TestHandshakeFlood(t *testing.T) {
	ca, f := validCertFiles(t)
	s := serveTLS(t, f.TLSFiles)
	var openConns []net.Conn
	defer func() {
		for _, nc := range openConns {
			_ = nc.Close()
		}
	}()
	for n := range 2_000 {
		nc, err := testnet.Dial(s.address)
		if err != nil {
			t.Fatal(err)
		}
		openConns = append(openConns, nc)
		if n%2 == 0 {
			// Send only the start of a TLS ClientHello. The error is ignored, because the server may have closed nc
			// already.
			_, _ = nc.Write([]byte("\x16\x03\x01\x02\x00\x01"))
		}
		if n%100 == 99 {
			if err := checkEcho(dialTLS(t, s.address, ca.ClientConfig())); err != nil {
				t.Fatalf("behind %d half-open handshakes: %v", n+1, err)
			}
		}
	}
	if n := runtime.NumGoroutine(); n > 1_500 {
		t.Errorf("got %d goroutines for 2,000 half-open handshakes", n)
	}
	log := s.log.String() // On a slow machine, some handshakes have timed out by now.
	if failureLogCount := strings.Count(log, "handshake failed") - strings.Count(log, "deadline exceeded"); failureLogCount > 100 {
		t.Errorf("got %d lines in the log", failureLogCount)
	}
}

// TestHandshakeTimeout checks that the server closes a connection whose handshake does not finish.
func TestHandshakeTimeout(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		ca, f := validCertFiles(t)
		s := serveTLS(t, f.TLSFiles)
		nc, err := testnet.Dial(s.address)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		start := time.Now()
		if err := checkEcho(dialTLS(t, s.address, ca.ClientConfig())); err != nil || time.Since(start) > 0 {
			t.Errorf("another client: got %v after %v", err, time.Since(start))
		}
		_ = nc.SetReadDeadline(start.Add(20 * time.Second))
		if _, err := nc.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("got %v", err)
		}
		if took := time.Since(start); took != 5*time.Second {
			t.Errorf("ended after %v, want 5 s", took)
		}
	})
}

// TestCloseAbortsHandshakes checks that handshakes in progress do not delay closing the listener.
func TestCloseAbortsHandshakes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		_, f := validCertFiles(t)
		serverTLS, err := newTLS(f.TLSFiles, slog.DiscardHandler)
		if err != nil {
			t.Fatal(err)
		}
		inner, err := testnet.Listen()
		if err != nil {
			t.Fatal(err)
		}
		l := serverTLS.Listen(inner)
		for range 10 {
			nc, err := testnet.Dial(inner.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
		}
		start := time.Now()
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("got %v", err)
		}
		// Close must return without waiting for the handshake timeout of 5 s.
		if took := time.Since(start); took > 0 {
			t.Errorf("took %v", took)
		}
	})
}
