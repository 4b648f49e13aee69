package connector

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
)

// maxHandshake is the octets of a WebSocket handshake's HTTP headers; cookies and tokens are among them.
const maxHandshake = 64 << 10

// acceptPause is the pause after a failed accept, for example when the process has run out of file descriptors.
const acceptPause = 50 * time.Millisecond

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
		handler, err := s.guarded(s.operator.Handler())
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
		s.sessions.Admit(nc, r)
	})
}

// welcomes says whether clients may come.
func (s *Server) welcomes() bool { return s.running() && !s.env.Draining.Load() }

// logAbout is the log for what a request causes.
func (s *Server) logAbout(r *http.Request) *slog.Logger {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // Not valid for a listener of the program without addresses.
	return s.env.Logs.LogLimiter.Logger(s.log, from.Addr()).With("remote", r.RemoteAddr)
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

// accept serves the clients of one listener until it is closed.
func (s *Server) accept(l net.Listener) {
	for {
		nc, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			s.env.Logs.LogLimiter.Logger(s.log, netip.Addr{}).Error("accept failed", "err", err)
			time.Sleep(acceptPause)
			continue
		}
		s.sessions.Admit(nc, nil)
	}
}

// served is the name of the listeners that a host program brought.
const served = "program"

// Serve accepts STOMP connections on a listener of the host program, plain or TLS, until Shutdown, which closes l, or
// until the program closes it. It returns ErrStopped after Shutdown, and at once when the Server does not run; else the
// reason why l ended. limits.connections counts these connections too; allow_insecure does not apply: whom the listener
// lets in is the program's decision.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if !s.running() {
		s.mu.Unlock()
		_ = l.Close() // Nobody else would.
		return ErrStopped
	}
	s.listeners = append(s.listeners, listener{served, l})
	s.wg.Add(1)
	s.mu.Unlock()
	defer s.wg.Done()
	s.accept(l)
	if s.env.Stopping.Load() {
		return ErrStopped
	}
	return net.ErrClosed
}
