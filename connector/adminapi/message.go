package adminapi

import "time"

// Message is the JSON form of a message, with the headers that a consumer would see.
type Message struct {
	// Queue is the name of the message's queue. It is set only if a request reads several queues.
	Queue string `json:"queue,omitempty"`
	// SubscriptionID is set along with Queue for the queue of a virtual topic. See DurableSubscription.ID.
	SubscriptionID string `json:"subscription,omitempty"`
	// Position is 1 for the oldest message of a queue or a subscription. It is 0 in a live tail and in a QueueEvent.
	Position int `json:"position,omitempty"`
	// ID identifies the message in a move or delete request. It is empty for the messages that those cannot choose.
	ID string `json:"id,omitempty"`
	// UnackedBy is the consumer that has received the message and has not acked it yet, or nil.
	UnackedBy   *Consumer         `json:"unacked_by,omitempty"`
	Destination string            `json:"destination"`
	Headers     map[string]string `json:"headers"`
	Body        *string           `json:"body,omitempty"`
	BinaryBody  []byte            `json:"body_base64,omitempty"` // Set instead of Body if the body is not text.
}

// Consumer identifies the subscription of a client. Its fields are as in QueueSubscriber.
type Consumer struct {
	ConnectionID    string `json:"connection"`
	Node            string `json:"node"`
	Username        string `json:"username"`
	ConnectClientID string `json:"connect_client_id"`
	RemoteAddr      string `json:"remote_addr"`
	SubscriptionID  string `json:"subscription"`
}

// MessageList is one page of the messages that a peek or a search has found, oldest first.
type MessageList struct {
	Messages []Message `json:"messages"`
	// ExaminedCount is the number of messages that this request has read, including those that did not match.
	ExaminedCount int `json:"examined"`
	// HasMore is true if there are further messages to examine, even if Messages is empty. NextCursor is then the value
	// of the parameter "cursor" for the next page.
	HasMore    bool   `json:"more"`
	NextCursor string `json:"next,omitempty"`
	// OfflineStreams lists the streams that a search of all queues could not read, wholly or in part.
	OfflineStreams []string `json:"offline_streams,omitempty"`
	// UnresponsiveNodes lists the nodes that did not report their unacked messages.
	UnresponsiveNodes []string `json:"silent_nodes,omitempty"`
}

// EventsLost is the QueueEvent.Kind that takes the place of events that a watch has missed.
const EventsLost = "lost"

// QueueEvent is something that has happened to a message of a watched queue.
type QueueEvent struct {
	At time.Time `json:"at"`
	// Kind is "stored", "delivered", "acked", "nacked", "requeued", "dead-lettered", "discarded", "moved" or
	// EventsLost.
	Kind string `json:"event"`
	// Sequence is the message's x-seq header, and ID is as in Message.
	Sequence uint64 `json:"sequence,omitempty"`
	ID       string `json:"id,omitempty"`
	// Consumer is the subscription that has received, acked, nacked or returned the message.
	Consumer *Consumer `json:"consumer,omitempty"`
	// Reason says why a message was requeued, dead-lettered or discarded, or why events were lost.
	Reason string `json:"reason,omitempty"`
	// Target is the name of the queue to which the message was dead-lettered or moved.
	Target string `json:"to,omitempty"`
	// Message is set for the kinds "stored", "delivered", "dead-lettered" and "moved". Its body is truncated at 16 KiB,
	// and BodyBytes is the full size.
	Message   *Message `json:"message,omitempty"`
	BodyBytes int      `json:"size,omitempty"`
	// LostCount is the least number of lost events, which need not have matched the filter. It is 0 if that is unknown.
	LostCount int `json:"lost,omitempty"`
}

const (
	// MaxMessageIDs is the most messages that one request can return, or choose by their IDs.
	MaxMessageIDs = 1_000
	// MaxMoveDepth is the most other messages that may be ahead of the messages that a move or a redrive chooses.
	MaxMoveDepth = 20_000
	// TooDeepText is the error message for a move or a redrive that exceeds MaxMoveDepth.
	TooDeepText = "nothing was moved, because more than 20,000 other messages are ahead of a chosen message: " +
		"try again when those have been consumed, or publish a copy and then delete the message"
)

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
