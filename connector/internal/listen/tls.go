package listen

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/certexpiry"
	"github.com/natstomp/natstomp/connector/stompws"
	"github.com/natstomp/natstomp/connector/textfile"
)

// certPollInterval is how often the certificate files are checked for changes. Polling with stat is cheap and works on
// every file system. It also detects a replaced symbolic link, which is how Kubernetes and certbot update the files.
const certPollInterval = time.Second

// cipherSuites are the TLS 1.2 cipher suites offered. All have forward secrecy and none uses CBC. The TLS 1.3 suites
// are not configurable.
var cipherSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// TLSFiles names the files that configure a TLS listener.
type TLSFiles struct {
	// Certificate and Key are the paths of the PEM files with the certificate chain (leaf first) and the private key.
	// Both are required.
	Certificate, Key string
	// ClientCA is the path of a PEM file with the CAs that sign client certificates. If it is set, clients must present
	// a certificate. If it is empty, none is requested.
	ClientCA string
	// ClientCertOptional makes the listener accept clients without a certificate even if ClientCA is set.
	ClientCertOptional bool
}

// TLS holds the TLS configuration of a listener and reloads it when its files change. A reload affects only new
// connections. TLS is safe for concurrent use.
type TLS struct {
	// NATSInfo, if not nil, returns the INFO that a NATS client expects before the handshake. Set it before Listen.
	NATSInfo func() string

	files      TLSFiles
	log        *slog.Logger
	connLogger func(net.Conn) *slog.Logger

	currentConfig atomic.Pointer[tls.Config]

	mu              sync.Mutex
	loadedFileInfos [3]os.FileInfo // guarded by mu; metadata of the files at the last load attempt
	polledFileInfos [3]os.FileInfo // guarded by mu; metadata of the files at the previous poll
	loaded          loadedTLS      // guarded by mu
}

// loadedTLS is the content of TLSFiles.
type loadedTLS struct {
	config                      *tls.Config
	leaf                        *x509.Certificate
	chainExpiry, clientCAExpiry time.Time
}

// NewTLS loads the certificate files and returns a TLS that uses them. Reloads are logged to log. Events that a client
// causes are logged to connLogger(nc), which the caller should rate-limit.
//
// If the certificate has expired, NewTLS logs an error but still uses it. No other certificate is available, and some
// clients do not check the expiry.
func NewTLS(files TLSFiles, log *slog.Logger, connLogger func(net.Conn) *slog.Logger) (*TLS, error) {
	t := &TLS{files: files, log: log, connLogger: connLogger}
	t.loadedFileInfos = t.statFiles()
	loaded, err := files.load()
	if err != nil {
		return nil, err
	}
	if err := checkValidity(loaded.leaf, time.Now()); err != nil {
		log.Error("listener certificate is not currently valid", "file", files.Certificate, "err", err)
	}
	t.currentConfig.Store(loaded.config)
	t.loaded = loaded
	return t, nil
}

// Check returns the error that NewTLS would return for the files.
func (f TLSFiles) Check() error {
	_, err := f.load()
	return err
}

// Expiries returns when the certificate chain and the client CAs in use expire. clientCA is zero if there are none.
func (t *TLS) Expiries() (chain, clientCA time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.loaded.chainExpiry, t.loaded.clientCAExpiry
}

// load reads the files.
func (f TLSFiles) load() (loadedTLS, error) {
	cert, err := textfile.ReadKeyPair(f.Certificate, f.Key)
	if err != nil {
		return loadedTLS{}, fmt.Errorf("reading the certificate %s and its key: %w", f.Certificate, err)
	}
	config := &tls.Config{
		MinVersion:   tls.VersionTLS12,
		CipherSuites: cipherSuites,
		Certificates: []tls.Certificate{cert},
		// TLS 1.3 sends a session ticket after the handshake. If stomp.py reads it in one thread while another thread
		// writes the CONNECT frame, the connection can hang.
		SessionTicketsDisabled: true,
	}
	loaded := loadedTLS{config: config, leaf: cert.Leaf, chainExpiry: certexpiry.OfChain(cert.Certificate)}
	if f.ClientCA != "" {
		caPEM, err := textfile.ReadPEM(f.ClientCA)
		if err != nil {
			return loadedTLS{}, fmt.Errorf("reading the client CA file: %w", err)
		}
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
		if f.ClientCertOptional {
			config.ClientAuth = tls.VerifyClientCertIfGiven
		}
		if !config.ClientCAs.AppendCertsFromPEM(caPEM) {
			return loadedTLS{}, fmt.Errorf("reading the client CA file: %s contains no certificate", f.ClientCA)
		}
		loaded.clientCAExpiry = certexpiry.OfAuthorities(caPEM)
	}
	return loaded, nil
}

func checkValidity(leaf *x509.Certificate, now time.Time) error {
	switch {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("the certificate expired at %s", leaf.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s", leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	return nil
}

// config returns a configuration that uses the most recently loaded files for each handshake. The minimum version is
// TLS 1.2.
func (t *TLS) config() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return t.currentConfig.Load(), nil },
	}
}

// Reload reads the certificate files again. It rejects invalid files, and does not replace a currently valid
// certificate with one that is expired or not yet valid. After a rejection Reload logs the error, and the previous
// configuration stays in use.
func (t *TLS) Reload() error {
	fileInfos := t.statFiles()
	loaded, err := t.files.load()
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if err == nil && checkValidity(t.loaded.leaf, now) == nil {
		err = checkValidity(loaded.leaf, now)
	}
	t.loadedFileInfos = fileInfos
	if err != nil {
		t.log.Error("failed to reload certificate, keeping the previous one", "err", err)
		return err
	}
	t.loaded = loaded
	t.currentConfig.Store(loaded.config)
	t.log.Info("certificate reloaded", "file", t.files.Certificate, "expires", loaded.leaf.NotAfter)
	return nil
}

// watchFiles reloads the files whenever they change, until done is closed.
func (t *TLS) watchFiles(done <-chan struct{}) {
	ticker := time.NewTicker(certPollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
			if t.pollForChangedFiles() {
				_ = t.Reload() // Reload logs the error.
			}
		}
	}
}

// pollForChangedFiles reports whether the certificate files should be reloaded. That is the case if they differ from
// the loaded files and have not changed since the previous poll. The certificate and the key are not replaced at the
// same instant, so waiting for one more poll avoids loading a mismatched pair.
func (t *TLS) pollForChangedFiles() bool {
	infos := t.statFiles()
	t.mu.Lock()
	defer t.mu.Unlock()
	isUnchangedSinceLastPoll := areSameFileVersions(infos, t.polledFileInfos)
	t.polledFileInfos = infos
	return isUnchangedSinceLastPoll && !areSameFileVersions(infos, t.loadedFileInfos)
}

// statFiles returns the FileInfo of the certificate, key and client CA files. The entry of a missing file is nil.
func (t *TLS) statFiles() (fileInfos [3]os.FileInfo) {
	for i, path := range []string{t.files.Certificate, t.files.Key, t.files.ClientCA} {
		if info, err := os.Stat(path); err == nil {
			fileInfos[i] = info
		}
	}
	return fileInfos
}

func areSameFileVersions(a, b [3]os.FileInfo) bool {
	return slices.EqualFunc(a[:], b[:], func(x, y os.FileInfo) bool {
		if x == nil || y == nil {
			return x == nil && y == nil
		}
		return os.SameFile(x, y) && x.Size() == y.Size() && x.ModTime().Equal(y.ModTime())
	})
}

// PeerCertificate returns the client certificate that TLS verified for nc, or nil. It accepts any connection, including
// WebSocket and SockJS connections over TLS.
func PeerCertificate(nc net.Conn) *x509.Certificate {
	state := TLSState(nc)
	if state == nil || len(state.VerifiedChains) == 0 || len(state.VerifiedChains[0]) == 0 {
		return nil
	}
	return state.VerifiedChains[0][0]
}

// TLSState returns the TLS state of nc, or nil if nc does not use TLS.
func TLSState(nc net.Conn) *tls.ConnectionState {
	switch c := nc.(type) {
	case *httpSession:
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.tlsState
	case *stompws.Conn:
		nc = c.NetConn()
	case *sockJSWebSocket:
		nc = c.NetConn()
	}
	tlsConn, ok := nc.(*tls.Conn)
	if !ok {
		return nil
	}
	state := tlsConn.ConnectionState()
	return &state
}
