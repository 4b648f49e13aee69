package interop_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-stomp/stomp/v3"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestReportCertificatesOfClients checks that go-stomp, stomp.py and stompit can use a listener that requires client
// certificates, and are authorized as the identity in their certificate. A client without a certificate is
// rejected, and the server logs the reason.
// Regression test for stomp/stomp-spec#40.
func TestReportCertificatesOfClients(t *testing.T) {
	t.Parallel()
	modulesDir := requireNode(t)
	caFile := rig.WriteFile(t, "authority.pem", string(rig.Authority().PEM()))
	cert, key := rig.Authority().ServerCertFiles(t)
	clientCert, clientKey := rig.WriteKeyPair(t, rig.Authority().ClientCert(t, "spiffe://example.org/billing", time.Now().Add(time.Hour)))
	policyFile := rig.WriteFile(t, "policy.csv", "p, spiffe://example.org/billing, queues, billing, *, allow\n")
	srv := testserver.Start(t, "--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert,
		"--listeners-tcp-address", "off", "--listeners-ws-address", "off",
		"--nats-embedded-config-file", rig.WriteFile(t, "nats.conf", "authorization { token: secret }"),
		"--listeners-tls-key-file", key, "--listeners-tls-client-ca-file", caFile, "--authz-policy", policyFile)
	host, port, _ := strings.Cut(srv.TLSAddr, ":")
	run := func(name string, args ...string) error {
		ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
		defer cancel()
		out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
		if err != nil {
			t.Logf("%s: %v\n%s", filepath.Base(name), err, out)
		}
		return err
	}
	requireStompPy(t)
	const rejectionReason = "client didn't provide a certificate"
	for name, send := range map[string]func(certAndKey ...string) error{
		"go-stomp": func(certAndKey ...string) error { return sendWithGoStomp(caFile, srv.TLSAddr, certAndKey...) },
		"stomp.py": func(certAndKey ...string) error {
			return run(pythonPath, append([]string{"-B", "testdata/certificate.py", host, port, "/queue/billing", caFile}, certAndKey...)...)
		},
		"stompit": func(certAndKey ...string) error {
			return run("node", append([]string{jsDir + "/certificate.mjs", modulesDir, host, port, "/queue/billing", caFile}, certAndKey...)...)
		},
	} {
		rejectionsBefore := strings.Count(srv.Log(), rejectionReason)
		if err := send(); err == nil {
			t.Errorf("%s: the server accepted a message from a client without a certificate", name)
		}
		poll.True(t, "the reason for the refusal of "+name+" in the log", func() bool { return strings.Count(srv.Log(), rejectionReason) > rejectionsBefore })
		if err := send(clientCert, clientKey); err != nil {
			t.Errorf("%s: with a certificate: %v", name, err)
		}
	}
	_, js := natstest.Connect(t, strings.Replace(srv.NATSURL, "//", "//secret@", 1))
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	name, err := js.StreamNameBySubject(ctx, "stomp.queue.billing")
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(ctx, name)
	if err != nil {
		t.Fatal(err)
	}
	if got := stream.CachedInfo().State.Msgs; got != 3 {
		t.Errorf("%d messages are stored, want 3", got)
	}
}

// sendWithGoStomp sends a message over TLS and waits for its receipt. certAndKey is either empty or the paths of the
// client's certificate and key.
func sendWithGoStomp(caFile, address string, certAndKey ...string) error {
	caPEM, err := os.ReadFile(caFile)
	if err != nil {
		return err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	config.RootCAs.AppendCertsFromPEM(caPEM)
	if len(certAndKey) > 0 {
		keyPair, err := tls.LoadX509KeyPair(certAndKey[0], certAndKey[1])
		if err != nil {
			return err
		}
		config.Certificates = []tls.Certificate{keyPair}
	}
	socket, err := tls.DialWithDialer(&net.Dialer{Timeout: poll.Timeout}, "tcp", address, config)
	if err != nil {
		return err
	}
	defer socket.Close()
	c, err := stomp.Connect(socket)
	if err != nil {
		return err
	}
	if err := c.Send("/queue/billing", "text/plain", []byte("from go-stomp"), stomp.SendOpt.Receipt); err != nil {
		return err
	}
	return c.Disconnect()
}
