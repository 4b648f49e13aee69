package connector

import (
	"errors"
	"fmt"

	"github.com/natstomp/natstomp/bridge/broker"
)

// Check reads the TLS files and the NATS settings, and returns the error that [Server.Start] would return because of
// them. It uses neither the data directory nor a port, so it can run while another Server has the same configuration.
// Start calls Check itself.
func (s *Server) Check() error {
	errs := []error{broker.Check(s.cfg.NATS, s.brokerOptions()), s.checkAuthorities()}
	l := s.cfg.Listeners
	for _, spec := range []listenSpec{tlsListenSpec("tls", l.TLS), s.natsListenSpec(), wssListenSpec(l.WSS), adminListenSpec(l.Admin)} {
		if isEnabled(spec.Address) && !l.Optional && spec.tlsFiles.Certificate != "" {
			if err := spec.tlsFiles.Check(); err != nil {
				errs = append(errs, fmt.Errorf("listeners.%s: %w", spec.name, err))
			}
		}
	}
	return errors.Join(errs...)
}
