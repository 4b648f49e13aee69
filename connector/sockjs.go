package connector

import (
	"net/http"
	"strings"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// SockJS returns a handler that serves STOMP over SockJS under the given path prefix, for use in the host application's
// HTTP server:
//
//	mux.Handle("/sockjs/", server.SockJS("/sockjs"))
//
// The supported transports are websocket, xhr-streaming, eventsource and xhr-polling. Except with websocket, all
// requests of a session must reach the same node. The handler checks origins and responds with status 503 in the same
// way as [Server.WebSocket].
//
// A request can last as long as its session. Call [Server.Shutdown] before you shut down the http.Server, which would
// otherwise wait for these requests.
func (s *Server) SockJS(prefix string) http.Handler { return s.newSockJSHandler(prefix, s.sockJS) }

// newSockJS creates the SockJS session table for one listener or for the host application's handler.
func (s *Server) newSockJS() *listen.SockJS {
	return listen.NewSockJS(listen.SockJSConfig{
		Origins: s.allowedOrigins(), MaxWebSocketFrameBytes: int(s.cfg.Listeners.WS.MaxFrame),
		StallTimeout: s.cfg.Limits.WriteStall,
		IsAccepting:  s.isAcceptingClients,
		OnNewSession: s.admitHTTPClient,
	})
}

// newSockJSHandler returns a handler that strips prefix from the request path and passes the request to sessions.
func (s *Server) newSockJSHandler(prefix string, sessions *listen.SockJS) http.Handler {
	prefix = strings.TrimSuffix(prefix, "/")
	return s.logRejections("rejected SockJS request", func(w http.ResponseWriter, r *http.Request) error {
		path, hasPrefix := strings.CutPrefix(r.URL.Path, prefix)
		if !hasPrefix {
			return listen.RefusePath(w, r)
		}
		return sessions.Serve(w, r, path)
	})
}
