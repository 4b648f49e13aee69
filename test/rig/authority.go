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

// Issuer signs certificates. Its methods are safe for concurrent use.
type Issuer struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Authority returns the issuer that servers and clients of a test process trust.
var Authority = sync.OnceValue(NewIssuer)

// NewIssuer returns an issuer of its own name and key, valid for an hour.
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

// must is for what fails only where there is no randomness.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Sign makes a certificate that ends at a moment. It is valid since an hour ago unless the template says otherwise.
func (a *Issuer) Sign(template x509.Certificate, end time.Time) tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template.SerialNumber = must(rand.Int(rand.Reader, big.NewInt(1<<62)))
	template.NotAfter = end
	if template.NotBefore.IsZero() {
		template.NotBefore = time.Now().Add(-time.Hour)
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	der := must(x509.CreateCertificate(rand.Reader, &template, a.cert, &key.PublicKey, a.key))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// ServerCertFiles makes a certificate of this machine and returns its files.
func (a *Issuer) ServerCertFiles(tb testing.TB) (cert, key string) {
	tb.Helper()
	return WriteKeyPair(tb, a.Sign(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now().Add(time.Hour)))
}

// ClientCert makes a client's certificate with a URI as its name.
func (a *Issuer) ClientCert(tb testing.TB, uri string, end time.Time) tls.Certificate {
	tb.Helper()
	u, err := url.Parse(uri)
	if err != nil {
		tb.Fatal(err)
	}
	return a.Sign(x509.Certificate{Subject: pkix.Name{CommonName: "admin"}, URIs: []*url.URL{u}}, end)
}

// PEM returns the issuer's certificate.
func (a *Issuer) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw})
}

// ClientConfig trusts the issuer and shows a certificate, if there is one.
func (a *Issuer) ClientConfig(own ...tls.Certificate) *tls.Config {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return &tls.Config{RootCAs: pool, Certificates: own, MinVersion: tls.VersionTLS12}
}

// EncodeKeyPair returns a certificate and its key as PEM.
func EncodeKeyPair(pair tls.Certificate) (cert, key string) {
	private := must(x509.MarshalPKCS8PrivateKey(pair.PrivateKey))
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
}

// WriteKeyPair writes a certificate and its key to files of the test and returns their paths.
func WriteKeyPair(tb testing.TB, pair tls.Certificate) (cert, key string) {
	tb.Helper()
	cert, key = EncodeKeyPair(pair)
	return WriteFile(tb, "cert.pem", cert), WriteFile(tb, "key.pem", key)
}

// WriteFile writes a file of the test, in a directory of its own, and returns its path.
func WriteFile(tb testing.TB, name, text string) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	return path
}

// ReplaceFile puts another text into a file, as an editor does. It is never seen half.
func ReplaceFile(tb testing.TB, path, text string) {
	tb.Helper()
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		tb.Fatal(err)
	}
}
