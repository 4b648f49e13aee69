package listen_test

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestTLSVersionsAndCipherSuites checks that only TLS 1.2 and 1.3 and only the secure cipher suites are accepted.
func TestTLSVersionsAndCipherSuites(t *testing.T) {
	t.Parallel()
	ca, f := validCertFiles(t)
	s := serveTLS(t, f.TLSFiles)
	for _, tt := range []struct {
		name         string
		min, max     uint16
		wantAccepted bool
	}{
		{"1.0", tls.VersionTLS10, tls.VersionTLS10, false},
		{"1.1", tls.VersionTLS10, tls.VersionTLS11, false},
		{"1.2", tls.VersionTLS12, tls.VersionTLS12, true},
		{"1.3", tls.VersionTLS13, tls.VersionTLS13, true},
	} {
		config := ca.ClientConfig()
		config.MinVersion, config.MaxVersion = tt.min, tt.max
		nc, err := tls.Dial("tcp", s.address, config)
		if err == nil {
			err = errors.Join(checkEcho(nc), nc.Close())
		}
		if (err == nil) != tt.wantAccepted {
			t.Errorf("TLS %s: got %v", tt.name, err)
		}
	}
	acceptedSuiteCount := 0
	for _, suite := range append(tls.CipherSuites(), tls.InsecureCipherSuites()...) {
		config := ca.ClientConfig()
		config.MaxVersion, config.CipherSuites = tls.VersionTLS12, []uint16{suite.ID}
		nc, err := tls.Dial("tcp", s.address, config)
		if err != nil {
			continue
		}
		acceptedSuiteCount++
		_ = nc.Close()
		if !strings.HasPrefix(suite.Name, "TLS_ECDHE_") || strings.Contains(suite.Name, "CBC") {
			t.Errorf("%s is accepted", suite.Name)
		}
	}
	// The test certificate has an ECDSA key, and three of the server's cipher suites work with such a key.
	if acceptedSuiteCount != 3 {
		t.Errorf("got %d suites, want 3", acceptedSuiteCount)
	}
	poll.True(t, "log", func() bool { return strings.Contains(s.log.String(), "client offered only unsupported versions") })
}

// TestNoSessionTickets checks that the server sends no session ticket, which can make stomp.py hang.
func TestNoSessionTickets(t *testing.T) {
	t.Parallel()
	ca, f := validCertFiles(t)
	s := serveTLS(t, f.TLSFiles)
	config := ca.ClientConfig()
	config.ServerName, config.ClientSessionCache = "127.0.0.1", tls.NewLRUClientSessionCache(1)
	nc, err := tls.Dial("tcp", s.address, config)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if err := checkEcho(nc); err != nil { // A ticket would arrive before the echo.
		t.Fatal(err)
	}
	if _, ok := config.ClientSessionCache.Get(config.ServerName); ok {
		t.Error("the client received a session ticket")
	}
}

// TestCertificateReload replaces the certificate files of a running listener. New connections must get the new
// certificate, and existing connections must keep working. An invalid replacement must be ignored.
func TestCertificateReload(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		ca, f := validCertFiles(t)
		s := serveTLS(t, f.TLSFiles)
		oldConn := dialTLS(t, s.address, ca.ClientConfig())
		isServingCert := func(name string) func() bool {
			return func() bool {
				nc := dialTLS(t, s.address, ca.ClientConfig())
				defer nc.Close()
				return nc.ConnectionState().PeerCertificates[0].Subject.CommonName == name
			}
		}
		inOneHour := time.Now().Add(time.Hour)
		secondCert, secondKey := issueCert(ca, "second", time.Now().Add(-time.Minute), inOneHour)
		f.write(t, secondCert, secondKey)
		poll.True(t, "second certificate", isServingCert("second"))
		if err := checkEcho(oldConn); err != nil {
			t.Errorf("existing connection: %v", err)
		}
		expiredCert, expiredKey := issueCert(ca, "expired", time.Now().Add(-time.Hour), time.Now().Add(-time.Minute))
		futureCert, futureKey := issueCert(ca, "early", inOneHour, inOneHour.Add(time.Hour))
		for _, tt := range []struct {
			name      string
			cert, key string
			want      string
		}{
			{"mismatched key", secondCert, expiredKey, "private key does not match"},
			{"expired", expiredCert, expiredKey, "the certificate expired at"},
			{"not valid yet", futureCert, futureKey, "the certificate is not valid before"},
			{"broken", "x", secondKey, "failed to find any PEM data"},
		} {
			f.write(t, tt.cert, tt.key)
			poll.True(t, tt.name, func() bool { return strings.Contains(s.log.String(), tt.want) })
			if !isServingCert("second")() {
				t.Errorf("%s: the previous certificate is no longer in use", tt.name)
			}
		}
		if err := os.Remove(f.Certificate); err != nil {
			t.Fatal(err)
		}
		poll.True(t, "missing file", func() bool { return strings.Contains(s.log.String(), "no such file") })
		thirdCert, thirdKey := issueCert(ca, "third", time.Now().Add(-time.Minute), inOneHour)
		f.write(t, thirdCert, thirdKey)
		poll.True(t, "third certificate", isServingCert("third"))
		if err := checkEcho(oldConn); err != nil {
			t.Errorf("existing connection after all reloads: %v", err)
		}
		rig.ReplaceFile(t, f.Key, secondKey)
		if s.Reload() == nil {
			t.Error("Reload accepted a mismatched key")
		}
	})
}

// TestReloadDuringHandshakes checks that no handshake fails while the certificate is being replaced.
func TestReloadDuringHandshakes(t *testing.T) {
	t.Parallel()
	ca, f := validCertFiles(t)
	s := serveTLS(t, f.TLSFiles)
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for range 4 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				nc, err := tls.Dial("tcp", s.address, ca.ClientConfig())
				if err != nil {
					t.Error(err)
					return
				}
				_ = nc.Close()
			}
		})
	}
	for range 20 {
		cert, key := issueCert(ca, "next", time.Now().Add(-time.Minute), time.Now().Add(time.Hour))
		f.write(t, cert, key)
		if err := s.Reload(); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	wg.Wait()
}

// TestClientCertificates checks that only valid client certificates are accepted and that the reason for a refusal is
// logged.
// Regression test for stomp/stomp-spec#40.
func TestClientCertificates(t *testing.T) {
	t.Parallel()
	ca, f := validCertFiles(t)
	f.ClientCA = filepath.Join(f.dir, "ca")
	rig.ReplaceFile(t, f.ClientCA, string(ca.PEM()))
	s := serveTLS(t, f.TLSFiles)
	configWithCert := func(cert, key string) *tls.Config {
		pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
		if err != nil {
			t.Fatal(err)
		}
		return ca.ClientConfig(pair)
	}
	now := time.Now()
	for _, tt := range []struct {
		name   string
		config *tls.Config
		want   string // expected log text; empty if the client is accepted
	}{
		{"none", ca.ClientConfig(), "client didn't provide a certificate"},
		{"of another authority", configWithCert(issueCert(rig.NewIssuer(), "alice", now.Add(-time.Minute), now.Add(time.Hour))), "client didn't provide a certificate"},
		{"expired", configWithCert(issueCert(ca, "alice", now.Add(-time.Hour), now.Add(-time.Minute))), "expired"},
		{"good", configWithCert(issueCert(ca, "alice", now.Add(-time.Minute), now.Add(time.Hour))), ""},
	} {
		nc, err := tls.Dial("tcp", s.address, tt.config)
		if err == nil {
			err = errors.Join(checkEcho(nc), nc.Close()) // With TLS 1.3 the client sees a refusal only at its first read.
		}
		if (err == nil) != (tt.want == "") {
			t.Errorf("%s: got %v", tt.name, err)
		}
		if tt.want != "" {
			poll.True(t, "log of "+tt.name, func() bool { return strings.Contains(s.log.String(), tt.want) })
			continue
		}
		cert := listen.PeerCertificate(<-s.conns)
		if cert == nil || cert.Subject.CommonName != "alice" {
			t.Errorf("%s: got %v", tt.name, cert)
		}
	}
	if listen.PeerCertificate(&net.TCPConn{}) != nil {
		t.Error("a connection without TLS has a certificate")
	}
}

// TestNoClientCertificateRequestWithoutCA checks that the server does not request a client certificate unless a client
// CA is configured.
func TestNoClientCertificateRequestWithoutCA(t *testing.T) {
	t.Parallel()
	ca, f := validCertFiles(t)
	s := serveTLS(t, f.TLSFiles)
	certWasRequested := false
	config := ca.ClientConfig()
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		certWasRequested = true
		return &tls.Certificate{}, nil
	}
	if err := checkEcho(dialTLS(t, s.address, config)); err != nil || certWasRequested {
		t.Errorf("got %v, asked %t", err, certWasRequested)
	}
	if listen.PeerCertificate(<-s.conns) != nil {
		t.Error("got a certificate")
	}
}

func TestTLSFileErrors(t *testing.T) {
	t.Parallel()
	ca, f := validCertFiles(t)
	for name, change := range map[string]func(*listen.TLSFiles){
		"no certificate": func(f *listen.TLSFiles) { f.Certificate = "missing" },
		"no key":         func(f *listen.TLSFiles) { f.Key = "missing" },
		"no authority":   func(f *listen.TLSFiles) { f.ClientCA = "missing" },
		"no PEM":         func(f *listen.TLSFiles) { f.ClientCA = f.Key },
	} {
		invalidFiles := f.TLSFiles
		change(&invalidFiles)
		if _, err := newTLS(invalidFiles, slog.DiscardHandler); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
	cert, key := issueCert(ca, "expired", time.Now().Add(-time.Hour), time.Now().Add(-time.Minute))
	f.write(t, cert, key)
	var log rig.Log
	if _, err := newTLS(f.TLSFiles, slog.NewTextHandler(&log, nil)); err != nil || !strings.Contains(log.String(), "expired at") {
		t.Errorf("expired at the start: got %v and the log %s", err, &log)
	}
}
