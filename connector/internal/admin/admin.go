// Package admin implements natstomp's admin HTTP endpoints: health probes, metrics, the admin API and the web UI.
// Responses never contain secrets. AccessGuard implements access control.
package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// Server is the node that the admin API inspects and controls. Its methods must be safe for concurrent use.
//
// If a method returns a *StatusError, the HTTP response has that error's status. Any other error is assumed to be a
// NATS failure and results in status 503 and an explanation from package natserr.
type Server interface {
	NodeServer

	// CheckStarted returns nil once the node has finished starting. A later NATS failure does not change the
	// result.
	CheckStarted() error
	// CheckReady returns nil if the node can serve clients, and otherwise the reason why it cannot.
	CheckReady() error
	// ReadinessChecks returns the individual checks that /readyz reports.
	ReadinessChecks() []ReadinessCheck

	// Overview describes this node. The result includes the metric samples that were taken after samplesSince.
	Overview(samplesSince time.Time) adminapi.Overview
	// Settings returns the effective configuration without secrets. It returns nil if a Go program that embeds natstomp
	// supplied the configuration.
	Settings() []adminapi.Setting

	// LocalConnections returns the open sessions of this node.
	LocalConnections() []adminapi.Connection
	// Connections returns a page of sessions.
	Connections(ctx context.Context, q ConnectionQuery) (adminapi.ConnectionPage, error)
	// Disconnect closes the session with the given ID.
	Disconnect(ctx context.Context, id string) error

	// Refusals returns the most recent ERROR frames sent to clients, on all nodes.
	Refusals(ctx context.Context) (adminapi.RefusalList, error)
	// CompatibilityWarnings returns the compatibility warnings of all nodes.
	CompatibilityWarnings(ctx context.Context) (adminapi.CompatibilityWarningList, error)

	// Topics returns a page of the topics that have subscribers on any node.
	Topics(ctx context.Context, q TopicQuery) (adminapi.TopicPage, error)
	// TailTopic subscribes to a topic. It calls onMessage for one message at a time, and onMessage must not block.
	TailTopic(ctx context.Context, q TailQuery, onMessage func(adminapi.Message)) (TailSubscription, error)

	// Queues returns all queues, sorted by name.
	Queues(ctx context.Context) (adminapi.QueueList, error)
	// Queue returns a queue and its consumers. The name is the queue's channel or its destination.
	Queue(ctx context.Context, name string) (adminapi.QueueDetail, error)
	// PeekMessages returns the first messages of a queue without consuming them.
	PeekMessages(ctx context.Context, name string, limit int) (adminapi.MessageList, error)
	// PurgeQueue empties a queue, and DeleteQueue also deletes it. Both return the number of messages removed.
	PurgeQueue(ctx context.Context, name string) (uint64, error)
	DeleteQueue(ctx context.Context, name string) (uint64, error)
	MessageMover

	Publisher
	QueueEditor
	DurableServer

	// WaitingTransactions returns the committed transactions that could not yet store all messages, oldest first.
	WaitingTransactions() ([]adminapi.WaitingTransaction, error)
	// DropTransaction discards the messages that a waiting transaction has yet to store, and returns their number.
	DropTransaction(ctx context.Context, id string) (int, error)

	Backups

	// Policy returns the state of the authorization policy.
	Policy() adminapi.PolicyStatus
	// Explain reports whether the current policy allows the action in q, and why. The result is an authz.Explanation.
	Explain(q PolicyQuery) (any, error)
	// LogLevel and SetLogLevel get and set the level of the process log.
	LogLevel() (string, error)
	SetLogLevel(ctx context.Context, name string) error
	// Drain closes all client sessions, stops accepting new ones, and returns the number of sessions it closed.
	Drain(ctx context.Context) (int, error)
}

// StatusError is an error with its own HTTP status, typically because the request was wrong.
type StatusError struct {
	Status int // HTTP status code
	Text   string
}

// Error returns Text.
func (e *StatusError) Error() string { return e.Text }

// requestTimeout bounds the handling of one API request.
const requestTimeout = 8 * time.Second

// Handler returns the handler for all admin endpoints: the probes /livez, /startupz and /readyz, the metrics at
// /metrics, per-queue metrics at /metrics/per-object, the admin API and the web UI. The path / redirects browsers to
// the web UI and lists the endpoints for other clients. The handler is safe for concurrent use.
func Handler(s Server, metrics, perQueueMetrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	for pattern, h := range routes(s, metrics, perQueueMetrics) {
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
		"GET /api/v1/connections":            handleConnections(s),
		"DELETE /api/v1/connections/{id}":    handleDisconnect(s),
		"GET /api/v1/queues":                 handleQueues(s),
		"GET /api/v1/queues/{name}":          handleQueue(s),
		"GET /api/v1/queues/{name}/messages": handleMessages(s),
		"POST /api/v1/queues/{name}/purge":   handleRemoveMessages(s.PurgeQueue),
		"DELETE /api/v1/queues/{name}":       handleRemoveMessages(s.DeleteQueue),

		"PUT /api/v1/queues/{name}":   handleCreateQueue(s),
		"PATCH /api/v1/queues/{name}": handleChangeQueue(s),
		"POST /api/v1/messages":       handlePublish(s),

		"POST /api/v1/queues/{name}/move":            handleMove(s),
		"POST /api/v1/queues/{name}/redrive":         handleRedrive(s),
		"POST /api/v1/queues/{name}/messages/delete": handleDeleteMessages(s),

		"GET /api/v1/subscriptions":               handleDurables(s),
		"GET /api/v1/subscriptions/{id}":          handleDurable(s.DurableSubscription),
		"GET /api/v1/subscriptions/{id}/messages": handleDurableMessages(s),
		"POST /api/v1/subscriptions/{id}/purge":   handlePurgeDurable(s),
		"DELETE /api/v1/subscriptions/{id}":       handleDeleteDurable(s),

		"GET /api/v1/transactions":         handleTransactions(s),
		"DELETE /api/v1/transactions/{id}": handleDropTransaction(s),

		"GET /api/v1/nodes":           handleNodes(s),
		"DELETE /api/v1/nodes/{name}": handleRemoveNode(s),

		"GET /api/v1/overview": handleOverview(s),
		"GET /api/v1/config":   handleSettings(s),
		"GET /api/v1/topics":   handleTopics(s),
		"GET /api/v1/tail":     handleTail(s),

		"POST /api/v1/backup":  handleBackup(s),
		"POST /api/v1/restore": handleRestore(s),

		"GET /api/v1/refusals":               handleRefusals(s),
		"GET /api/v1/compatibility-warnings": handleCompatibilityWarnings(s),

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
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, adminapi.Caller{ReadOnly: true})))
	})
}

// isMutating reports whether the request's method can change state.
func isMutating(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions
}

func setResponseHeaders(w http.ResponseWriter, contentType string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
}

func writeProbeResult(w http.ResponseWriter, err error) {
	setResponseHeaders(w, "text/plain;charset=utf-8")
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		// A write error means that the client has disconnected, so the error is ignored.
		_, _ = fmt.Fprintf(w, "not ready: %s\n", err)
		return
	}
	_, _ = fmt.Fprintln(w, "ok")
}

// jsonHandler returns a handler that calls f with a timeout and responds with the result as JSON.
func jsonHandler[T any](f func(ctx context.Context, r *http.Request) (T, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		v, err := f(ctx, r)
		if err != nil {
			writeError(w, r, err)
			return
		}
		setResponseHeaders(w, "application/json")
		// A write error means that the client has disconnected, so the error is ignored.
		_ = json.NewEncoder(w).Encode(v)
	})
}

// writeError writes an error response: {"error":"..."} for paths under /api/v1/, and plain text for others.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	status := http.StatusServiceUnavailable
	var statusErr *StatusError
	if errors.As(err, &statusErr) {
		status = statusErr.Status
	} else {
		err = warning.Explain(err)
	}
	if !strings.HasPrefix(r.URL.Path, "/api/v1/") {
		setResponseHeaders(w, "text/plain;charset=utf-8")
		w.WriteHeader(status)
		// A write error means that the client has disconnected, so the error is ignored.
		_, _ = fmt.Fprintln(w, err)
		return
	}
	setResponseHeaders(w, "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": err.Error()})
}
