package admin

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/auth"
)

// Caller is the sender of a request. The fields after the first are set only for a caller with a STOMP login.
type Caller struct {
	adminapi.Caller
	Identity auth.Identity
	// Permissions limits a team member to what the policy allows. It is nil for an administrator.
	Permissions *authz.Session
	// Recheck returns an error once the login has expired, or the user has been changed or removed.
	Recheck func() error
	// Audit records the requests that are refused with status 403.
	Audit *slog.Logger
}

// callerKey is the context key for a request's Caller.
type callerKey struct{}

// CallerOf returns the Caller stored in a request's context. Without one, the result is an unnamed administrator.
func CallerOf(ctx context.Context) Caller {
	caller, _ := ctx.Value(callerKey{}).(Caller)
	return caller
}

// CallerName returns the name of the Caller stored in a request's context.
func CallerName(ctx context.Context) string { return CallerOf(ctx).Name }

// teamRoutes lists the routes that team members may use. The Server must limit each to the caller's permissions.
var teamRoutes = []string{
	"GET /{$}", "GET " + webUIPath, "GET " + webUIPath + "/{name}", "GET /api/v1/openapi.yaml", "GET /api/v1/overview",

	"GET /api/v1/queues", "GET /api/v1/queues/{name}", "GET /api/v1/queues/{name}/messages",
	"GET /api/v1/queues/{name}/dead-letters", "GET /api/v1/queues/{name}/events",
	"POST /api/v1/queues/{name}/purge", "POST /api/v1/queues/{name}/messages/delete",
	"POST /api/v1/queues/{name}/move", "POST /api/v1/queues/{name}/redrive",

	"GET /api/v1/messages", "POST /api/v1/messages", "GET /api/v1/topics", "GET /api/v1/tail",

	"GET /api/v1/subscriptions", "GET /api/v1/subscriptions/{id}", "GET /api/v1/subscriptions/{id}/messages",
	"POST /api/v1/subscriptions/{id}/purge", "DELETE /api/v1/subscriptions/{id}",
}

// refuseTeams passes only the requests of administrators to next.
func refuseTeams(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if CallerOf(r.Context()).IsTeamMember {
			writeError(w, r, &StatusError{http.StatusForbidden, "this request is for administrators only"})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// recheckInterval is how often a tail or a watch checks the login of its caller.
const recheckInterval = 250 * time.Millisecond

// serveWhileLoggedIn calls next, and cancels the request with the error of Caller.Recheck as its cause.
func serveWhileLoggedIn(w http.ResponseWriter, r *http.Request, next http.Handler) {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	if recheck := CallerOf(ctx).Recheck; recheck != nil {
		var check func()
		check = func() {
			if err := recheck(); err != nil {
				cancel(&StatusError{http.StatusUnauthorized, err.Error()})
			} else if ctx.Err() == nil {
				time.AfterFunc(recheckInterval, check)
			}
		}
		check()
	}
	next.ServeHTTP(w, r.WithContext(ctx))
}
