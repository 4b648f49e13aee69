package connector

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/stompws"
)

// hostAppListenerName is the name of the listeners that the host application passes to Serve.
const hostAppListenerName = "program"

// maxHTTPHeaderBytes limits the size of the headers of an HTTP request, including cookies and tokens.
const maxHTTPHeaderBytes = 64 << 10

// rejectedHandshakeMessage is the log message for a failed WebSocket handshake outside the SockJS prefix.
const rejectedHandshakeMessage = "rejected WebSocket handshake"

// acceptRetryDelay is the delay after a failed Accept, for example when the process has run out of file descriptors.
const acceptRetryDelay = 50 * time.Millisecond

// namedListener is an open listener with its name: the key under listeners in the configuration, or
// hostAppListenerName.
type namedListener struct {
	name string
	net.Listener
}

// openListeners opens all enabled listeners and starts serving them. It returns the joined errors of the listeners that
// failed to open.
func (s *Server) openListeners() error {
	var errs []error
	cfg := s.cfg.Listeners
	serveSTOMP := func(l net.Listener) { s.acceptLoop(l, session.STOMP) }
	if isEnabled(cfg.TCP.Address) {
		errs = append(errs, s.openListener(listenSpec{name: "tcp", Listener: cfg.TCP}, serveSTOMP))
	}
	if isEnabled(cfg.TLS.Address) {
		errs = append(errs, s.openListener(tlsListenSpec("tls", cfg.TLS), serveSTOMP))
	}
	if isEnabled(cfg.WS.Address) {
		errs = append(errs, s.openHTTPListener(wsListenSpec(cfg.WS), s.newWebSocketMux()))
	}
	if isEnabled(cfg.WSS.Address) {
		errs = append(errs, s.openHTTPListener(wssListenSpec(cfg.WSS), s.newWebSocketMux()))
	}
	if isEnabled(cfg.NATS.Address) {
		errs = append(errs, s.openListener(s.natsListenSpec(), func(l net.Listener) { s.acceptLoop(l, session.NATS) }))
	}
	if isEnabled(cfg.Admin.Address) {
		errs = append(errs, s.openAdminListener())
	}
	return errors.Join(errs...)
}

// isEnabled reports whether an address or path setting is in use, that is, neither empty nor "off".
func isEnabled(address string) bool { return address != "" && address != "off" }

// openListener binds the socket for spec and runs serve in a new goroutine. If an optional listener cannot be bound,
// the error is not returned, but logged and raised as a warning.
func (s *Server) openListener(spec listenSpec, serve func(net.Listener)) error {
	l, err := s.bindSocket(spec)
	if err != nil {
		if s.cfg.Listeners.Optional {
			s.log.Error("failed to start optional listener", "listener", spec.name, "err", err)
			s.bridge.Warnings.Raise(warning.FailedListener, spec.name,
				"the optional listener "+spec.name+" failed to start, and stays closed until the node restarts: "+err.Error())
			return nil
		}
		return err
	}
	s.mu.Lock()
	s.listeners = append(s.listeners, namedListener{spec.name, l})
	s.mu.Unlock()
	cleanup := func() {}
	if spec.whileServing != nil {
		cleanup = spec.whileServing(l.Addr())
	}
	s.wg.Go(func() {
		defer cleanup()
		serve(l)
	})
	return nil
}

// openHTTPListener is like openListener, but serves HTTP requests with handler.
func (s *Server) openHTTPListener(spec listenSpec, handler http.Handler) error {
	httpServer := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: s.cfg.Limits.ConnectTimeout,
		ConnContext:       httpConnContext,
		ConnState:         listen.ConnState,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    maxHTTPHeaderBytes,
		ErrorLog:          slog.NewLogLogger(s.log.With("listener", spec.name).Handler(), slog.LevelWarn),
	}
	s.mu.Lock()
	s.httpServers = append(s.httpServers, httpServer)
	s.mu.Unlock()
	return s.openListener(spec, func(l net.Listener) {
		if err := httpServer.Serve(l); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.log.Error("listener failed", "listener", spec.name, "err", err)
		}
	})
}

// httpConnContext stores in ctx what the HTTP handlers need to know about the socket of a request.
func httpConnContext(ctx context.Context, nc net.Conn) context.Context {
	if listen.IsProxied(nc) {
		ctx = admin.WithProxiedConn(ctx)
	}
	return listen.ConnContext(ctx, nc)
}

// newWebSocketMux returns the handler for the WebSocket and SockJS paths of a listener.
func (s *Server) newWebSocketMux() http.Handler {
	cfg := s.cfg.Listeners.WS
	mux := http.NewServeMux()
	for _, path := range cfg.Paths {
		mux.Handle(path, s.newWebSocketHandler(session.STOMP))
	}
	if isEnabled(s.cfg.Listeners.NATS.Address) {
		mux.Handle(config.NATSWebSocketPath, s.newWebSocketHandler(session.NATS))
	}
	if isEnabled(cfg.SockJS) {
		handler := s.newSockJSHandler(cfg.SockJS, s.newSockJS())
		mux.Handle(cfg.SockJS+"/", handler)
		if !slices.Contains(cfg.Paths, cfg.SockJS) {
			mux.Handle(cfg.SockJS, handler)
		}
	}
	if !slices.Contains(cfg.Paths, "/") {
		mux.Handle("/", s.logRejections(rejectedHandshakeMessage, listen.RefusePath))
	}
	return mux
}

// WebSocket returns a handler that serves STOMP over WebSocket, for use in the host application's HTTP server:
//
//	mux.Handle("/stomp", server.WebSocket())
//
// The settings listeners.ws.origins (which web pages may connect) and listeners.ws.max_frame (the maximum frame size)
// apply. The handler returns after the handshake, and the Server then owns the connection. It responds with status 503
// before Start, once Shutdown has begun, and after an operator has drained the node.
func (s *Server) WebSocket() http.Handler {
	return s.newWebSocketHandler(session.STOMP)
}

func (s *Server) newWebSocketHandler(protocol session.Protocol) http.Handler {
	options := stompws.Options{MaxFrameSize: int(s.cfg.Listeners.WS.MaxFrame), IsByteStream: protocol == session.NATS}
	return s.logRejections(rejectedHandshakeMessage, func(w http.ResponseWriter, r *http.Request) error {
		if !s.isAcceptingClients() {
			return listen.RefuseUnavailable(w)
		}
		nc, err := listen.Upgrade(w, r, s.allowedOrigins(), options)
		switch {
		case err != nil:
		case protocol == session.NATS:
			s.sessions.Admit(nc, protocol, r)
		default:
			s.admitHTTPClient(nc, r)
		}
		return err
	})
}

// logRejections returns a handler that calls serve, and logs its error with the given message.
func (s *Server) logRejections(message string, serve func(http.ResponseWriter, *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := serve(w, r); err != nil {
			s.requestLogger(r).Info(message, "err", clienterr.Printable(err.Error()))
		}
	})
}

// admitHTTPClient starts the session of a WebSocket or SockJS client, and logs what its handshake asked for in vain.
// handshake is nil if the client has no WebSocket.
func (s *Server) admitHTTPClient(nc net.Conn, handshake *http.Request) {
	// The offered names are not logged, because some clients pass a token as a subprotocol.
	if handshake != nil && handshake.Header.Get("Sec-WebSocket-Protocol") != "" && stompws.Subprotocol(handshake) == "" {
		s.requestLogger(handshake).Info("no common WebSocket subprotocol",
			"advice", "a browser closes such a connection; offer v12.stomp, or no subprotocol")
	}
	// Every browser offers compression, so this is not a compatibility warning, which "natstomp status" would list.
	if handshake != nil && strings.Contains(handshake.Header.Get("Sec-WebSocket-Extensions"), "deflate") {
		s.compressionWarningOnce.Do(func() {
			s.log.Warn("WebSocket compression is not supported",
				"advice", "clients that offer it work uncompressed; to save traffic, compress large bodies in the application")
		})
	}
	s.sessions.Admit(nc, session.STOMP, handshake)
}

// allowedOrigins returns the web pages that may connect to a listener.
func (s *Server) allowedOrigins() listen.Origins {
	// A page that must supply a password or a token itself can do no more than any other client.
	origins := listen.Origins{List: s.cfg.Listeners.WS.Origins, Default: listen.AnyOrigin}
	hasHook := s.cfg.Hooks.Login != nil
	if s.cfg.Auth.JWT.Cookie != "" || hasHook {
		// A browser sends cookies no matter which page connects, and a Login hook may rely on them too.
		origins.Default = listen.SameOrigin
	}
	origins.NeedsNoLogin = !hasHook && (s.cfg.Auth.Mode == "none" || s.cfg.Auth.DefaultUser != "")
	return origins
}

// isAcceptingClients reports whether the Server is running and has not been drained.
func (s *Server) isAcceptingClients() bool { return s.isRunning() && !s.env.Draining.Load() }

// requestLogger returns a logger for events caused by r. It is rate-limited per client address.
func (s *Server) requestLogger(r *http.Request) *slog.Logger {
	// Parsing fails if the host application serves HTTP on a non-IP listener, such as a Unix socket. The zero address
	// is then used for rate limiting.
	remoteAddr, _ := netip.ParseAddrPort(r.RemoteAddr)
	return s.env.Logs.LogLimiter.Logger(s.log, remoteAddr.Addr()).With("remote", r.RemoteAddr)
}

// closeListeners closes the listeners with the given names. Without arguments it closes all listeners and HTTP servers.
func (s *Server) closeListeners(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		if len(names) == 0 || slices.Contains(names, l.name) {
			_ = l.Close() // The listener is closed even if Close fails.
		}
	}
	if len(names) == 0 {
		for _, httpServer := range s.httpServers {
			_ = httpServer.Close() // The server is closed even if Close fails.
		}
	}
}

// acceptLoop accepts connections from l and starts a session for each, until l is closed.
func (s *Server) acceptLoop(l net.Listener, protocol session.Protocol) {
	for {
		nc, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			s.env.Logs.LogLimiter.Logger(s.log, netip.Addr{}).Error("failed to accept connection", "err", err)
			time.Sleep(acceptRetryDelay)
			continue
		}
		s.sessions.Admit(nc, protocol, nil)
	}
}

// Serve accepts STOMP connections on a listener supplied by the host application, with or without TLS. It blocks until
// Shutdown closes l or the caller does.
//
// Serve returns [ErrStopped] after Shutdown, and otherwise net.ErrClosed. If the Server is not running, it closes l and
// returns ErrStopped immediately.
//
// The connections count toward limits.connections. The allow_insecure check does not apply, so the caller is
// responsible for restricting access to l. As [net.Conn] requires, a connection must stay usable after a read deadline
// has expired. Unlike the configured listeners, l stays open while a cluster node has no majority, and CONNECT gets an
// ERROR.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if !s.isRunning() {
		s.mu.Unlock()
		// Serve takes ownership of the listener, so it closes the listener even when it returns an error.
		_ = l.Close()
		return ErrStopped
	}
	s.listeners = append(s.listeners, namedListener{hostAppListenerName, l})
	s.wg.Add(1)
	s.mu.Unlock()
	defer s.wg.Done()
	s.acceptLoop(l, session.STOMP)
	if s.env.Stopping.Load() {
		return ErrStopped
	}
	return net.ErrClosed
}
