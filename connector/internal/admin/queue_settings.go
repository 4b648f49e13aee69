package admin

import (
	"context"
	"encoding/json"
	"net/http"
)

// QueueEditor creates queues and changes their settings. Errors are as for Server.
type QueueEditor interface {
	// CreateQueue creates a queue with the given settings. It fails if the queue exists.
	CreateQueue(ctx context.Context, name string, values QueueSettingValues) (QueueChange, error)
	// ChangeQueue changes the given settings of a queue. Unless allowDrop is set, it fails with the status 428 if the
	// new limits would drop messages that the queue holds.
	ChangeQueue(ctx context.Context, name string, values QueueSettingValues, allowDrop bool) (QueueChange, error)
}

// QueueSettingValues maps the names of settings to their new values as text. A nil value removes the operator's value.
type QueueSettingValues = map[string]*string

// QueueSetting is a setting of a queue with the value in effect.
type QueueSetting struct {
	Name  string `json:"name"`  // A key of queues.settings, or auto_delete.
	Value string `json:"value"` // As in the configuration file, or "none".
	// Source is "default", "configuration", "creator" (an argument of the client that created the queue) or "operator".
	Source string `json:"source"`
	// InheritedValue is the value that applies without an operator's value.
	InheritedValue string `json:"inherited"`
	IsChangeable   bool   `json:"changeable"`
}

// QueueChange is the result of creating a queue or changing its settings.
type QueueChange struct {
	Name     string         `json:"name"`
	Settings []QueueSetting `json:"settings"`
	// Notes are sentences about the effects that the operator should know of. It is never null.
	Notes []string `json:"notes"`
	// UnresponsiveNodes lists the nodes that did not confirm the change. They apply it within a minute.
	UnresponsiveNodes []string `json:"silent_nodes"`
}

// decodeQueueSettings reads a request's JSON object of settings. A value may be a string, a number or null.
func decodeQueueSettings(r *http.Request) (QueueSettingValues, error) {
	const maxRequestBytes = 4 << 10
	var fields map[string]json.RawMessage
	if err := decodeRequest(r, maxRequestBytes, &fields); err != nil {
		return nil, err
	}
	values := make(QueueSettingValues, len(fields))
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
	return jsonHandler(func(ctx context.Context, r *http.Request) (QueueChange, error) {
		values, err := decodeQueueSettings(r)
		if err != nil {
			return QueueChange{}, err
		}
		return s.CreateQueue(ctx, r.PathValue("name"), values)
	})
}

func handleChangeQueue(s QueueEditor) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (QueueChange, error) {
		values, err := decodeQueueSettings(r)
		if err != nil {
			return QueueChange{}, err
		}
		return s.ChangeQueue(ctx, r.PathValue("name"), values, r.URL.Query().Get("allow_drop") == "true")
	})
}
