package connector

import (
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// certificateWarningPeriod is how long before the expiry of a certificate the node raises a warning. deploy/alerts.yml
// has the same threshold.
const certificateWarningPeriod = 14 * 24 * time.Hour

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
