package config

import (
	"time"
)

// Queues configures /queue destinations.
type Queues struct {
	// AckTimeout is how long a connected client may hold a message without acknowledging it. Default 10 m.
	AckTimeout time.Duration `yaml:"ack_timeout"`
	// MaxDeliveries is the number of failed deliveries after which a message moves to the dead-letter queue. A delivery
	// fails on a NACK or an ack timeout. Default 5.
	MaxDeliveries int `yaml:"max_deliveries"`
	// MaxReturns is the number of lost connections after which a message moves to the dead-letter queue. A lost
	// connection counts only against the oldest unacknowledged message of each subscription. Default 100.
	MaxReturns int `yaml:"max_returns"`
	// RedeliveryDelay is the delay before a message is redelivered after its first NACK. It doubles with each further
	// delivery. 0 redelivers immediately. Default 1 s.
	RedeliveryDelay time.Duration `yaml:"redelivery_delay"`
	// RedeliveryDelayMax is the maximum redelivery delay. Default 30 s.
	RedeliveryDelayMax time.Duration `yaml:"redelivery_delay_max"`
	// Prefetch is the number of messages that a subscription fetches in advance. Default 64.
	Prefetch int `yaml:"prefetch"`
	// MaxBytes is the maximum size of one queue. A full queue rejects new messages. 0 means no limit. The value auto
	// means 1 GiB on the embedded NATS server and no limit on an external server, where each queue would reserve its
	// maximum size. Default auto.
	MaxBytes Size `yaml:"max_bytes"`
	// DedupWindow is how long an x-dedup-id is remembered to detect duplicates. It must not be less than
	// nats.publish_timeout. Default 2 m.
	DedupWindow time.Duration `yaml:"dedup_window"`
	// Declare lists the queues to create at startup, as destinations such as /queue/orders/eu or as channels such as
	// orders.eu.
	Declare []string `yaml:"declare"`
	// AutoDelete lists the queues that are deleted, along with their messages, once they have been unused for 30 s
	// after their last consumer left. Each entry is a dot-separated channel, in which * matches any part of one token
	// and a final > matches all remaining tokens.
	AutoDelete []string `yaml:"auto_delete"`
	// Expires is how long a queue may have no consumer before it is deleted along with its messages. It must be at
	// least 1 s, or 0 to keep queues forever. Queues listed in declare never expire. Default 0.
	Expires time.Duration `yaml:"expires"`
	// Settings are entries that override the queue settings for matching queues. Only the first matching entry applies.
	Settings []QueueSetting `yaml:"settings"`
}

// DefaultQueues returns the defaults of the queues section.
func DefaultQueues() Queues {
	return Queues{
		AckTimeout:         10 * time.Minute,
		MaxDeliveries:      5,
		MaxReturns:         100,
		RedeliveryDelay:    time.Second,
		RedeliveryDelayMax: 30 * time.Second,
		Prefetch:           64,
		MaxBytes:           Auto,
		DedupWindow:        2 * time.Minute,
	}
}

// QueueSetting overrides settings for the queues whose channel matches Queue. A zero field inherits the value from
// Queues.
type QueueSetting struct {
	// Queue is a dot-separated channel, in which * matches any part of one token and a final > matches all remaining
	// tokens.
	Queue string `yaml:"queue"`
	// Exclusive delivers the queue's messages to only one subscription at a time. Default false.
	Exclusive bool `yaml:"exclusive"`
	// Prioritized serves subscriptions in order of their priority. It cannot be combined with exclusive. Default false.
	Prioritized bool `yaml:"prioritized"`
	// AckTimeout overrides queues.ack_timeout.
	AckTimeout time.Duration `yaml:"ack_timeout"`
	// MaxDeliveries overrides queues.max_deliveries.
	MaxDeliveries int `yaml:"max_deliveries"`
	// MaxBytes overrides queues.max_bytes.
	MaxBytes Size `yaml:"max_bytes"`
	// MaxAge is how long a message stays in the queue before it is discarded. 0 keeps it until it is consumed.
	MaxAge time.Duration `yaml:"max_age"`
	// Expires overrides queues.expires.
	Expires time.Duration `yaml:"expires"`
}

// Store configures /topic-store destinations.
type Store struct {
	// MaxAge is how long a stored message is retained. 0 retains it until max_bytes is reached. Default 168 h.
	MaxAge time.Duration `yaml:"max_age"`
	// MaxBytes is the maximum size of the stream of stored topics. When it is full, the oldest messages are dropped. 0
	// means no limit. Default 10 GiB.
	MaxBytes Size `yaml:"max_bytes"`
}

// RPC configures /command and /query destinations.
type RPC struct {
	// Timeout is the maximum time that a request waits for its reply, in whole milliseconds. Default 30 s.
	Timeout time.Duration `yaml:"timeout"`
	// StompResponders allows STOMP clients to reply to requests. Default false.
	StompResponders bool `yaml:"stomp_responders"`
}

// Transactions configures STOMP transactions.
type Transactions struct {
	// Remember is how long the x-dedup-id of a COMMIT is remembered to detect duplicates. It must be at least 1 s.
	// Default 24 h.
	Remember time.Duration `yaml:"remember"`
}
