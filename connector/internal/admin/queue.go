package admin

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// decodeQueueSettings reads a request's JSON object of settings. A value may be a string, a number or null.
func decodeQueueSettings(r *http.Request) (adminapi.QueueSettingValues, error) {
	const maxRequestBytes = 4 << 10
	var fields map[string]json.RawMessage
	if err := decodeRequest(r, maxRequestBytes, &fields); err != nil {
		return nil, err
	}
	values := make(adminapi.QueueSettingValues, len(fields))
	for name, field := range fields {
		var text *string
		if json.Unmarshal(field, &text) != nil {
			text = new(string(field))
		}
		values[name] = text
	}
	return values, nil
}

func handleCreateQueue(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.QueueChange, error) {
		values, err := decodeQueueSettings(r)
		if err != nil {
			return adminapi.QueueChange{}, err
		}
		return s.CreateQueue(ctx, r.PathValue("name"), values)
	})
}

func handleChangeQueue(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.QueueChange, error) {
		values, err := decodeQueueSettings(r)
		if err != nil {
			return adminapi.QueueChange{}, err
		}
		return s.ChangeQueue(ctx, r.PathValue("name"), values, r.URL.Query().Get("allow_drop") == "true")
	})
}

func handlePause(s Server, isPaused bool) http.Handler {
	return handleObject("name", func(ctx context.Context, name string) (adminapi.QueuePause, error) {
		return s.SetQueuePaused(ctx, name, isPaused)
	})
}

// maxMoveRequestBytes limits the body of a request that moves or deletes messages.
const maxMoveRequestBytes = 64 << 10

func handleMove(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.MoveResult, error) {
		var request adminapi.MoveRequest
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return adminapi.MoveResult{}, err
		}
		return s.MoveMessages(ctx, r.PathValue("name"), request)
	})
}

func handleRedrive(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.RedriveResult, error) {
		var request adminapi.RedriveRequest
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return adminapi.RedriveResult{}, err
		}
		return s.Redrive(ctx, r.PathValue("name"), request)
	})
}

func handleDeleteMessages(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.DeleteMessagesResult, error) {
		var request struct {
			IDs []string `json:"ids"`
		}
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return adminapi.DeleteMessagesResult{}, err
		}
		return s.DeleteMessages(ctx, r.PathValue("name"), request.IDs)
	})
}
