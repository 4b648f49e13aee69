package admin

import (
	"context"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

const (
	// The default and the maximum number of messages in a MessageList.
	defaultMessageLimit, maxMessageLimit = 10, 1_000
)

func handleQueues(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (adminapi.QueueList, error) { return s.Queues(ctx) })
}

func handleQueue(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.QueueDetail, error) {
		return s.Queue(ctx, r.PathValue("name"))
	})
}

func handleMessages(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.MessageList, error) {
		limit, err := intParam(r.URL.Query(), "limit", defaultMessageLimit, maxMessageLimit)
		if err != nil {
			return adminapi.MessageList{}, err
		}
		return s.PeekMessages(ctx, r.PathValue("name"), limit)
	})
}

// handleRemoveMessages returns the handler for purging or deleting a queue. It responds with the number of messages
// removed.
func handleRemoveMessages(remove func(ctx context.Context, name string) (uint64, error)) http.Handler {
	type result struct {
		RemovedCount uint64 `json:"messages"`
	}
	return jsonHandler(func(ctx context.Context, r *http.Request) (result, error) {
		n, err := remove(ctx, r.PathValue("name"))
		return result{n}, err
	})
}
