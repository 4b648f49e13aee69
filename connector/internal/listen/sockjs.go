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
)

const (
	// maxSessionID is the octets of the name that a client gives its session.
	maxSessionID = 128
	// maxEnded is how many sessions that have ended are remembered, and endedTime for how long: their clients may have requests on the way.
	maxEnded  = 1_024
	endedTime = 5 * time.Second
)

// SockJSConfig is what a SockJS works with.
type SockJSConfig struct {
	// Origins and MaxFrame are those of Upgrade.
	Origins  []string
	MaxFrame int
	// Stall is for how long a client without WebSocket may accept nothing, or have no request open that receives. Required.
	Stall time.Duration
	// Open says whether sessions may begin. Required.
	Open func() bool
	// Admit takes a session, and closes it in the end; how many there may be is its decision. upgrade is the request for the WebSocket,
	// nil without one: see TakeRequest. Required.
	Admit func(nc net.Conn, upgrade *http.Request)
}

// SockJS serves the transports websocket, xhr-streaming, eventsource and xhr-polling of the SockJS protocol 0.3.3, and makes a
// net.Conn of each session, as Upgrade does. Nothing of it outlasts these. It is safe for concurrent use.
type SockJS struct {
	cfg SockJSConfig

	mu       sync.Mutex
	sessions map[string]*httpSession // guarded by mu; by id
	ended    []endedSession          // guarded by mu; those of them that are closed, the oldest first
}

type endedSession struct {
	id string
	at time.Time
}

// NewSockJS returns a SockJS without sessions.
func NewSockJS(cfg SockJSConfig) *SockJS {
	return &SockJS{cfg: cfg, sessions: make(map[string]*httpSession)}
}

// Serve answers a request; path is what its own has behind the prefix. The error says why a page or a handshake was refused.
func (s *SockJS) Serve(w http.ResponseWriter, r *http.Request, path string) error {
	if r.ContentLength != 0 { // The server waits for a body that nobody reads.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.cfg.Stall)) // Not every one of a host program can.
	}
	id, kind := sockJSPath(path)
	if kind == "" {
		http.NotFound(w, r)
		return nil
	}
	if !s.allow(w, r) {
		return refuseOrigin(w)
	}
	if !methodFits(w, r, kind) {
		return nil
	}
	switch kind {
	case "greeting":
		_, _ = io.WriteString(w, "Welcome to SockJS!\n") // The client is gone.
	case "info":
		if s.open(w) {
			w.Header().Set("Content-Type", "application/json; charset=UTF-8")
			_, _ = fmt.Fprintf(w, `{"websocket":true,"origins":["*:*"],"cookie_needed":false,"entropy":%d}`, rand.Uint32()) //nolint:gosec // No client uses it.
		}
	case "websocket":
		if s.open(w) {
			nc, err := upgrade(w, r, s.cfg.MaxFrame, id != "")
			if err != nil {
				return err
			}
			s.cfg.Admit(nc, r)
		}
	case "xhr_send":
		if c, _ := s.session(id, nil); c != nil {
			c.serveSend(w, r)
		} else {
			http.NotFound(w, r)
		}
	default:
		s.receive(w, r, id, receivers[kind])
	}
	return nil
}

// sockJSPath tells what is asked for, and of which session; no kind: nothing that there is. The first part of
// /<server>/<session>/<transport> is for load balancers.
func sockJSPath(path string) (id, kind string) {
	switch path {
	case "", "/":
		return "", "greeting"
	case "/info", "/websocket":
		return "", path[1:]
	}
	parts := strings.SplitN(path, "/", 4)
	if len(parts) < 4 || parts[0] != "" || parts[1] == "" || parts[2] == "" || len(parts[2]) > maxSessionID || strings.Contains(path, ".") {
		return "", ""
	}
	if kind = parts[3]; kind != "websocket" && kind != "xhr_send" && receivers[kind] == nil {
		return "", ""
	}
	return strings.Clone(parts[2]), kind
}

// allow says whether the page may come, and if so sets the headers of every answer.
func (s *SockJS) allow(w http.ResponseWriter, r *http.Request) bool {
	origin := r.Header.Get("Origin")
	// What a page of another site fetches as an image, or links to, has no Origin.
	foreign := origin == "" && strings.HasSuffix(r.Header.Get("Sec-Fetch-Site"), "-site")
	if foreign || !OriginAllowed(r, s.cfg.Origins) {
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

// methodFits says whether the request is to be served; else it has been answered.
func methodFits(w http.ResponseWriter, r *http.Request, kind string) bool {
	method, h := http.MethodGet, w.Header()
	if strings.HasPrefix(kind, "xhr") {
		method = http.MethodPost
	}
	switch r.Method {
	case method:
		return true
	case http.MethodOptions:
		h.Set("Access-Control-Allow-Methods", "OPTIONS, "+method)
		h.Set("Access-Control-Max-Age", "31536000")
		if asked := r.Header.Get("Access-Control-Request-Headers"); asked != "" {
			h.Set("Access-Control-Allow-Headers", asked)
		}
		w.WriteHeader(http.StatusNoContent)
	default:
		h.Set("Allow", "OPTIONS, "+method)
		w.WriteHeader(http.StatusMethodNotAllowed)
	}
	return false
}

// open says whether sessions may begin; else the request has been answered.
func (s *SockJS) open(w http.ResponseWriter) bool {
	open := s.cfg.Open()
	if !open {
		http.Error(w, "server is not running", http.StatusServiceUnavailable)
	}
	return open
}

// receive serves a request for what is written to a session. The first one begins it.
func (s *SockJS) receive(w http.ResponseWriter, r *http.Request, id string, kind *receiver) {
	c, made := s.session(id, nil)
	if c == nil {
		if !s.open(w) {
			return
		}
		c, made = s.session(id, r)
	}
	if made {
		s.cfg.Admit(c, nil)
	}
	c.serveReceive(w, r, kind)
}

// session returns that of an id. If there is none, it makes one for the first request, unless that is nil.
func (s *SockJS) session(id string, first *http.Request) (c *httpSession, made bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget()
	if c = s.sessions[id]; c != nil || first == nil {
		return c, false
	}
	c = newHTTPSession(first, s.cfg.Stall, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.ended = append(s.ended, endedSession{id, time.Now()})
		s.forget()
	})
	s.sessions[id] = c
	return c, true
}

// forget drops the sessions that have ended long ago, or are too many. s.mu is held.
func (s *SockJS) forget() {
	for len(s.ended) > maxEnded || len(s.ended) > 0 && time.Since(s.ended[0].at) > endedTime {
		delete(s.sessions, s.ended[0].id)
		s.ended = s.ended[1:]
	}
}

// IsSockJS reports whether a connection is a session of SockJS, on whatever transport.
func IsSockJS(nc net.Conn) bool {
	if ws, ok := nc.(*webSocket); ok {
		return ws.sockJS != nil
	}
	_, ok := nc.(*httpSession)
	return ok
}

// TakeRequest returns, once, the request that has brought the first octets of a SockJS session without WebSocket; else nil. Its cookies say
// who the client is, not those of the request that began the session: any page can have a browser send that one, without Origin, for
// a session whose id it has chosen.
func TakeRequest(nc net.Conn) *http.Request {
	c, ok := nc.(*httpSession)
	if !ok {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.request
	c.request = nil
	return r
}
