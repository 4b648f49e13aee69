package admin

import (
	"context"
	"net/http"
	"time"
)

// WaitingTransaction is the JSON form of a committed transaction that could not yet store all of its messages.
type WaitingTransaction struct {
	ID          string        `json:"id"`
	CommittedAt time.Time     `json:"committed_at"`
	Parts       []WaitingPart `json:"parts"`
}

// WaitingPart describes the messages that a transaction has yet to store in one destination.
type WaitingPart struct {
	Destination  string `json:"destination"`
	MessageCount int    `json:"messages"`
	Bytes        int    `json:"bytes"`  // Total size of the bodies.
	Reason       string `json:"reason"` // Why the latest attempt to store the messages failed.
}

func handleTransactions(s Server) http.Handler {
	type result struct {
		Transactions []WaitingTransaction `json:"transactions"`
	}
	return jsonHandler(func(context.Context, *http.Request) (result, error) {
		transactions, err := s.WaitingTransactions()
		return result{transactions}, err
	})
}

func handleDropTransaction(s Server) http.Handler {
	type result struct {
		MessageCount int `json:"messages"` // Number of messages discarded.
	}
	return jsonHandler(func(ctx context.Context, r *http.Request) (result, error) {
		n, err := s.DropTransaction(ctx, r.PathValue("id"))
		return result{n}, err
	})
}
