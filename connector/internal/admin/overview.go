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
		o.Caller = callerOf(ctx)
		return o, nil
	})
}

func handleSettings(s Server) http.Handler {
	type result struct {
		Settings []adminapi.Setting `json:"settings"`
	}
	return jsonHandler(func(context.Context, *http.Request) (result, error) {
		return result{append([]adminapi.Setting{}, s.Settings()...)}, nil
	})
}
