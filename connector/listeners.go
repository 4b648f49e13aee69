package connector

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
)

// maxHandshake is the octets of a WebSocket handshake's HTTP headers; cookies and tokens are among them.
const maxHandshake = 64 << 10

// listener is an open socket of the configuration.
type listener struct {
	name string
	net.Listener
}

// listen opens all listeners that are configured and built.
func (s *Server) listen() error {
	var errs []error
	l := s.cfg.Listeners
	if on(l.TCP.Address) {
		errs = append(errs, s.open(listenSpec{name: "tcp", Listener: l.TCP}, s.accept))
	}
	if on(l.TLS.Address) {
		errs = append(errs, s.open(tlsSocket(l.TLS), s.accept))
	}
	if on(l.WS.Address) {
		errs = append(errs, s.openHTTP(wsSocket("ws", l.WS), s.webSockets(l.WS)))
	}
	if on(l.WSS.Address) {
		errs = append(errs, s.openHTTP(wsSocket("wss", l.WSS), s.webSockets(l.WSS)))
	}
	if on(l.Admin.Address) {
		handler, err := s.guarded(s.admin())
		if err == nil {
			err = s.openHTTP(adminSocket(l.Admin), handler)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func on(address string) bool { return address != "" && address != "off" }

func (s *Server) open(at listenSpec, serve func(net.Listener)) error {
	l, err := s.bind(at)
	if err != nil {
		if at.Optional {
			s.log.Error("optional listener did not start", "listener", at.name, "err", err)
			return nil
		}
		return err
	}
	s.mu.Lock()
	s.listeners = append(s.listeners, listener{at.name, l})
	s.mu.Unlock()
	s.wg.Go(func() { serve(l) })
	return nil
}

func (s *Server) openHTTP(at listenSpec, handler http.Handler) error {
	h := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: s.cfg.Limits.ConnectTimeout,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    maxHandshake,
		ErrorLog:          slog.NewLogLogger(s.log.With("listener", at.name).Handler(), slog.LevelWarn),
	}
	s.mu.Lock()
	s.http = append(s.http, h)
	s.mu.Unlock()
	return s.open(at, func(l net.Listener) {
		if err := h.Serve(l); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.log.Error("listener failed", "listener", at.name, "err", err)
		}
	})
}

// webSockets serves a listener's paths.
func (s *Server) webSockets(l config.WSListener) http.Handler {
	mux := http.NewServeMux()
	for _, path := range l.Paths {
		mux.Handle(path, s.webSocket(l))
	}
	if on(l.SockJS) {
		handler := s.sockJSAt(l.SockJS, s.newSockJS(l))
		mux.Handle(l.SockJS+"/", handler)
		if !slices.Contains(l.Paths, l.SockJS) {
			mux.Handle(l.SockJS, handler)
		}
	}
	return mux
}

// WebSocket returns a handler that serves STOMP over WebSocket, for the mux of a host program. Which pages may connect
// says listeners.ws.origins, how large a frame may be listeners.ws.max_frame. The handler returns when the handshake is answered; the session then belongs to the Server.
// It answers 503 before Start and after Shutdown has begun.
func (s *Server) WebSocket() http.Handler { return s.webSocket(s.cfg.Listeners.WS) }

func (s *Server) webSocket(l config.WSListener) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.welcomes() {
			http.Error(w, "server is not running", http.StatusServiceUnavailable)
			return
		}
		nc, err := listen.Upgrade(w, r, l.Origins, int(l.MaxFrame))
		if err != nil {
			s.logAbout(r).Info("websocket handshake refused", "err", clienterr.Printable(err.Error()))
			return
		}
		s.admit(nc, s.handshakeOf(r))
	})
}

// welcomes says whether clients may come.
func (s *Server) welcomes() bool { return s.running() && !s.draining.Load() }

// logAbout is the log for what a request causes.
func (s *Server) logAbout(r *http.Request) *slog.Logger {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // Not valid for a listener of the program without addresses.
	return s.logLimiter.Logger(s.log, from.Addr()).With("remote", r.RemoteAddr)
}

// handshakeOf is what a login needs of a request, which may be nil.
func (s *Server) handshakeOf(r *http.Request) (h handshake) {
	if r == nil {
		return h
	}
	h.token = auth.Bearer(r, s.cfg.Auth.JWT.Cookie)
	if s.cfg.Hooks.Login != nil {
		h.request = r.WithContext(context.WithoutCancel(r.Context())) // Middleware may have put values there.
	}
	return h
}

// closeListeners closes those of the given names, and all without names.
func (s *Server) closeListeners(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		if len(names) == 0 || slices.Contains(names, l.name) {
			_ = l.Close() // It is closed either way.
		}
	}
	if len(names) == 0 {
		for _, h := range s.http {
			_ = h.Close() // See above.
		}
	}
}
