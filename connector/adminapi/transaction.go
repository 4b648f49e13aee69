package adminapi

import "time"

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

// TransactionList lists the waiting transactions, oldest first.
type TransactionList struct {
	Transactions []WaitingTransaction `json:"transactions"`
}
