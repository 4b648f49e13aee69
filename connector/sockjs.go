package connector

import (
	"net"
	"net/http"
	"strings"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
)

// SockJS returns a handler that serves STOMP over SockJS below the path prefix, for the mux of a host program and a page's new SockJS(url):
//
//	mux.Handle("/sockjs/", server.SockJS("/sockjs"))
//
// It has the transports websocket, xhr-streaming, eventsource and xhr-polling; without a WebSocket all requests of a session must come to
// the same node. Origins and 503 are as for WebSocket. A request may last as long as its session, so call Shutdown before that of the
// http.Server, which would wait for it.
func (s *Server) SockJS(prefix string) http.Handler { return s.sockJSAt(prefix, s.sockJS) }

// newSockJS returns what holds the sessions of one listener, or of the host program.
func (s *Server) newSockJS(l config.WSListener) *listen.SockJS {
	return listen.NewSockJS(listen.SockJSConfig{
		Origins: l.Origins, MaxFrame: int(l.MaxFrame), StallTimeout: s.cfg.Limits.WriteStall, IsAccepting: s.welcomes,
		Admit: func(nc net.Conn, upgrade *http.Request) { s.sessions.Admit(nc, upgrade) },
	})
}

func (s *Server) sockJSAt(prefix string, sessions *listen.SockJS) http.Handler {
	prefix = strings.TrimSuffix(prefix, "/")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, below := strings.CutPrefix(r.URL.Path, prefix)
		if !below {
			http.NotFound(w, r)
		} else if err := sessions.Serve(w, r, path); err != nil {
			s.logAbout(r).Info("sockjs request refused", "err", clienterr.Printable(err.Error()))
		}
	})
}
