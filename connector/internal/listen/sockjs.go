package listen

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/stompws"
)

const (
	// maxSessionIDLen is the maximum length, in bytes, of the session ID that a client chooses.
	maxSessionIDLen = 128
	// maxClosedSessions and closedSessionTTL limit how many closed sessions the server remembers, and for how long. A
	// closed session is remembered because its client may still have requests in flight.
	maxClosedSessions = 1_024
	closedSessionTTL  = 5 * time.Second
)

// SockJSConfig configures a SockJS server.
type SockJSConfig struct {
	// Origins decides which web pages may connect.
	Origins Origins
	// MaxWebSocketFrameBytes is the maximum size of an outgoing WebSocket frame in bytes, or 0 for no limit.
	MaxWebSocketFrameBytes int
	// StallTimeout is how long a session on an HTTP transport waits for its client before the session is aborted. It
	// applies when the client stops reading a response, and when the client does not send its next polling or streaming
	// request. It is required.
	StallTimeout time.Duration
	// IsAccepting reports whether new sessions may start. It is required.
	IsAccepting func() bool
	// OnNewSession is called for each new session and is required. It takes ownership of nc and must close it
	// eventually. OnNewSession is also responsible for limiting the number of sessions. upgrade is the WebSocket
	// handshake request, or nil for an HTTP transport (see TakeFirstSendRequest).
	OnNewSession func(nc net.Conn, upgrade *http.Request)
}

// SockJS serves the websocket, xhr-streaming, eventsource and xhr-polling transports of the SockJS protocol 0.3.3. Like
// Upgrade, it presents each session as a net.Conn. It has no goroutines besides those of its sessions, so it needs no
// Close. It is safe for concurrent use.
type SockJS struct {
	cfg SockJSConfig

	mu       sync.Mutex
	sessions map[string]*httpSession // guarded by mu; by session ID
	// closedSessions lists the entries of the sessions map that have been closed, oldest first. It is guarded by mu.
	closedSessions []closedSession
}

type closedSession struct {
	id       string
	closedAt time.Time
}

// NewSockJS returns a SockJS server with no sessions.
func NewSockJS(cfg SockJSConfig) *SockJS {
	return &SockJS{cfg: cfg, sessions: make(map[string]*httpSession)}
}

// Serve handles a request. path is the URL path without the SockJS prefix. Serve always writes the response. It returns
// an error only to report a refused origin or a failed WebSocket handshake.
func (s *SockJS) Serve(w http.ResponseWriter, r *http.Request, path string) error {
	if r.ContentLength != 0 {
		// net/http waits for the request body even if the handler does not read it, so limit how long the client may
		// take to send it. The error is ignored, because a host application's HTTP server may not support deadlines.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.cfg.StallTimeout))
	}
	id, endpoint := parseSockJSPath(path)
	// A WebSocket client that names another endpoint, usually the prefix itself, expects plain STOMP there.
	if endpoint == "" || endpoint != "websocket" && stompws.AsksForUpgrade(r) {
		return RefusePath(w, r)
	}
	if !s.checkOrigin(w, r) {
		return refuseOrigin(w, r)
	}
	if !checkMethod(w, r, endpoint) {
		return handshakeError(r, fmt.Errorf("method %s is not allowed", r.Method))
	}
	switch endpoint {
	case "greeting":
		_, _ = io.WriteString(w, "Welcome to SockJS!\n") // Fails only if the client is gone.
	case "info":
		if s.checkAccepting(w) {
			w.Header().Set("Content-Type", "application/json; charset=UTF-8")
			_, _ = fmt.Fprintf(w, `{"websocket":true,"origins":["*:*"],"cookie_needed":false,"entropy":%d}`, rand.Uint32()) //nolint:gosec // No client uses it.
		}
	case "websocket":
		if !s.cfg.IsAccepting() {
			return RefuseUnavailable(w)
		}
		upgradeTransport := upgradeSockJS
		if id == "" {
			upgradeTransport = upgrade // The path /websocket carries plain STOMP.
		}
		nc, err := upgradeTransport(w, r, stompws.Options{MaxFrameSize: s.cfg.MaxWebSocketFrameBytes})
		if err != nil {
			return err
		}
		s.cfg.OnNewSession(nc, r)
	case "xhr_send":
		if c, _ := s.findOrCreateSession(id, nil); c != nil {
			c.serveSendingRequest(w, r)
		} else {
			http.NotFound(w, r)
		}
	default:
		s.serveReceivingRequest(w, r, id, httpTransports[endpoint])
	}
	return nil
}

// parseSockJSPath returns the session ID and the endpoint, such as "info" or "xhr_send", that a request path names. The
// endpoint is empty if the path is invalid. A session's path has the form /<server>/<session>/<transport>. The <server>
// element is meant for load balancers and is ignored.
func parseSockJSPath(path string) (id, endpoint string) {
	switch path {
	case "", "/":
		return "", "greeting"
	case "/info", "/websocket":
		return "", path[1:]
	}
	parts := strings.SplitN(path, "/", 4)
	if len(parts) < 4 || parts[0] != "" || parts[1] == "" || parts[2] == "" || len(parts[2]) > maxSessionIDLen || strings.Contains(path, ".") {
		return "", ""
	}
	if endpoint = parts[3]; endpoint != "websocket" && endpoint != "xhr_send" && httpTransports[endpoint] == nil {
		return "", ""
	}
	return strings.Clone(parts[2]), endpoint
}

// checkOrigin reports whether the request's origin is allowed. If so, it sets the CORS and caching headers that every
// response carries.
func (s *SockJS) checkOrigin(w http.ResponseWriter, r *http.Request) bool {
	origin := r.Header.Get("Origin")
	// A browser sends no Origin header when another site loads this URL as an image or links to it. Recognize such
	// requests by their Sec-Fetch-Site header, so that they are refused too.
	isCrossSite := origin == "" && strings.HasSuffix(r.Header.Get("Sec-Fetch-Site"), "-site")
	if isCrossSite || !s.cfg.Origins.IsAllowed(r) {
		return false
	}
	h := w.Header()
	if origin != "" {
		h.Set("Access-Control-Allow-Origin", origin)
		h.Set("Access-Control-Allow-Credentials", "true")
	}
	h.Add("Vary", "Origin")
	h.Set("Cache-Control", "no-store, no-cache, no-transform, must-revalidate, max-age=0")
	h.Set("Content-Type", "text/plain; charset=UTF-8")
	h.Set("X-Content-Type-Options", "nosniff")
	return true
}

// checkMethod reports whether the request uses the HTTP method that the endpoint expects. If not, checkMethod writes
// the response. An OPTIONS request gets a CORS preflight response, and any other request gets 405.
func checkMethod(w http.ResponseWriter, r *http.Request, endpoint string) bool {
	method, h := http.MethodGet, w.Header()
	if strings.HasPrefix(endpoint, "xhr") {
		method = http.MethodPost
	}
	switch r.Method {
	case method:
		return true
	case http.MethodOptions:
		h.Set("Access-Control-Allow-Methods", "OPTIONS, "+method)
		h.Set("Access-Control-Max-Age", "31536000")
		if requestedHeaders := r.Header.Get("Access-Control-Request-Headers"); requestedHeaders != "" {
			h.Set("Access-Control-Allow-Headers", requestedHeaders)
		}
		w.WriteHeader(http.StatusNoContent)
	default:
		h.Set("Allow", "OPTIONS, "+method)
		w.WriteHeader(http.StatusMethodNotAllowed)
	}
	return false
}

// checkAccepting reports whether new sessions may start. If not, it responds with 503.
func (s *SockJS) checkAccepting(w http.ResponseWriter) bool {
	isAccepting := s.cfg.IsAccepting()
	if !isAccepting {
		_ = RefuseUnavailable(w) // Only the refusal of a WebSocket handshake is logged.
	}
	return isAccepting
}

// serveReceivingRequest handles a polling or streaming request, whose response carries frames to the client. The
// client's first such request creates the session.
func (s *SockJS) serveReceivingRequest(w http.ResponseWriter, r *http.Request, id string, transport *httpTransport) {
	c, created := s.findOrCreateSession(id, nil)
	if c == nil {
		if !s.checkAccepting(w) {
			return
		}
		c, created = s.findOrCreateSession(id, r)
	}
	if created {
		s.cfg.OnNewSession(c, nil)
	}
	c.serveReceivingRequest(w, r, transport)
}

// findOrCreateSession returns the session with the given ID. If there is none and firstRequest is not nil, it creates
// one.
func (s *SockJS) findOrCreateSession(id string, firstRequest *http.Request) (c *httpSession, created bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pruneClosedSessions()
	if c = s.sessions[id]; c != nil || firstRequest == nil {
		return c, false
	}
	c = newHTTPSession(firstRequest, s.cfg.StallTimeout, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.closedSessions = append(s.closedSessions, closedSession{id, time.Now()})
		s.pruneClosedSessions()
	})
	s.sessions[id] = c
	return c, true
}

// pruneClosedSessions removes the closed sessions that are too old or exceed maxClosedSessions. The caller holds s.mu.
func (s *SockJS) pruneClosedSessions() {
	for len(s.closedSessions) > maxClosedSessions || len(s.closedSessions) > 0 && time.Since(s.closedSessions[0].closedAt) > closedSessionTTL {
		delete(s.sessions, s.closedSessions[0].id)
		s.closedSessions = s.closedSessions[1:]
	}
}

// IsSockJS reports whether nc is a SockJS session, on any transport.
func IsSockJS(nc net.Conn) bool {
	switch nc.(type) {
	case *sockJSWebSocket, *httpSession:
		return true
	}
	return false
}

// TakeFirstSendRequest returns the first HTTP request in which the client of a SockJS session sent data. It returns nil
// on later calls, and if nc is not a SockJS session on an HTTP transport.
//
// Use the cookies of the returned request to authenticate the client. Do not use the earlier request that created the
// session, because it can be forged. Any web page can make a browser send that request, without an Origin header and
// with a session ID that the page chose.
func TakeFirstSendRequest(nc net.Conn) *http.Request {
	c, ok := nc.(*httpSession)
	if !ok {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.firstSendRequest
	c.firstSendRequest = nil
	return r
}
