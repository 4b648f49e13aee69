package admin

import (
	"context"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

func handlePolicy(s Server) http.Handler {
	return jsonHandler(func(context.Context, *http.Request) (adminapi.PolicyStatus, error) { return s.Policy(), nil })
}

// PolicyQuery describes the authorization decision to explain.
type PolicyQuery struct {
	Identity    string   // Empty for a client without a login.
	Roles       []string // The client's roles, without the "role:" prefix.
	Action      string   // The action to check: "read" or "write".
	Destination string   // The destination to check, written as in a STOMP destination header.
}

func handleExplain(s Server) http.Handler {
	return jsonHandler(func(_ context.Context, r *http.Request) (any, error) {
		q := r.URL.Query()
		return s.Explain(PolicyQuery{q.Get("identity"), q["role"], q.Get("action"), q.Get("destination")})
	})
}

// logLevelResponse holds the minimum level of the process log.
type logLevelResponse struct {
	Level string `json:"level"`
}

func handleLogLevel(s Server) http.Handler {
	return jsonHandler(func(context.Context, *http.Request) (logLevelResponse, error) {
		name, err := s.LogLevel()
		return logLevelResponse{name}, err
	})
}

func handleSetLogLevel(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (logLevelResponse, error) {
		if err := s.SetLogLevel(ctx, r.URL.Query().Get("level")); err != nil {
			return logLevelResponse{}, err
		}
		name, err := s.LogLevel()
		return logLevelResponse{name}, err
	})
}

func handleDrain(s Server) http.Handler {
	type result struct {
		ClosedConnectionCount int `json:"connections"` // Number of sessions closed.
	}
	return jsonHandler(func(ctx context.Context, _ *http.Request) (result, error) {
		n, err := s.Drain(ctx)
		return result{n}, err
	})
}
