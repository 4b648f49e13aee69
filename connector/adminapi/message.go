package adminapi

import "time"

// Message is the JSON form of a message, with the headers that a consumer would see.
type Message struct {
	// Position and ID are set only for the messages of a queue. Position is 1 for the oldest message. ID identifies the
	// message in a move or delete request. It is empty if the queue is bound to an existing stream.
	Position    int               `json:"position,omitempty"`
	ID          string            `json:"id,omitempty"`
	Destination string            `json:"destination"`
	Headers     map[string]string `json:"headers"`
	Body        *string           `json:"body,omitempty"`
	BinaryBody  []byte            `json:"body_base64,omitempty"` // Set instead of Body if the body is not text.
}

// MessageList holds the first messages of a queue.
type MessageList struct {
	Messages []Message `json:"messages"`
	HasMore  bool      `json:"more"` // The queue has further messages.
}

// RedriveRequest selects the dead letters to move. The zero value selects all of them.
type RedriveRequest struct {
	// IDs, if not nil, selects only these messages (see Message.ID). It must not be empty.
	IDs []string `json:"ids"`
	// Until, if not zero, excludes the messages that were stored after it. See MoveResult.Until.
	Until time.Time `json:"until"`
}

// MoveRequest selects the messages to move, and their new queue. IDs and Until are as in RedriveRequest. Unset fields
// are omitted, so that a client can also use it to redrive or delete messages.
type MoveRequest struct {
	To    string    `json:"to,omitempty"`    // The name or the destination of the target queue.
	Limit *int      `json:"limit,omitempty"` // If not nil, only this many messages are moved. It excludes IDs.
	IDs   []string  `json:"ids,omitzero"`
	Until time.Time `json:"until,omitzero"`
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
