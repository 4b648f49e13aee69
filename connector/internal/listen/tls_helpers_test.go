package listen_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// issueCert returns a certificate and its key in PEM form. The certificate can be used by a server at 127.0.0.1 or by a
// client.
func issueCert(ca *rig.Issuer, name string, notBefore, notAfter time.Time) (cert, key string) {
	return rig.EncodeKeyPair(ca.Sign(x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: notBefore, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}, notAfter))
}

// certFiles holds the paths of a listener's TLS files in a temporary directory.
type certFiles struct {
	listen.TLSFiles
	dir string
}

func newCertFiles(t *testing.T) *certFiles {
	t.Helper()
	dir := t.TempDir()
	return &certFiles{listen.TLSFiles{Certificate: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key")}, dir}
}

func (f *certFiles) write(t *testing.T, cert, key string) {
	t.Helper()
	rig.ReplaceFile(t, f.Certificate, cert)
	rig.ReplaceFile(t, f.Key, key)
}

// tlsEchoServer is a TLS server that echoes its input.
type tlsEchoServer struct {
	*listen.TLS
	address string
	log     *rig.Log
	conns   chan net.Conn
}

// newTLS calls listen.NewTLS with a single logger for all records.
func newTLS(f listen.TLSFiles, h slog.Handler) (*listen.TLS, error) {
	log := slog.New(h)
	return listen.NewTLS(f, log, func(net.Conn) *slog.Logger { return log })
}

func serveTLS(t *testing.T, f listen.TLSFiles) *tlsEchoServer {
	t.Helper()
	s := &tlsEchoServer{log: &rig.Log{}, conns: make(chan net.Conn, 10)}
	var err error
	if s.TLS, err = newTLS(f, slog.NewTextHandler(s.log, nil)); err != nil {
		t.Fatal(err)
	}
	inner, err := testnet.Listen()
	if err != nil {
		t.Fatal(err)
	}
	s.address = inner.Addr().String()
	l := s.Listen(listen.NewPendingPool(1_024, 0, func(netip.Addr) {}).Listen(inner))
	var acceptGoroutine, echoGoroutines sync.WaitGroup
	var acceptedConns []net.Conn
	acceptGoroutine.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				if !errors.Is(err, net.ErrClosed) {
					t.Error(err)
				}
				return
			}
			acceptedConns = append(acceptedConns, nc)
			select {
			case s.conns <- nc:
			// If s.conns is full, do not record the connection. Tests inspect only the first few.
			default:
			}
			echoGoroutines.Go(func() {
				_, _ = io.Copy(nc, nc) // Returns when the client disconnects.
				_ = nc.Close()
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		acceptGoroutine.Wait()
		for _, nc := range acceptedConns {
			_ = nc.Close()
		}
		echoGoroutines.Wait()
	})
	return s
}

// checkEcho sends a line and returns an error unless it is echoed.
func checkEcho(nc net.Conn) error {
	if err := nc.SetDeadline(time.Now().Add(poll.Timeout)); err != nil {
		return err
	}
	if _, err := io.WriteString(nc, "hello\n"); err != nil {
		return err
	}
	line, err := bufio.NewReader(nc).ReadString('\n')
	if err == nil && line != "hello\n" {
		err = errors.New("got " + line)
	}
	return err
}

func dialTLS(t *testing.T, address string, config *tls.Config) *tls.Conn {
	t.Helper()
	socket, err := testnet.Dial(address)
	if err != nil {
		t.Fatal(err)
	}
	config.ServerName = "127.0.0.1"
	nc := tls.Client(socket, config)
	t.Cleanup(func() { _ = nc.Close() })
	if err := nc.Handshake(); err != nil {
		t.Fatal(err)
	}
	return nc
}

func validCertFiles(t *testing.T) (*rig.Issuer, *certFiles) {
	t.Helper()
	ca, f := rig.NewIssuer(), newCertFiles(t)
	cert, key := issueCert(ca, "server", time.Now().Add(-time.Minute), time.Now().Add(time.Hour))
	f.write(t, cert, key)
	return ca, f
}
