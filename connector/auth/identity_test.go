package auth_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log"
	"math/big"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func discardLogger() *log.Logger { return log.New(io.Discard, "", 0) }

func encodePrivateKeyPEM(t *testing.T, key any) []byte {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// undersizedRSAKey returns a 1024-bit RSA public key, which is below the accepted minimum.
func undersizedRSAKey(t *testing.T) *rsa.PublicKey {
	t.Helper()
	n := new(big.Int).Lsh(big.NewInt(1), 1023)
	return &rsa.PublicKey{N: n.Add(n, big.NewInt(1)), E: 65537}
}

func newCertificate(t *testing.T, template x509.Certificate, key any) *x509.Certificate {
	t.Helper()
	template.SerialNumber, template.NotAfter = big.NewInt(1), time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)
	k := key.(*ecdsa.PrivateKey)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, &k.PublicKey, k)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func selfSignedPEM(t *testing.T, key any) []byte {
	t.Helper()
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: newCertificate(t, x509.Certificate{}, key).Raw})
}

// TestCertificateIdentity checks which field of a client certificate becomes the client's name.
// Regression test for apache/artemis#622.
func TestCertificateIdentity(t *testing.T) {
	t.Parallel()
	key := newECKey(elliptic.P256())
	spiffeURI := &url.URL{Scheme: "spiffe", Host: "example.org", Path: "/billing"}
	subject := pkix.Name{CommonName: "alice", Organization: []string{"Example, Inc."}, Country: []string{"DE"}}
	s, err := auth.New(usersConfig(t, "alice:"+bcryptHash(t, "wonderland")))
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name     string
		template x509.Certificate
		want     string
	}{
		{"URI", x509.Certificate{Subject: subject, URIs: []*url.URL{spiffeURI}, EmailAddresses: []string{"a@example.org"}, DNSNames: []string{"a.example.org"}}, "spiffe://example.org/billing"},
		{"mail", x509.Certificate{Subject: subject, EmailAddresses: []string{"a@example.org"}, DNSNames: []string{"a.example.org"}}, "a@example.org"},
		{"DNS", x509.Certificate{Subject: subject, DNSNames: []string{"a.example.org", "b.example.org"}}, "a.example.org"},
		{"DN", x509.Certificate{Subject: subject}, `CN=alice,O=Example\, Inc.,C=DE`},
		{"IP address is ignored", x509.Certificate{Subject: pkix.Name{CommonName: "alice"}, IPAddresses: []net.IP{{127, 0, 0, 1}}}, "CN=alice"},
		{"no name", x509.Certificate{}, ""},
		{"control", x509.Certificate{Subject: pkix.Name{CommonName: "a\nb"}}, ""},
		{"role", x509.Certificate{URIs: []*url.URL{{Scheme: "role", Opaque: "admin"}}}, ""},
	} {
		cert := newCertificate(t, tt.template, key)
		i, err := s.Authenticate(t.Context(), auth.Credentials{Login: "alice", Certificate: cert})
		if i.Name != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%s: got %q, %v, want %q", tt.name, i.Name, err, tt.want)
		}
		if err == nil && (!i.Expires.Equal(cert.NotAfter) || i.Source != auth.SourceCertificate || i.Roles != nil) {
			t.Errorf("%s: got %+v", tt.name, i)
		}
	}
}

// TestPresentedCredentialsOverrideCertificate checks that a passcode or token must be valid even if the client has a
// certificate.
func TestPresentedCredentialsOverrideCertificate(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	cert := newCertificate(t, x509.Certificate{DNSNames: []string{"host"}}, newECKey(elliptic.P256()))
	usersService := mustNewService(t, usersConfig(t, "alice:"+bcryptHash(t, "wonderland")), c)
	jwtService := mustNewService(t, jwtConfig(t), c)
	noAuthService := mustNewService(t, auth.Config{Auth: config.Auth{Mode: auth.ModeNone}}, c)
	validToken := signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, nil)
	for _, tt := range []struct {
		name string
		s    *auth.Service
		c    auth.Credentials
		want string
	}{
		{"users, good passcode", usersService, auth.Credentials{Login: "alice", Passcode: "wonderland", Certificate: cert}, "alice"},
		{"users, wrong passcode", usersService, auth.Credentials{Login: "alice", Passcode: "x", Certificate: cert}, ""},
		{"users, none", usersService, auth.Credentials{Certificate: cert}, "host"},
		{"jwt, good token", jwtService, auth.Credentials{Passcode: validToken, Certificate: cert}, "alice"},
		{"jwt, wrong token", jwtService, auth.Credentials{Passcode: validToken + "x", Certificate: cert}, ""},
		{"jwt, wrong bearer", jwtService, auth.Credentials{Token: validToken + "x", Certificate: cert}, ""},
		{"jwt, passcode before bearer", jwtService, auth.Credentials{Passcode: "x", Token: validToken}, ""},
		{"jwt, none", jwtService, auth.Credentials{Login: "alice", Certificate: cert}, "host"},
		{"none, certificate", noAuthService, auth.Credentials{Login: "alice", Passcode: "x", ClientID: "c", Certificate: cert}, "host"},
		{"none, client-id", noAuthService, auth.Credentials{Login: "alice", Passcode: "x", ClientID: "c"}, "c"},
		{"none, login", noAuthService, auth.Credentials{Login: "role:a\n", Passcode: "x"}, "role:a\n"},
	} {
		i, err := tt.s.Authenticate(t.Context(), tt.c)
		if i.Name != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%s: got %q, %v, want %q", tt.name, i.Name, err, tt.want)
		}
	}
	if i, err := noAuthService.Authenticate(t.Context(), auth.Credentials{}); err != nil || i.Name != "" || i.Source != auth.SourceNone {
		t.Errorf("no credentials: got %+v, %v", i, err)
	}
}

// TestCheckNameRandomInput checks with random names that CheckName accepts exactly the valid ones and that SessionName
// always returns printable text.
func TestCheckNameRandomInput(t *testing.T) {
	t.Parallel()
	nameFragments := []string{"a", "Z", "9", "_", "-", ".", "*", ">", "/", "$", " ", "role:", "ROLE:", "ü", "\u2028", "\ufeff", "😀", "\n", "\r", "\x00", "\x7f", "\u0085", "\xff", "\ufffd", strings.Repeat("x", 250)}
	printablePattern := regexp.MustCompile(`^[A-Za-z0-9_-]{1,256}$`)
	r := mathrand.New(mathrand.NewPCG(1, 2))
	acceptedCount := 0
	for range tier.Pick(20_000, 100_000) {
		var b strings.Builder
		for range r.IntN(6) {
			b.WriteString(nameFragments[r.IntN(len(nameFragments))])
		}
		name := b.String()
		wantValid := name != "" && len(name) <= 256 && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl) &&
			!strings.ContainsRune(name, '\ufffd') && !strings.HasPrefix(name, "role:") && name != "*" && name != ">"
		if err := auth.CheckName(name); (err == nil) != wantValid {
			t.Fatalf("%q: got %v, want valid %t", name, err, wantValid)
		}
		if wantValid {
			acceptedCount++
		}
		sessionName := auth.Identity{Name: name}.SessionName()
		if !printablePattern.MatchString(sessionName) {
			t.Fatalf("%q: got the session %q", name, sessionName)
		}
		if name != "" && len(name) <= 256 && utf8.ValidString(name) && utf8.RuneCountInString(sessionName) != utf8.RuneCountInString(name) {
			t.Fatalf("%q: got the session %q of another length", name, sessionName)
		}
	}
	if acceptedCount < 1_000 {
		t.Errorf("only %d names were accepted", acceptedCount)
	}
}

// TestTokenPreservesName checks that the name in a token reaches the Identity byte for byte.
func TestTokenPreservesName(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	r := mathrand.New(mathrand.NewPCG(3, 4))
	for range tier.Pick(500, 2_000) {
		runes := make([]rune, 1+r.IntN(8))
		for i := range runes {
			for runes[i] == 0 || runes[i] >= 0xd800 && runes[i] < 0xe000 {
				runes[i] = rune(r.IntN([]int{0x80, 0x800, 0x10000, 0x110000}[r.IntN(4)]))
			}
		}
		name := string(runes)
		i, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"sub": name})})
		if want := auth.CheckName(name) == nil; (err == nil) != want || want && i.Name != name {
			t.Fatalf("%q: got %q, %v", name, i.Name, err)
		}
	}
}

func TestSessionWithoutName(t *testing.T) {
	t.Parallel()
	seenSessionNames := make(map[string]bool)
	for range 1_000 {
		s := auth.Identity{}.SessionName()
		if !regexp.MustCompile(`^stomp-[0-9a-f]{32}$`).MatchString(s) || seenSessionNames[s] {
			t.Fatalf("got %q", s)
		}
		seenSessionNames[s] = true
	}
}

func TestBearer(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ authorization, cookieHeader, cookieName, want string }{
		{"Bearer abc", "", "", "abc"},
		{"bearer  abc", "", "", "abc"},
		{"Bearer", "", "", ""},
		{"Basic YWxpY2U6eA==", "", "", ""},
		{"", "t=abc; u=x", "", ""},
		{"", "t=abc; u=x", "t", "abc"},
		{"", "u=x", "t", ""},
		{"Bearer abc", "t=def", "t", "abc"},
		{"Basic x", "t=def", "t", "def"},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "/stomp", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", tt.authorization)
		r.Header.Set("Cookie", tt.cookieHeader)
		if got := auth.BearerToken(r, tt.cookieName); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

func TestLoginThrottle(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	throttle := auth.NewLoginThrottleWithClock(c.Now)
	a, b := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	for n := range 5 {
		if got := throttle.RecordFailure(a); got != 0 {
			t.Errorf("refusal %d: got %v, want none", n+1, got)
		}
	}
	lastDelay := time.Duration(0)
	for n := range 100 {
		got := throttle.RecordFailure(a)
		if got < lastDelay || got <= 0 || got > time.Second {
			t.Fatalf("refusal %d: got %v after %v", n+6, got, lastDelay)
		}
		lastDelay = got
	}
	if lastDelay != time.Second {
		t.Errorf("got %v at most, want 1 s", lastDelay)
	}
	if got := throttle.RecordFailure(b); got != 0 {
		t.Errorf("another address: got %v", got)
	}
	c.advance(2 * time.Second)
	for n := range 5 {
		if got := throttle.RecordFailure(a); got != 0 {
			t.Errorf("2 s later, refusal %d: got %v", n+1, got)
		}
	}
	// Five failed logins per second are within the allowed rate, so the throttle must never delay these responses.
	for range 50 {
		c.advance(200 * time.Millisecond)
		if got := throttle.RecordFailure(b); got != 0 {
			t.Errorf("at 5 per second: got %v", got)
		}
	}
	// The throttle counts all IPv6 addresses in one /64 as one client. It also counts an IPv4 address and its
	// IPv4-mapped IPv6 form as one client.
	ipv6Addr := netip.MustParseAddr("2001:db8::1")
	for n := range 10 {
		if got := throttle.RecordFailure(ipv6Addr); (got > 0) != (n >= 5) {
			t.Errorf("IPv6 refusal %d: got %v", n+1, got)
		}
		ipv6Addr = ipv6Addr.Next()
	}
	for range 5 {
		throttle.RecordFailure(netip.MustParseAddr("203.0.113.9"))
	}
	if throttle.RecordFailure(netip.MustParseAddr("::ffff:203.0.113.9")) == 0 {
		t.Error("an IPv4-mapped address was counted separately")
	}
}

// TestLoginThrottleIsBounded checks that the throttle tracks a limited number of addresses, and that all further
// addresses share one entry.
func TestLoginThrottleIsBounded(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	throttle := auth.NewLoginThrottleWithClock(c.Now)
	addr := netip.MustParseAddr("10.0.0.0")
	delayedCount := 0
	for range 30_000 {
		if throttle.RecordFailure(addr) > 0 {
			delayedCount++
		}
		addr = addr.Next()
	}
	if n := throttle.AddressCount(); n > 10_001 {
		t.Errorf("got %d addresses", n)
	}
	if delayedCount < 19_000 {
		t.Errorf("only %d failures were delayed", delayedCount)
	}
	c.advance(3 * time.Second)
	if got := throttle.RecordFailure(addr); got != 0 || throttle.AddressCount() != 1 {
		t.Errorf("later: got %v, %d addresses", got, throttle.AddressCount())
	}
}

// FuzzToken checks that arbitrary input is never accepted as a token and never causes a panic.
func FuzzToken(f *testing.F) {
	c := newFakeClock()
	s, err := auth.NewWithClock(auth.Config{Auth: config.Auth{Mode: auth.ModeJWT, JWT: config.JWT{HMACSecret: hmacSecret, ClientIDClaims: []string{"sub"}}}}, c.Now)
	if err != nil {
		f.Fatal(err)
	}
	f.Add("a.b.c")
	f.Add(encodeBase64(`{"alg":"HS256"}`) + "." + encodeBase64(`{"sub":"a","exp":1893553445}`) + ".c2ln")
	f.Fuzz(func(t *testing.T, token string) {
		if i, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: token}); err == nil {
			t.Errorf("%q: accepted as %+v", token, i)
		}
	})
}

// FuzzUsersFile checks that parsing a users file never panics and that errors never contain a hash.
func FuzzUsersFile(f *testing.F) {
	f.Add([]byte("a:$2a$04$abcdefghijklmnopqrstuuJH3l3m4o5p6q7r8s9t0u1v2w3x4y5z6:r,s\n"))
	f.Fuzz(func(t *testing.T, fileContent []byte) {
		path := writeTempFile(t, "users", fileContent)
		_, err := auth.New(auth.Config{Auth: config.Auth{Mode: auth.ModeUsers, UsersFile: path}})
		if err != nil && bytes.Contains([]byte(err.Error()), []byte("$2a$")) {
			t.Errorf("got %v", err)
		}
	})
}
