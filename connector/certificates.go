package connector

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/connector/textfile"
)

// certificateWarningPeriod is how long before the expiry of a certificate the node raises a warning. deploy/alerts.yml
// has the same threshold.
const certificateWarningPeriod = 14 * 24 * time.Hour

// certificateCheckInterval is how often the node looks for unusable certificates.
const certificateCheckInterval = 2 * time.Second

// listenerTLS is the TLS configuration of the listener with the given name.
type listenerTLS struct {
	name string
	*listen.TLS
}

// reloadCertificates rereads the TLS certificates of all listeners. The listeners also do this automatically within
// seconds of a file change.
func (s *Server) reloadCertificates() error {
	s.mu.Lock()
	certificates := s.certificates
	s.mu.Unlock()
	var errs []error
	for _, c := range certificates {
		errs = append(errs, c.Reload())
	}
	return errors.Join(errs...)
}

// certificateExpiries returns when each certificate in use expires, by the setting that names it. NATS must have been
// started.
func (s *Server) certificateExpiries() map[string]time.Time {
	expiries := s.broker.CertificateExpiries()
	s.mu.Lock()
	certificates := s.certificates
	s.mu.Unlock()
	for _, c := range certificates {
		prefix := "listeners." + c.name
		expiries[prefix+".cert_file"], expiries[prefix+".client_ca_file"] = c.Expiries()
	}
	maps.DeleteFunc(expiries, func(_ string, expiry time.Time) bool { return expiry.IsZero() })
	return expiries
}

// expiringCertificates returns the texts of the warnings of the kind warning.ExpiringCertificate, by key.
func (s *Server) expiringCertificates() map[string]string {
	textByKey := map[string]string{}
	for setting, expiry := range s.certificateExpiries() {
		if timeLeft := time.Until(expiry); timeLeft < certificateWarningPeriod {
			verb := "expires"
			if timeLeft < 0 {
				verb = "expired"
			}
			textByKey[setting] = fmt.Sprintf("the certificate in %s %s at %s; renew it", setting, verb, expiry.UTC().Format(time.RFC3339))
		}
	}
	return textByKey
}

// watchCertificates updates the warnings until ctx is done, so that an unusable certificate is logged even if no
// operator asks for them.
func (s *Server) watchCertificates(ctx context.Context) {
	for {
		select {
		case <-time.After(certificateCheckInterval):
			s.currentWarnings()
		case <-ctx.Done():
			return
		}
	}
}

// unusableCertificates returns the texts of the warnings of the kind warning.UnusableCertificate, by key.
func (s *Server) unusableCertificates() map[string]string {
	textByKey := map[string]string{}
	if err := broker.CheckClusterTLS(s.cfg.Cluster); err != nil {
		textByKey["cluster.tls"] = "cluster.tls: " + err.Error()
	}
	if err := s.checkAuthorities(); err != nil {
		textByKey["authorities"] = err.Error()
	}
	return textByKey
}

// checkAuthorities returns an error if a client's certificate would also admit it as an administrator or as a node.
func (s *Server) checkAuthorities() error {
	const format = "%s also trusts the certificates of clients (%s), which would give them full access; use a separate authority%s"
	for _, file := range resolve.ClientCAFiles(s.cfg.Listeners) {
		if l := s.cfg.Listeners.Admin; isEnabled(l.Address) && sharesAuthority(l.ClientCAFile, file) {
			return fmt.Errorf(format, "listeners.admin.client_ca_file", file, "")
		}
		if c := s.cfg.Cluster; c.Token == "" && sharesAuthority(c.TLS.CAFile, file) {
			return fmt.Errorf(format, "cluster.tls.ca_file", file, ", or set cluster.token")
		}
	}
	return nil
}

// sharesAuthority reports whether two files have authorities with the same key, or of which one has signed the other.
func sharesAuthority(file, otherFile string) bool {
	hasSigned := func(issuer, c *x509.Certificate) bool {
		return bytes.Equal(c.RawIssuer, issuer.RawSubject) && c.CheckSignatureFrom(issuer) == nil
	}
	others := readCertificates(otherFile)
	for _, a := range readCertificates(file) {
		for _, b := range others {
			if bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) || hasSigned(a, b) || hasSigned(b, a) {
				return true
			}
		}
	}
	return false
}

// readCertificates returns the valid certificates in a PEM file.
func readCertificates(path string) (certificates []*x509.Certificate) {
	text, _ := textfile.ReadPEM(path) // The listener that uses the file reports the error.
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates = append(certificates, c)
		}
	}
	return certificates
}
