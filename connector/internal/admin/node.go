package admin

import (
	"context"
	"net/http"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

func handleOverview(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.Overview, error) {
		var samplesSince time.Time
		if text := r.URL.Query().Get("since"); text != "" {
			var err error
			if samplesSince, err = time.Parse(time.RFC3339Nano, text); err != nil {
				return adminapi.Overview{}, &StatusError{http.StatusBadRequest, "the since parameter must be a time such as 2026-01-02T15:04:05Z"}
			}
		}
		o := s.Overview(samplesSince)
		if o.Caller = CallerOf(ctx).Caller; o.Caller.IsTeamMember {
			return overviewForTeam(&o), nil
		}
		return o, nil
	})
}

// overviewForTeam returns the part of an overview that says nothing about other teams or the configuration.
func overviewForTeam(o *adminapi.Overview) adminapi.Overview {
	result := adminapi.Overview{
		Node: o.Node, Version: o.Version, StartedAt: o.StartedAt, Caller: o.Caller,
		Checks: []adminapi.CheckResult{}, Warnings: []adminapi.Warning{}, Listeners: []adminapi.Listener{},
		ConnectionsByTransport: map[string]int{}, Samples: []adminapi.MetricsSample{},
		Backlog: []adminapi.TotalBacklogSample{}, ClusterSamples: []adminapi.ClusterSample{},
	}
	if o.NotReadyReason != "" {
		result.NotReadyReason = "an administrator can see the reason"
	}
	return result
}

func handleSettings(s Server) http.Handler {
	type result struct {
		Settings []adminapi.Setting `json:"settings"`
	}
	return jsonHandler(func(context.Context, *http.Request) (result, error) {
		return result{append([]adminapi.Setting{}, s.Settings()...)}, nil
	})
}

func handleRemoveNode(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.Step, error) {
		return s.RemoveNode(ctx, r.PathValue("name"), r.URL.Query().Get("down") == "true")
	})
}

func handleRebalance(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (adminapi.Step, error) { return s.Rebalance(ctx) })
}

func handleTransactions(s Server) http.Handler {
	return jsonHandler(func(context.Context, *http.Request) (adminapi.TransactionList, error) {
		transactions, err := s.WaitingTransactions()
		return adminapi.TransactionList{Transactions: transactions}, err
	})
}

func handlePolicy(s Server) http.Handler {
	return jsonHandler(func(context.Context, *http.Request) (adminapi.PolicyStatus, error) { return s.Policy(), nil })
}

// PolicyQuery describes the authorization decision to explain.
type PolicyQuery struct {
	Identity    string   // Empty for a client without a login.
	Roles       []string // Roles in addition to those in the users file, without the "role:" prefix.
	Claims      []string // The claims of the JWT, as NAME=VALUE.
	Action      string   // The action to check: "read" or "write".
	Destination string   // The destination to check, written as in a STOMP destination header.
}

func handleExplain(s Server) http.Handler {
	return jsonHandler(func(_ context.Context, r *http.Request) (any, error) {
		q := r.URL.Query()
		return s.Explain(PolicyQuery{q.Get("identity"), q["role"], q["claim"], q.Get("action"), q.Get("destination")})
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
