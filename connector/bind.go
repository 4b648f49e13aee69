package connector

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"

	"github.com/natstomp/natstomp/bridge/network"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/gateway"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

// listenSpec describes the socket of a configured listener.
type listenSpec struct {
	name string
	config.Listener
	tlsFiles listen.TLSFiles // empty for a listener without TLS
	natsInfo func() string   // see listen.TLS.NATSInfo
	// needsWriteStallTimeout is true for TLS and WebSocket listeners. Their underlying TCP sockets are wrapped so that
	// a write fails if it blocks for longer than limits.write_stall.
	needsWriteStallTimeout bool
	// whileServing may be nil. It is called with the bound address before serving starts. It returns a cleanup
	// function, which is called after serving ends.
	whileServing func(address net.Addr) (cleanup func())
}

func tlsListenSpec(name string, l config.TLSListener) listenSpec {
	return listenSpec{
		name:                   name,
		Listener:               config.Listener{Address: l.Address, ProxyProtocol: l.ProxyProtocol},
		tlsFiles:               listen.TLSFiles{Certificate: l.CertFile, Key: l.KeyFile, ClientCA: l.ClientCAFile},
		needsWriteStallTimeout: l.CertFile != "",
	}
}

func (s *Server) natsListenSpec() listenSpec {
	spec := tlsListenSpec("nats", s.cfg.Listeners.NATS)
	spec.natsInfo = func() string { return gateway.Info(s.env.MaxBodyBytes.Load(), true) }
	return spec
}

func wsListenSpec(l config.WSListener) listenSpec {
	return listenSpec{
		name:                   "ws",
		Listener:               config.Listener{Address: l.Address, ProxyProtocol: l.ProxyProtocol},
		needsWriteStallTimeout: true,
	}
}

func wssListenSpec(l config.WSSListener) listenSpec {
	return listenSpec{
		name:                   "wss",
		Listener:               config.Listener{Address: l.Address, ProxyProtocol: l.ProxyProtocol},
		tlsFiles:               listen.TLSFiles{Certificate: l.CertFile, Key: l.KeyFile},
		needsWriteStallTimeout: true,
	}
}

func adminListenSpec(l config.AdminListener) listenSpec {
	return listenSpec{
		name:     "admin",
		Listener: config.Listener{Address: l.Address, ProxyProtocol: l.ProxyProtocol},
		tlsFiles: listen.TLSFiles{
			Certificate: l.CertFile, Key: l.KeyFile, ClientCA: l.ClientCAFile, ClientCertOptional: true,
		},
	}
}

// bindSocket opens the TCP socket for spec. It adds the limit on connections that have not logged in and, depending on
// spec, PROXY protocol parsing, a timeout for blocked writes (limits.write_stall) and TLS.
func (s *Server) bindSocket(spec listenSpec) (net.Listener, error) {
	log := s.log.With("listener", spec.name)
	loggerForConn := func(nc net.Conn) *slog.Logger { return s.env.Logs.LogLimiter.Logger(log, socket.RemoteIP(nc)) }
	var serverTLS *listen.TLS
	if spec.tlsFiles.Certificate != "" {
		var err error
		if serverTLS, err = listen.NewTLS(spec.tlsFiles, log, loggerForConn); err != nil {
			return nil, fmt.Errorf("listeners.%s: %w", spec.name, err)
		}
	}
	l, err := network.Listen(spec.Address)
	if err != nil {
		return nil, fmt.Errorf("listeners.%s.address: %w; choose another address with --listeners-%s-address",
			spec.name, err, spec.name)
	}
	if s.broker.IsCluster() && spec.name != "admin" {
		l = s.pauseUntilClusterIsReady(l, spec.name)
	}
	l = s.sessions.LimitPending(l)
	if len(spec.ProxyProtocol) > 0 {
		l = listen.WithProxyProtocol(l, mustParseNetworks(spec.ProxyProtocol), loggerForConn)
	}
	if spec.needsWriteStallTimeout {
		l = listen.WithStallTimeout(l, s.cfg.Limits.WriteStall)
	}
	if serverTLS == nil {
		return l, nil
	}
	s.mu.Lock()
	s.certificates = append(s.certificates, listenerTLS{spec.name, serverTLS})
	s.mu.Unlock()
	serverTLS.NATSInfo = spec.natsInfo
	return serverTLS.Listen(l), nil
}

// mustParseNetworks parses a list of CIDR prefixes that has already been validated. It panics on an invalid entry.
func mustParseNetworks(cidrs []string) []netip.Prefix {
	prefixes := make([]netip.Prefix, len(cidrs))
	for i, cidr := range cidrs {
		prefixes[i] = netip.MustParsePrefix(cidr)
	}
	return prefixes
}
