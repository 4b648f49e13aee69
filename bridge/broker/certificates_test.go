package broker_test

import (
	"crypto/x509"
	"net"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestCertificateExpiries checks that the expiry times follow exactly those files that new connections read again.
func TestCertificateExpiries(t *testing.T) {
	t.Parallel()
	first, renewed := time.Date(2101, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2102, 1, 1, 0, 0, 0, 0, time.UTC)
	for section, wantCA := range map[string]time.Time{"cluster": first, "nats": renewed} {
		cert, key := rig.WriteKeyPair(t, rig.NewIssuer().Sign(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, first))
		cfg, options := testConfig(t), testOptions()
		if address := testnet.FreeAddresses(t, 1)[0]; section == "cluster" {
			options.Cluster = config.Cluster{
				Listen: address, Routes: []string{address}, TLS: config.ClusterTLS{CAFile: cert, CertFile: cert, KeyFile: key},
			}
		} else {
			cfg.URL, cfg.TLS = "tls://"+address, config.NATSTLS{CAFile: cert, CertFile: cert, KeyFile: key}
		}
		b, err := broker.Start(t.Context(), cfg, options)
		if err != nil {
			t.Fatal(err)
		}
		renewedCert, _ := rig.EncodeKeyPair(rig.NewIssuer().Sign(x509.Certificate{}, renewed))
		rig.ReplaceFile(t, cert, renewedCert)
		if got := b.CertificateExpiries(); !got[section+".tls.cert_file"].Equal(renewed) || !got[section+".tls.ca_file"].Equal(wantCA) {
			t.Errorf("%s: got %v", section, got)
		}
		stopBroker(t, b, nil)
	}
}
