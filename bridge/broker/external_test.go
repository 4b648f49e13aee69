package broker_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// startNATS starts a standalone server with the given configuration text, and returns it with its host:port.
func startNATS(t *testing.T, config string) (*server.Server, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "nats.conf")
	text := fmt.Sprintf("listen: \"127.0.0.1:-1\"\njetstream { store_dir: %q }\n%s", natstest.StoreDir(t), config)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	opts, err := server.ProcessConfigFile(file)
	if err != nil {
		t.Fatal(err)
	}
	srv := natstest.Start(t, opts)
	return srv, natstest.Address(srv)
}

// connectExternal starts a broker for an external NATS server and returns it with the result of ProbeJetStream.
func connectExternal(t *testing.T, configure func(*broker.Config)) (*broker.Broker, error) {
	t.Helper()
	cfg := config.DefaultNATS()
	configure(&cfg)
	b, err := broker.Start(t.Context(), cfg, testOptions())
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { stopBroker(t, b, nil) })
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	return b, b.ProbeJetStream(ctx)
}

// writeFile writes a temporary file and returns its path.
func writeFile(t *testing.T, name string, text []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkBrokerWorks fails the test unless b is ready, can store a message, and has all its connections on one server.
func checkBrokerWorks(t *testing.T, b *broker.Broker) {
	t.Helper()
	if err := b.CheckReady(); err != nil {
		t.Fatal(err)
	}
	if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "W", Subjects: []string{"w"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.JS.Publish(t.Context(), "w", []byte("x")); err != nil {
		t.Fatal(err)
	}
	for _, nc := range []*broker.Conn{b.DataConn, b.WildcardConn} {
		if got, want := nc.ConnectedServerId(), b.ControlConn.ConnectedServerId(); got != want {
			t.Errorf("a connection is on %s, another on %s", got, want)
		}
	}
}

func TestLogins(t *testing.T) {
	t.Parallel()
	keyPair, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	seed, err := keyPair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	publicKey, err := keyPair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		config    string
		configure func(c *broker.Config, address string)
	}{
		"none":        {"", func(c *broker.Config, address string) { c.URL = address }},
		"user":        {"authorization { user: u, password: p }", func(c *broker.Config, address string) { c.URL, c.User, c.Password = address, "u", "p" }},
		"in the url":  {"authorization { user: u, password: p }", func(c *broker.Config, address string) { c.URL = "nats://u:p@" + address }},
		"token":       {"authorization { token: secret }", func(c *broker.Config, address string) { c.URL, c.Token = address, "secret" }},
		"nkey":        {"authorization { users: [{nkey: " + publicKey + "}] }", func(c *broker.Config, address string) { c.URL, c.NKey = address, writeFile(t, "seed", seed) }},
		"a list":      {"", func(c *broker.Config, address string) { c.URL = "nats://127.0.0.1:1, " + address }},
		"explicit r1": {"", func(c *broker.Config, address string) { c.URL, c.Replicas = address, "1" }},
	} {
		t.Run(name, func(t *testing.T) {
			_, address := startNATS(t, test.config)
			b, err := connectExternal(t, func(c *broker.Config) { test.configure(c, address) })
			if err != nil {
				t.Fatal(err)
			}
			checkBrokerWorks(t, b)
			if got, want := b.Durability(), "nats;r=1"; got != want {
				t.Errorf("durability: got %q, want %q", got, want)
			}
			if strings.Contains(b.ExternalURLs(), "p@") {
				t.Errorf("the address shows the login: %s", b.ExternalURLs())
			}
			if got, want := b.Storage(), jetstream.FileStorage; got != want {
				t.Errorf("storage: got %s, want %s", got, want)
			}
		})
	}
}

func TestOperatorMode(t *testing.T) {
	t.Parallel()
	serverConfig, creds := newOperatorSetup(t)
	_, address := startNATS(t, serverConfig)
	b, err := connectExternal(t, func(c *broker.Config) { c.URL, c.Creds = address, writeFile(t, "user.creds", creds) })
	if err != nil {
		t.Fatal(err)
	}
	checkBrokerWorks(t, b)
}

func TestRejectedLoginIsRetried(t *testing.T) {
	t.Parallel()
	srv, address := startNATS(t, "authorization { user: u, password: wrong }")
	var log logBuffer
	cfg := config.DefaultNATS()
	cfg.URL, cfg.User, cfg.Password = address, "u", "p"
	o := testOptions()
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	b, err := broker.Start(t.Context(), cfg, o)
	if err != nil {
		t.Fatal(err)
	}
	defer stopBroker(t, b, nil)
	// nats.go reports the rejected login asynchronously.
	poll.True(t, "the login is rejected", func() bool { return strings.Contains(log.String(), "uthorization") })
	if err := b.ProbeJetStream(t.Context()); !errors.Is(err, broker.ErrNotReady) || !strings.Contains(err.Error(), "uthorization") {
		t.Errorf("ProbeJetStream: got %v, want an authorization error", err)
	}
	if err := b.CheckReady(); !errors.Is(err, broker.ErrNotReady) || !strings.Contains(err.Error(), "uthorization") {
		t.Errorf("Ready: got %v, want an authorization error", err)
	}
	if got := b.Durability(); got != "" {
		t.Errorf("durability before ProbeJetStream: got %q, want none", got)
	}
	port := srv.Addr().(*net.TCPAddr).Port
	srv.Shutdown()
	srv.WaitForShutdown()
	natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: port, Username: "u", Password: "p", JetStream: true})
	poll.Until(t, func() error { return b.ProbeJetStream(t.Context()) })
	checkBrokerWorks(t, b)
	if n := strings.Count(log.String(), "failed to connect to NATS"); n == 0 || n > 12 {
		t.Errorf("%d log records about the same error:\n%s", n, log.String())
	}
}

func TestContexts(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", dir)
	_, address := startNATS(t, "authorization { user: u, password: p }\njetstream { domain: hub }")
	writeContext := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, "nats", "context", name+".json")
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	fullPath := writeContext("full", `{"url":"nats://`+address+`","user":"u","password":"p","inbox_prefix":"_INBOX_mine","jetstream_domain":"hub"}`)
	writeContext("login", `{"url":"nats://127.0.0.1:1","user":"other","password":"other"}`)
	writeContext("nsc", `{"url":"nats://`+address+`","nsc":"nsc://o/a/u"}`)
	writeContext("jwt", `{"url":"nats://`+address+`","user_jwt":"x"}`)
	writeContext("torn", `{"url":`)
	for name, test := range map[string]struct {
		configure func(*broker.Config)
		wantErr   string // a substring of the error, or empty for success
	}{
		"by name":        {func(c *broker.Config) { c.Context = "full" }, ""},
		"by path":        {func(c *broker.Config) { c.Context = fullPath }, ""},
		"settings win":   {func(c *broker.Config) { c.Context, c.URL, c.User, c.Password = "login", address, "u", "p" }, ""},
		"nsc":            {func(c *broker.Config) { c.Context = "nsc" }, `nats.context: context "nsc" sets nsc, which is not supported`},
		"user_jwt":       {func(c *broker.Config) { c.Context = "jwt" }, `sets user_jwt, which is not supported`},
		"torn":           {func(c *broker.Config) { c.Context = "torn" }, `is not a valid NATS CLI context file`},
		"missing":        {func(c *broker.Config) { c.Context = "missing" }, `context "missing" not found`},
		"path in a name": {func(c *broker.Config) { c.Context = "../full" }, `must be a context name`},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := connectExternal(t, test.configure)
			if test.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), test.wantErr) {
					t.Errorf("got %v, want %q", err, test.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := b.CheckReady(); err != nil {
				t.Error(err)
			}
			if strings.HasPrefix(name, "by") && !strings.HasPrefix(b.NewPublicInbox(), "_INBOX_mine.") {
				t.Errorf("inbox prefix: got %s, want the context's", b.NewPublicInbox())
			}
			if got, want := b.JS.Options().Domain, map[bool]string{true: "hub"}[strings.HasPrefix(name, "by")]; got != want {
				t.Errorf("domain: got %q, want %q", got, want)
			}
		})
	}
}

func TestDomain(t *testing.T) {
	t.Parallel()
	_, address := startNATS(t, "jetstream { domain: hub }")
	b, err := connectExternal(t, func(c *broker.Config) { c.URL, c.Domain = address, "hub" })
	if err != nil {
		t.Fatal(err)
	}
	checkBrokerWorks(t, b)
	if _, err := connectExternal(t, func(c *broker.Config) { c.URL, c.Domain = address, "other" }); !errors.Is(err, broker.ErrNotReady) {
		t.Errorf("an unknown domain: got %v, want %v", err, broker.ErrNotReady)
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	ca, cert, key := writeCertificates(t)
	for name, handshakeFirst := range map[string]bool{"after INFO": false, "first": true} {
		t.Run(name, func(t *testing.T) {
			serverConfig := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true, handshake_first: %v }", cert, key, ca, handshakeFirst)
			_, address := startNATS(t, serverConfig)
			b, err := connectExternal(t, func(c *broker.Config) {
				c.URL, c.TLS = "tls://"+address, config.NATSTLS{CAFile: ca, CertFile: cert, KeyFile: key, First: handshakeFirst}
			})
			if err != nil {
				t.Fatal(err)
			}
			checkBrokerWorks(t, b)
			if _, err := connectExternal(t, func(c *broker.Config) { c.URL, c.TLS.First = "tls://"+address, handshakeFirst }); !errors.Is(err, broker.ErrNotReady) {
				t.Errorf("without the CA certificate: got %v, want %v", err, broker.ErrNotReady)
			}
		})
	}
	if _, err := connectExternal(t, func(c *broker.Config) { c.URL, c.TLS.CAFile = "127.0.0.1:1", "missing.pem" }); err == nil || errors.Is(err, broker.ErrNotReady) {
		t.Errorf("a missing file: got %v, want an error from Start", err)
	}
}

func TestReplicasThatCannotBePlaced(t *testing.T) {
	t.Parallel()
	_, address := startNATS(t, "")
	b, err := connectExternal(t, func(c *broker.Config) { c.URL, c.Replicas = address, "3" })
	if err != nil {
		t.Fatal(err)
	}
	if got := b.Replicas(); got != 3 {
		t.Errorf("replicas: got %d, want the configured 3", got)
	}
	if got, want := b.Durability(), "nats;r=3"; got != want {
		t.Errorf("durability: got %q, want %q", got, want)
	}
}

// writeCertificates creates a self-signed certificate that serves as CA, server and client certificate, and returns the
// file paths.
func writeCertificates(t *testing.T) (ca, cert, key string) {
	t.Helper()
	privateKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "natstomp"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &privateKey.PublicKey, privateKey)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(privateKey)
	if err != nil {
		t.Fatal(err)
	}
	cert = writeFile(t, "cert.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	key = writeFile(t, "key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
	return cert, cert, key
}
