package admin

import (
	"context"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// MaxMessageIDs is the maximum number of messages that one request can choose. It is the most that a peek returns.
const MaxMessageIDs = maxMessageLimit

// maxMoveRequestBytes limits the body of a request that moves or deletes messages.
const maxMoveRequestBytes = 64 << 10

// MessageMover is the part of a Server that moves and deletes the messages of queues.
type MessageMover interface {
	// MoveMessages moves messages to another queue.
	MoveMessages(ctx context.Context, name string, r adminapi.MoveRequest) (adminapi.MoveResult, error)
	// Redrive moves a queue's dead letters back into the queue.
	Redrive(ctx context.Context, name string, r adminapi.RedriveRequest) (adminapi.RedriveResult, error)
	// DeleteMessages deletes the messages with the given IDs from a queue.
	DeleteMessages(ctx context.Context, name string, ids []string) (adminapi.DeleteMessagesResult, error)
}

func handleMove(s MessageMover) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.MoveResult, error) {
		var request adminapi.MoveRequest
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return adminapi.MoveResult{}, err
		}
		return s.MoveMessages(ctx, r.PathValue("name"), request)
	})
}

func handleRedrive(s MessageMover) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.RedriveResult, error) {
		var request adminapi.RedriveRequest
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return adminapi.RedriveResult{}, err
		}
		return s.Redrive(ctx, r.PathValue("name"), request)
	})
}

func handleDeleteMessages(s MessageMover) http.Handler {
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
