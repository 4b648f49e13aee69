package admin

import (
	"context"
	_ "embed"
	"io"
	"net/http"
	"slices"
	"strings"
)

// Handler returns the handler for all admin endpoints: the probes /livez, /startupz and /readyz, the metrics at
// /metrics, per-queue metrics at /metrics/per-object, the admin API and the web UI. The path / redirects browsers to
// the web UI and lists the endpoints for other clients. Team members reach only teamRoutes. The handler is safe for
// concurrent use.
func Handler(s Server, metrics, perQueueMetrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	for pattern, h := range routes(s, metrics, perQueueMetrics) {
		if !slices.Contains(teamRoutes, pattern) {
			h = refuseTeams(h)
		}
		mux.Handle(pattern, h)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := mux.Handler(r); pattern == "" && strings.HasPrefix(r.URL.Path, "/api/v1/") {
			w = jsonErrorWriter{w, r}
		}
		mux.ServeHTTP(w, r)
	})
}

// jsonErrorWriter replaces the plain-text 404 and 405 responses of a ServeMux with the API's JSON error format.
type jsonErrorWriter struct {
	http.ResponseWriter
	r *http.Request
}

func (w jsonErrorWriter) WriteHeader(status int) {
	writeError(w.ResponseWriter, w.r, &StatusError{status, http.StatusText(status) + ": see /api/v1/openapi.yaml for the available endpoints"})
}

func (jsonErrorWriter) Write(text []byte) (int, error) { return len(text), nil }

// routes returns all handlers, keyed by ServeMux pattern.
func routes(s Server, metrics, perQueueMetrics http.Handler) map[string]http.Handler {
	return map[string]http.Handler{
		"GET /{$}":      http.HandlerFunc(serveIndex),
		"GET /livez":    http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeProbeResult(w, nil) }),
		"GET /startupz": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeProbeResult(w, s.CheckStarted()) }),
		"GET /readyz":   http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serveReadyz(w, r, s) }),

		"GET /metrics":            metrics,
		"GET /metrics/per-object": perQueueMetrics,

		"GET /api/stomp/connections":         http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeKubeMQConnections(w, s.LocalConnections()) }),
		"GET /api/v1/connections":            handleList(ParseConnectionQuery, s.Connections),
		"DELETE /api/v1/connections/{id}":    handleDisconnect(s),
		"GET /api/v1/queues":                 handleQueues(s),
		"GET /api/v1/queues/{name}":          handleObject("name", s.Queue),
		"GET /api/v1/queues/{name}/messages": handlePeek("name", s.PeekMessages),
		"POST /api/v1/queues/{name}/purge":   handleRemove("name", s.PurgeQueue),
		"DELETE /api/v1/queues/{name}":       handleRemove("name", s.DeleteQueue),

		"PUT /api/v1/queues/{name}":   handleCreateQueue(s),
		"PATCH /api/v1/queues/{name}": handleChangeQueue(s),
		"POST /api/v1/messages":       handlePublish(s),

		"GET /api/v1/messages":                   handleList(parseMessageQuery, s.SearchQueues),
		"GET /api/v1/queues/{name}/dead-letters": handlePeek("name", s.PeekDeadLetters),
		"GET /api/v1/queues/{name}/events":       limitStreams(handleWatch(s)),
		"POST /api/v1/queues/{name}/pause":       handlePause(s, true),
		"POST /api/v1/queues/{name}/resume":      handlePause(s, false),

		"POST /api/v1/queues/{name}/move":            handleMove(s),
		"POST /api/v1/queues/{name}/redrive":         handleRedrive(s),
		"POST /api/v1/queues/{name}/messages/delete": handleDeleteMessages(s),

		"GET /api/v1/subscriptions":               handleList(parseDurableQuery, s.DurableSubscriptions),
		"GET /api/v1/subscriptions/{id}":          handleObject("id", s.DurableSubscription),
		"GET /api/v1/subscriptions/{id}/messages": handlePeek("id", s.PeekDurable),
		"POST /api/v1/subscriptions/{id}/purge":   handlePurgeDurable(s),
		"DELETE /api/v1/subscriptions/{id}":       handleRemove("id", s.DeleteDurable),

		"GET /api/v1/transactions":         handleTransactions(s),
		"DELETE /api/v1/transactions/{id}": handleRemove("id", s.DropTransaction),

		"GET /api/v1/nodes":           handleGet(s.Nodes),
		"DELETE /api/v1/nodes/{name}": handleRemoveNode(s),
		"POST /api/v1/rebalance":      handleRebalance(s),

		"GET /api/v1/overview": handleOverview(s),
		"GET /api/v1/config":   handleSettings(s),
		"GET /api/v1/topics":   handleList(parseTopicQuery, s.Topics),
		"GET /api/v1/tail":     limitStreams(handleTail(s)),

		"POST /api/v1/backup":  handleBackup(s),
		"POST /api/v1/restore": handleRestore(s),

		"GET /api/v1/refusals":               handleRefusals(s),
		"GET /api/v1/compatibility-warnings": handleGet(s.CompatibilityWarnings),

		"GET /api/v1/policy":         handlePolicy(s),
		"GET /api/v1/policy/explain": handleExplain(s),
		"GET /api/v1/log-level":      handleLogLevel(s),
		"PUT /api/v1/log-level":      handleSetLogLevel(s),
		"POST /api/v1/drain":         handleDrain(s),
		"GET /api/v1/openapi.yaml":   http.HandlerFunc(serveOpenAPI),

		"GET " + webUIPath:             http.HandlerFunc(serveWebUIFile),
		"GET " + webUIPath + "/{name}": http.HandlerFunc(serveWebUIFile),
	}
}

// serveIndex redirects a browser to the web UI, and responds to other clients with a list of endpoints.
func serveIndex(w http.ResponseWriter, r *http.Request) {
	setResponseHeaders(w, "text/plain;charset=utf-8")
	w.Header().Add("Vary", "Accept")
	if isRedirectedToWebUI(r) {
		// The location is relative, because a host application or a proxy may serve this handler under a path prefix.
		// http.Redirect would make it absolute and lose that prefix.
		w.Header().Set("Location", "."+webUIPath)
		w.WriteHeader(http.StatusFound)
		return
	}
	// A write error means that the client has disconnected, so the error is ignored.
	_, _ = io.WriteString(w, indexText)
}

// indexText is the plain-text list of endpoints served at /.
const indexText = `natstomp

/stomp                   Web UI
/readyz                  Readiness probe
/livez                   Liveness probe
/metrics                 Prometheus metrics
/api/v1/queues           Queues as JSON (or run "natstomp queues ls")
/api/v1/subscriptions    Durable subscriptions as JSON (or run "natstomp subscriptions ls")
/api/v1/connections      Connections as JSON (or run "natstomp connections ls")
/api/v1/openapi.yaml     OpenAPI description of all endpoints

STOMP clients connect to other ports. The defaults are 61613 for TCP and 15674 for WebSocket.
`

// ReadOnlyHandler wraps next and rejects all requests that would change state with 405.
func ReadOnlyHandler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isMutating(r) {
			w.Header().Set("Allow", "GET, HEAD")
			writeError(w, r, &StatusError{http.StatusMethodNotAllowed, "this admin API is read-only"})
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, Caller{Caller: anonymous})))
	})
}

// isMutating reports whether the request's method can change state.
func isMutating(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions
}

//go:embed openapi.yaml
var openAPISpec []byte

// serveOpenAPI serves openapi.yaml.
func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	setResponseHeaders(w, "application/yaml")
	// A write error means that the client has disconnected, so the error is ignored.
	_, _ = w.Write(openAPISpec)
}
