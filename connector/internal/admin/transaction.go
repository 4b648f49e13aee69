package admin

import (
	"context"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

func handleTransactions(s Server) http.Handler {
	return jsonHandler(func(context.Context, *http.Request) (adminapi.TransactionList, error) {
		transactions, err := s.WaitingTransactions()
		return adminapi.TransactionList{Transactions: transactions}, err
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
