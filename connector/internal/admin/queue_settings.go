package admin

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// QueueEditor creates queues and changes their settings. Errors are as for Server.
type QueueEditor interface {
	// CreateQueue creates a queue with the given settings. It fails if the queue exists.
	CreateQueue(ctx context.Context, name string, values adminapi.QueueSettingValues) (adminapi.QueueChange, error)
	// ChangeQueue changes the given settings of a queue. Unless allowDrop is set, it fails with the status 428 if the
	// new limits would drop messages that the queue holds.
	ChangeQueue(ctx context.Context, name string, values adminapi.QueueSettingValues, allowDrop bool) (adminapi.QueueChange, error)
}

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

func handleCreateQueue(s QueueEditor) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.QueueChange, error) {
		values, err := decodeQueueSettings(r)
		if err != nil {
			return adminapi.QueueChange{}, err
		}
		return s.CreateQueue(ctx, r.PathValue("name"), values)
	})
}

func handleChangeQueue(s QueueEditor) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.QueueChange, error) {
		values, err := decodeQueueSettings(r)
		if err != nil {
			return adminapi.QueueChange{}, err
		}
		return s.ChangeQueue(ctx, r.PathValue("name"), values, r.URL.Query().Get("allow_drop") == "true")
	})
}
