package config

import (
	"time"
)

// Queues configures /queue.
type Queues struct {
	// AckTimeout is how long a live client may hold a message. Default 10 m.
	AckTimeout time.Duration `yaml:"ack_timeout"`
	// MaxDeliveries is how often clients may fail at a message, by a NACK or by holding it too long, before it goes to the dead-letter
	// queue. Default 5.
	MaxDeliveries int `yaml:"max_deliveries"`
	// MaxReturns is how many connections may be lost over the oldest message that a subscription holds before that goes to the dead-letter
	// queue. Default 100.
	MaxReturns int `yaml:"max_returns"`
	// RedeliveryDelay is the delay after the first NACK, doubled per delivery; 0 redelivers at once. Default 1 s.
	RedeliveryDelay time.Duration `yaml:"redelivery_delay"`
	// RedeliveryDelayMax bounds that delay. Default 30 s.
	RedeliveryDelayMax time.Duration `yaml:"redelivery_delay_max"`
	// Prefetch is how many messages one subscription takes in advance. Default 64.
	Prefetch int `yaml:"prefetch"`
	// MaxBytes is the size of one queue; a full queue refuses; 0 sets no limit. auto is 1 GiB on the embedded server and
	// no limit on an external NATS, where each queue reserves it. Default auto.
	MaxBytes Size `yaml:"max_bytes"`
	// DedupWindow is how long an x-dedup-id is remembered; not less than nats.publish_timeout. Default 2 m.
	DedupWindow time.Duration `yaml:"dedup_window"`
	// Declare lists the queues made at start: destinations such as /queue/orders/eu, or channels such as orders.eu.
	Declare []string `yaml:"declare"`
	// AutoDelete lists queues that are deleted, with what is in them, when nobody has used them for 30 s after their last
	// consumer left: channels in dot form, where * stands for any part of one token and a last > for the rest.
	AutoDelete []string `yaml:"auto_delete"`
	// Expires is after what time without consumer a queue is deleted, with what is in it; 0 keeps it, or at least 1 s. Queues
	// of declare are kept. Default 0.
	Expires time.Duration `yaml:"expires"`
	// Settings are entries that override the above for the queues that match; the first that matches a queue counts.
	Settings []QueueSetting `yaml:"settings"`
}

// QueueSetting overrides settings of the queues whose channel matches Queue. What is 0 is not overridden.
type QueueSetting struct {
	// Queue is a channel in dot form, where * stands for any part of one token and a last > for the rest.
	Queue string `yaml:"queue"`
	// Exclusive gives the queue to one subscription at a time. Default false.
	Exclusive bool `yaml:"exclusive"`
	// Prioritized serves subscriptions in the order of their priority; not with exclusive. Default false.
	Prioritized bool `yaml:"prioritized"`
	// AckTimeout overrides queues.ack_timeout.
	AckTimeout time.Duration `yaml:"ack_timeout"`
	// MaxDeliveries overrides queues.max_deliveries.
	MaxDeliveries int `yaml:"max_deliveries"`
	// MaxBytes overrides queues.max_bytes.
	MaxBytes Size `yaml:"max_bytes"`
	// MaxAge is how long a message is kept; 0 keeps it until it is consumed.
	MaxAge time.Duration `yaml:"max_age"`
	// Expires overrides queues.expires.
	Expires time.Duration `yaml:"expires"`
}

// Store configures /topic-store.
type Store struct {
	// MaxAge is how long a stored message is kept; 0 keeps it until it is pushed out. Default 168 h.
	MaxAge time.Duration `yaml:"max_age"`
	// MaxBytes is the size of the stream, which drops its oldest messages; 0 sets no limit. Default 10 GiB.
	MaxBytes Size `yaml:"max_bytes"`
}

// RPC configures /command and /query.
type RPC struct {
	// Timeout is the longest time a request may wait, in whole milliseconds. Default 30 s.
	Timeout time.Duration `yaml:"timeout"`
	// StompResponders lets STOMP clients answer requests. Default false.
	StompResponders bool `yaml:"stomp_responders"`
}

// Transactions configures COMMIT.
type Transactions struct {
	// Remember is how long an x-dedup-id of a COMMIT is remembered; at least 1 s. Default 24 h.
	Remember time.Duration `yaml:"remember"`
}

// DefaultQueues returns the default settings of the section queues.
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
