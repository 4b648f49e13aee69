package admin

import (
	"context"
	"net/http"
	"time"
)

// MaxMessageIDs is the maximum number of messages that one request can choose. It is the most that a peek returns.
const MaxMessageIDs = maxMessageLimit

// maxMoveRequestBytes limits the body of a request that moves or deletes messages.
const maxMoveRequestBytes = 64 << 10

// MessageMover is the part of a Server that moves and deletes the messages of queues.
type MessageMover interface {
	// MoveMessages moves messages to another queue.
	MoveMessages(ctx context.Context, name string, r MoveRequest) (MoveResult, error)
	// Redrive moves a queue's dead letters back into the queue.
	Redrive(ctx context.Context, name string, r RedriveRequest) (RedriveResult, error)
	// DeleteMessages deletes the messages with the given IDs from a queue.
	DeleteMessages(ctx context.Context, name string, ids []string) (DeleteMessagesResult, error)
}

// RedriveRequest selects the dead letters to move. The zero value selects all of them.
type RedriveRequest struct {
	// IDs, if not nil, selects only these messages (see Message.ID). It must not be empty.
	IDs []string `json:"ids"`
	// Until, if not zero, excludes the messages that were stored after it. See MoveResult.Until.
	Until time.Time `json:"until"`
}

// MoveRequest selects the messages to move, and their new queue. IDs and Until are as in RedriveRequest.
type MoveRequest struct {
	To    string    `json:"to"`    // The name or the destination of the target queue.
	Limit *int      `json:"limit"` // If not nil, only this many messages are moved. It excludes IDs.
	IDs   []string  `json:"ids"`
	Until time.Time `json:"until"`
}

// MoveResult is the result of one request that moves messages.
type MoveResult struct {
	// MovedCount is the number of messages that this request has moved.
	MovedCount int `json:"messages"`
	// SkippedCount is the number of selected messages that could not be moved; see transaction.MoveResult.
	SkippedCount int `json:"stayed"`
	// MissingCount is the number of IDs whose messages were not in the queue.
	MissingCount int `json:"missing"`
	// HasMore is true if the request ended before it had examined all selected messages.
	HasMore bool `json:"more"`
	// Until is the value to pass to the next request, so that it ignores the messages that have arrived meanwhile.
	Until time.Time `json:"until"`
}

// RedriveResult is the result of moving a queue's dead letters back into the queue.
type RedriveResult struct {
	MoveResult
	// IsShared is true if the request named a shared dead-letter queue, whose messages each return to their source
	// queue.
	IsShared bool `json:"shared"`
}

// DeleteMessagesResult is the result of deleting chosen messages.
type DeleteMessagesResult struct {
	DeletedCount int `json:"messages"`
	MissingCount int `json:"missing"` // The number of IDs whose messages were not in the queue.
}

func handleMove(s MessageMover) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (MoveResult, error) {
		var request MoveRequest
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return MoveResult{}, err
		}
		return s.MoveMessages(ctx, r.PathValue("name"), request)
	})
}

func handleRedrive(s MessageMover) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (RedriveResult, error) {
		var request RedriveRequest
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return RedriveResult{}, err
		}
		return s.Redrive(ctx, r.PathValue("name"), request)
	})
}

func handleDeleteMessages(s MessageMover) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (DeleteMessagesResult, error) {
		var request struct {
			IDs []string `json:"ids"`
		}
		if err := decodeRequest(r, maxMoveRequestBytes, &request); err != nil {
			return DeleteMessagesResult{}, err
		}
		return s.DeleteMessages(ctx, r.PathValue("name"), request.IDs)
	})
}
