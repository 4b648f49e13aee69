package connector

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

// listenSpec is what a listener of the configuration listens on.
type listenSpec struct {
	name string
	config.Listener
	files   listen.TLSFiles // none: without TLS
	layered bool            // STOMP goes over TLS or WebSocket
}

func tlsSocket(l config.TLSListener) listenSpec {
	return listenSpec{
		name:     "tls",
		Listener: config.Listener{Address: l.Address, Optional: l.Optional, ProxyProtocol: l.ProxyProtocol},
		files:    listen.TLSFiles{Certificate: l.CertFile, Key: l.KeyFile, ClientCA: l.ClientCAFile},
		layered:  true,
	}
}

func wsSocket(name string, l config.WSListener) listenSpec {
	return listenSpec{
		name:     name,
		Listener: config.Listener{Address: l.Address, Optional: l.Optional, ProxyProtocol: l.ProxyProtocol},
		files:    listen.TLSFiles{Certificate: l.CertFile, Key: l.KeyFile},
		layered:  true,
	}
}

func adminSocket(l config.AdminListener) listenSpec {
	return listenSpec{
		name:     "admin",
		Listener: config.Listener{Address: l.Address, Optional: l.Optional, ProxyProtocol: l.ProxyProtocol},
		files:    listen.TLSFiles{Certificate: l.CertFile, Key: l.KeyFile, ClientCA: l.ClientCAFile, ClientCertOptional: true},
	}
}

// bind opens a socket, with TLS where it has a certificate.
func (s *Server) bind(at listenSpec) (net.Listener, error) {
	log := s.log.With("listener", at.name)
	about := func(nc net.Conn) *slog.Logger { return s.env.Logs.LogLimiter.Logger(log, socket.RemoteIP(nc)) }
	var secure *listen.TLS
	if at.files.Certificate != "" {
		var err error
		if secure, err = listen.NewTLS(at.files, log, about); err != nil {
			return nil, fmt.Errorf("listeners.%s: %w", at.name, err)
		}
	}
	l, err := net.Listen("tcp", at.Address)
	if err != nil {
		return nil, fmt.Errorf("listeners.%s.address: %w; choose another with --listeners-%s-address", at.name, err, at.name)
	}
	if len(at.ProxyProtocol) > 0 {
		l = listen.Proxied(l, networks(at.ProxyProtocol), about)
	}
	if at.layered {
		l = listen.WithStallTimeout(l, s.cfg.Limits.WriteStall)
	}
	if secure == nil {
		return l, nil
	}
	s.mu.Lock()
	s.certificates = append(s.certificates, secure)
	s.mu.Unlock()
	return secure.Listen(l), nil
}

// networks are those of a list that is valid.
func networks(list []string) []netip.Prefix {
	all := make([]netip.Prefix, len(list))
	for i, text := range list {
		all[i] = netip.MustParsePrefix(text)
	}
	return all
}

// reloadCertificates reads the certificates again, as the Server does by itself within seconds after a file has changed.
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
