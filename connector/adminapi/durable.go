package adminapi

import "time"

// The values of DurableSubscription.Kind.
const (
	KindDurable      = "durable"
	KindVirtualQueue = "virtual-topic-queue"
)

// DurableSubscription is the JSON form of a durable subscription or a virtual-topic queue. Clients choose its Name,
// Owner, ClientID, Destination and Selector.
type DurableSubscription struct {
	ID          string `json:"id"` // 12 lowercase letters and digits.
	Kind        string `json:"kind"`
	Name        string `json:"name"`
	Owner       string `json:"owner"`     // The user who created the subscription. It may be empty.
	ClientID    string `json:"client_id"` // The client-id that is part of the subscription's name. It may be empty.
	Destination string `json:"destination"`
	Host        string `json:"host"`     // The virtual host. Empty for the default host.
	Selector    string `json:"selector"` // The result of ShortenSelector. Empty if there is no selector.
	Stream      string `json:"stream"`   // Stream and Consumer name the JetStream stream and consumer.
	Consumer    string `json:"consumer"`
	// MessageCount is the size of the backlog. It includes unacked messages, and those that the selector will skip.
	MessageCount    uint64     `json:"messages"`
	OldestMessageAt *time.Time `json:"oldest_at"` // null if the backlog is empty or has not been read yet.
	IsAttached      bool       `json:"attached"`
	IsPaused        bool       `json:"paused"` // Only a virtual-topic queue can be paused.
	Nodes           []string   `json:"nodes"`  // The nodes on which clients are attached.
	// LastActiveAt is the time of the last delivery or ack, or the current time if IsAttached is true.
	LastActiveAt time.Time `json:"last_attached_at"`
	CreatedAt    time.Time `json:"created_at"`
	// ExpiresSeconds is how long the subscription may have no client before it is deleted. 0 means no limit.
	ExpiresSeconds float64 `json:"expires_seconds"`
	// Warning is a short warning if the subscription needs attention, and otherwise empty.
	Warning string `json:"remark"`
}

// DurableDetail is a subscription with its attached clients. The clients with the most unacked messages come first.
type DurableDetail struct {
	DurableSubscription
	Unacked           int               `json:"unacked"` // The sum over Subscribers.
	Subscribers       []QueueSubscriber `json:"readers"`
	UnresponsiveNodes []string          `json:"silent_nodes"` // See DurablePage.
}

// DurablePage is one page of the subscription list.
type DurablePage struct {
	Subscriptions []DurableSubscription `json:"subscriptions"`
	Total         int                   `json:"total"`    // Number of matching subscriptions on all pages.
	Attached      int                   `json:"attached"` // How many of those have an attached client.
	MessageCount  uint64                `json:"messages"` // The sum of their backlogs.
	// OfflineCount is the number of subscriptions that are missing because no NATS server responds for them.
	OfflineCount int `json:"offline"`
	// UnresponsiveNodes lists the nodes that did not respond. Their clients do not count as attached.
	UnresponsiveNodes []string `json:"silent_nodes"`
}

// DurablePurgeResult is the result of purging a subscription.
type DurablePurgeResult struct {
	RemovedCount uint64 `json:"messages"`
	HasMore      bool   `json:"more"` // True if the request ran out of time.
	// LastSeq is the value to pass to the next request, so that messages that have arrived meanwhile are not purged.
	LastSeq uint64 `json:"last_seq"`
}
