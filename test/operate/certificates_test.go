package operate_test

import (
	"crypto/x509"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// certificateFiles returns the files of a new certificate that expires at notAfter.
func certificateFiles(t *testing.T, notAfter time.Time) (cert, key string) {
	return rig.WriteKeyPair(t, rig.NewIssuer().Sign(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, notAfter))
}

// waitForExpiry waits until the metric of a setting's certificate has the given time.
func (n *node) waitForExpiry(setting string, want time.Time) {
	n.t.Helper()
	n.waitForMetrics(map[string]string{
		`natstomp_certificate_expiry_timestamp_seconds{setting="` + setting + `"}`: strconv.FormatFloat(float64(want.Unix()), 'g', -1, 64),
	})
}

// TestExpiringCertificate checks the metrics and the warning before and after a listener's certificate is renewed.
func TestExpiringCertificate(t *testing.T) {
	t.Parallel()
	tomorrow, nextMonth, nextYear := time.Now().AddDate(0, 0, 1), time.Now().AddDate(0, 1, 0), time.Now().AddDate(1, 0, 0)
	cert, key := certificateFiles(t, tomorrow)
	otherCert, otherKey := certificateFiles(t, nextMonth)
	n := &node{testserver.Start(t, "--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert,
		"--listeners-tcp-address", "off", "--listeners-ws-address", "off", "--nats-embedded-listen", "off",
		"--listeners-tls-key-file", key, "--listeners-tls-client-ca-file", otherCert, "--nats-embedded-config-file",
		rig.WriteFile(t, "nats.conf", "tls { cert_file: '"+otherCert+"', key_file: '"+otherKey+"' }")), t}
	n.waitForExpiry("listeners.tls.cert_file", tomorrow)
	n.waitForExpiry("listeners.tls.client_ca_file", nextMonth)
	n.waitForExpiry("nats.embedded.config_file", nextMonth)
	if out, err := n.tryRun("status"); !isUnhealthyExit(err) || !strings.Contains(out, "the certificate in listeners.tls.cert_file expires at") {
		t.Errorf("status: got %v, %s", err, out)
	}

	newCert, newKey := rig.EncodeKeyPair(rig.NewIssuer().Sign(x509.Certificate{}, nextYear))
	rig.ReplaceFile(t, cert, newCert)
	rig.ReplaceFile(t, key, newKey)
	n.waitForExpiry("listeners.tls.cert_file", nextYear)
	n.run("status")
}

// TestUnusableCertificate checks the warnings about files with which a running node could not start again.
func TestUnusableCertificate(t *testing.T) {
	t.Parallel()
	issuer := rig.NewIssuer()
	cert, key := issuer.ServerCertFiles(t)
	nodes := testserver.StartCluster(t, "--cluster-tls-ca-file", rig.WriteFile(t, "ca.pem", string(issuer.PEM())),
		"--cluster-tls-cert-file", cert, "--cluster-tls-key-file", key)
	n := &node{nodes[0], t}
	renew := func(usages ...x509.ExtKeyUsage) {
		template := x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: usages}
		newCert, newKey := rig.EncodeKeyPair(issuer.Sign(template, time.Now().Add(time.Hour)))
		rig.ReplaceFile(t, cert, newCert)
		rig.ReplaceFile(t, key, newKey)
	}
	renew(x509.ExtKeyUsageServerAuth)
	n.WaitForLog(t, "unusable_certificate")
	if out, err := n.tryRun("status"); !isUnhealthyExit(err) || !strings.Contains(out, "incompatible key usage") {
		t.Errorf("status: got %v, %s", err, out)
	}
	renew(x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
	n.waitForMetrics(map[string]string{`natstomp_warnings{kind="unusable_certificate"}`: "0"})
}

// TestSharedAuthorityWarning adds the authority of the clients to that of the nodes while a node runs.
func TestSharedAuthorityWarning(t *testing.T) {
	t.Parallel()
	issuer, routes := rig.NewIssuer(), testnet.FreeAddresses(t, 3)
	cert, key := issuer.ServerCertFiles(t)
	nodeCA, clientCA := rig.WriteFile(t, "ca.pem", string(issuer.PEM())), rig.NewIssuer().PEM()
	s := testserver.StartWithoutWaiting(t, "--cluster-listen", routes[0], "--cluster-routes", strings.Join(routes, ","),
		"--cluster-tls-ca-file", nodeCA, "--cluster-tls-cert-file", cert, "--cluster-tls-key-file", key,
		"--listeners-tcp-address", "off", "--listeners-ws-address", "off", "--nats-embedded-listen", "off",
		"--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert, "--listeners-tls-key-file", key,
		"--listeners-tls-client-ca-file", rig.WriteFile(t, "ca.pem", string(clientCA)))
	rig.ReplaceFile(t, nodeCA, string(issuer.PEM())+string(clientCA))
	s.WaitForLog(t, "cluster.tls.ca_file also trusts the certificates of clients")
}

func TestLoneNodeNamesTokenAndTLS(t *testing.T) {
	t.Parallel()
	routes := testnet.FreeAddresses(t, 3)
	testserver.StartClusterNode(t, "a", routes[0], routes).WaitForLog(t, "the firewall, cluster.token and cluster.tls")
}
