package rig

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// Issuer is a certificate authority for tests. Its methods are safe for concurrent use.
type Issuer struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Authority returns the certificate authority that the servers and clients of a test process trust. It is created on
// the first call.
var Authority = sync.OnceValue(NewIssuer)

// NewIssuer returns a certificate authority with a new key. Its certificate is valid for an hour.
func NewIssuer() *Issuer {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der := must(x509.CreateCertificate(rand.Reader, &template, &template, &key.PublicKey, key))
	return &Issuer{must(x509.ParseCertificate(der)), key}
}

// must returns v and panics if err is not nil. It is for crypto calls that do not fail in practice.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Sign issues a certificate for client and server authentication that expires at notAfter. It is valid from an hour
// ago, unless the template sets NotBefore.
func (a *Issuer) Sign(template x509.Certificate, notAfter time.Time) tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template.SerialNumber = must(rand.Int(rand.Reader, big.NewInt(1<<62)))
	template.NotAfter = notAfter
	if template.NotBefore.IsZero() {
		template.NotBefore = time.Now().Add(-time.Hour)
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	der := must(x509.CreateCertificate(rand.Reader, &template, a.cert, &key.PublicKey, a.key))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// ServerCertFiles issues a certificate for 127.0.0.1 and returns the paths of its certificate and key files.
func (a *Issuer) ServerCertFiles(tb testing.TB) (cert, key string) {
	tb.Helper()
	return WriteKeyPair(tb, a.Sign(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now().Add(time.Hour)))
}

// ClientCert issues a client certificate that has uri as its subject alternative name and expires at notAfter.
func (a *Issuer) ClientCert(tb testing.TB, uri string, notAfter time.Time) tls.Certificate {
	tb.Helper()
	u, err := url.Parse(uri)
	if err != nil {
		tb.Fatal(err)
	}
	return a.Sign(x509.Certificate{Subject: pkix.Name{CommonName: "admin"}, URIs: []*url.URL{u}}, notAfter)
}

// PEM returns the issuer's own certificate in PEM format.
func (a *Issuer) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw})
}

// ClientConfig returns a TLS client configuration that trusts the issuer and presents clientCerts, if there are any.
func (a *Issuer) ClientConfig(clientCerts ...tls.Certificate) *tls.Config {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return &tls.Config{RootCAs: pool, Certificates: clientCerts, MinVersion: tls.VersionTLS12}
}

// EncodeKeyPair returns a certificate and its key as PEM.
func EncodeKeyPair(pair tls.Certificate) (cert, key string) {
	keyDER := must(x509.MarshalPKCS8PrivateKey(pair.PrivateKey))
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

// WriteKeyPair writes a certificate and its key to temporary PEM files and returns their paths.
func WriteKeyPair(tb testing.TB, pair tls.Certificate) (cert, key string) {
	tb.Helper()
	cert, key = EncodeKeyPair(pair)
	return WriteFile(tb, "cert.pem", cert), WriteFile(tb, "key.pem", key)
}

// WriteFile writes text to a file with the given name in a new temporary directory, and returns its path.
func WriteFile(tb testing.TB, name, text string) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	return path
}

// ReplaceFile replaces the content of a file atomically, by renaming a new file over it as editors do.
func ReplaceFile(tb testing.TB, path, text string) {
	tb.Helper()
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		tb.Fatal(err)
	}
}
