package security_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// requireCertificates makes the certificates of the authorities in caPEM the only login.
func requireCertificates(t *testing.T, cfg *connector.Config, caPEM string) {
	cert, key := rig.Authority().ServerCertFiles(t)
	cfg.Listeners.TCP.Address = "off"
	cfg.Listeners.TLS = connector.TLSListener{
		Address: "127.0.0.1:0", CertFile: cert, KeyFile: key, ClientCAFile: rig.WriteFile(t, "ca.pem", caPEM),
	}
}

func TestCertificatesAllowPublicAddresses(t *testing.T) {
	cfg := rig.Config(t.TempDir())
	requireCertificates(t, &cfg, string(rig.Authority().PEM()))
	cfg.Listeners.TLS.Address, cfg.Listeners.Admin.Address = ":61614", ":8161"
	if err := cfg.Validate(); err != nil {
		t.Error(err)
	}
}

func TestHostApplicationHandlerRequiresCertificate(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, func(cfg *connector.Config) { requireCertificates(t, cfg, string(rig.Authority().PEM())) })
	host := httptest.NewServer(s.WebSocket())
	defer host.Close()
	c, err := stompclient.DialWebSocket("ws://" + host.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Connect("1.2", "login", "billing"); err == nil || !strings.Contains(err.Error(), "authentication failed") {
		t.Errorf("got %v, want a refused login", err)
	}
}

// TestIntermediateAuthority checks that the authority of the administrators is neither above nor below that of the
// clients.
func TestIntermediateAuthority(t *testing.T) {
	root := string(rig.Authority().PEM())
	intermediate, _ := rig.EncodeKeyPair(rig.Authority().Sign(
		x509.Certificate{Subject: pkix.Name{CommonName: "intermediate"}, IsCA: true, BasicConstraintsValid: true}, time.Now().Add(time.Hour)))
	for name, tt := range map[string]struct {
		clients, admins string
		wantError       bool
	}{
		"above": {intermediate, root, true}, "same": {intermediate, intermediate, true}, "below": {root, intermediate, true},
		"unrelated": {intermediate, string(rig.NewIssuer().PEM()), false},
	} {
		cfg := rig.Config(t.TempDir())
		requireCertificates(t, &cfg, tt.clients)
		cfg.Listeners.Admin = connector.AdminListener{
			Address: "127.0.0.1:0", CertFile: cfg.Listeners.TLS.CertFile, KeyFile: cfg.Listeners.TLS.KeyFile,
			ClientCAFile: rig.WriteFile(t, "admins.pem", tt.admins),
		}
		s, err := connector.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Check(); (err != nil) != tt.wantError {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
