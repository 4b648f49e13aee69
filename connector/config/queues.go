package config

import (
	"math"
	"time"
)

// Queues configures /queue destinations.
type Queues struct {
	// AckTimeout is how long a consumer has to acknowledge a message. If no acknowledgment arrives within this time,
	// the message is redelivered. 0 means that a consumer keeps a message for as long as its connection is open.
	// Default 10 m.
	AckTimeout time.Duration `yaml:"ack_timeout"`
	// MaxDeliveries is the number of failed deliveries after which a message moves to the dead-letter queue. A delivery
	// fails on a NACK or an ack timeout. 0 means no limit. Default 5.
	MaxDeliveries int `yaml:"max_deliveries"`
	// RequeueOnNack determines the effect of a NACK that has neither a requeue nor an x-delay header. If true, the
	// message is redelivered. If false, it moves to the dead-letter queue at once, as on ActiveMQ. Default true.
	RequeueOnNack bool `yaml:"requeue_on_nack"`
	// DeadLetterQueue is the name of one queue, such as ActiveMQ.DLQ, that receives the dead letters of all queues and
	// durable subscriptions. natstomp never deletes that queue. If the value is empty, each destination has its own
	// dead-letter queue, such as dlq.orders. Default empty.
	DeadLetterQueue string `yaml:"dead_letter_queue"`
	// DeadLetterExpired moves a queue's expired messages to its dead-letter queue if they have the header
	// persistent:true, as on ActiveMQ. Other expired messages are deleted. A queue that has a dead-letter target of its
	// own moves all its expired messages there in any case. Default false.
	DeadLetterExpired bool `yaml:"dead_letter_expired"`
	// MaxReturns is the number of lost consumer connections after which a message moves to the dead-letter queue. This
	// protects against messages that crash their consumers. A lost connection counts only against the oldest
	// unacknowledged message of each subscription. 0 means no limit. Default 100.
	MaxReturns int `yaml:"max_returns"`
	// RedeliveryDelay is the delay before a message is redelivered after its first failure, which is a NACK or an ack
	// timeout. The delay doubles with each further failure, up to queues.redelivery_delay_max. 0 redelivers
	// immediately. Default 1 s.
	RedeliveryDelay time.Duration `yaml:"redelivery_delay"`
	// RedeliveryDelayMax is the maximum redelivery delay. Default 30 s.
	RedeliveryDelayMax time.Duration `yaml:"redelivery_delay_max"`
	// Prefetch is the maximum number of unacknowledged messages per subscription. A client can override this setting
	// with the prefetch-count header. 0 means that only the limits of the connection apply. Default 64.
	Prefetch int `yaml:"prefetch"`
	// MaxBytes is the maximum size of one queue. A full queue rejects new messages. 0 means no limit. The value "auto"
	// means 1 GiB with the embedded NATS server. With external NATS, "auto" means no limit. If you set a limit there,
	// NATS reserves that much storage for every queue. Default auto.
	MaxBytes Size `yaml:"max_bytes"`
	// MaxTotalBytes is the maximum size of all queues together, including dead-letter queues and session queues. At
	// this size, all queues reject new messages. natstomp measures the total once a second, so the total can exceed
	// the limit by one second of traffic. 0 means no limit. Default 0.
	MaxTotalBytes Size `yaml:"max_total_bytes"`
	// DedupWindow is how long natstomp remembers the x-dedup-id header of a message. During this time, it discards
	// further messages with the same ID. The value must be at least nats.publish_timeout. Default 2 m.
	DedupWindow time.Duration `yaml:"dedup_window"`
	// Declare lists the queues to create at startup. Each entry is a destination such as /queue/orders/eu or a queue
	// name such as orders.eu.
	Declare []string `yaml:"declare"`
	// AutoDelete lists patterns of queue names, such as tmp.*. natstomp deletes a matching queue and its messages 30 s
	// after the last consumer leaves, unless a new consumer subscribes. In a pattern, * matches any text that contains
	// no dot, and a final > matches the rest of the name.
	AutoDelete []string `yaml:"auto_delete"`
	// Expires is how long a queue can be without a consumer before natstomp deletes the queue and its messages. The
	// minimum is 1 s. 0 keeps queues forever. Queues listed in queues.declare never expire, and a dead-letter
	// queue expires only when it is empty. Default 0.
	Expires time.Duration `yaml:"expires"`
	// DispatchWindow is how many waiting messages of one queue natstomp considers when it applies selectors, message
	// groups and priorities. The range is 1 to 100000. Default 10000.
	DispatchWindow int `yaml:"dispatch_window"`
	// DispatchMemory limits the memory that the dispatch windows of all queues use on this node. One queue uses at most
	// half of it. The minimum is 1 MiB. The windows never use more than a quarter of memory_limit. Default 128 MiB.
	DispatchMemory Size `yaml:"dispatch_memory"`
	// Sessions lists patterns of queue names, as in queues.auto_delete, such as *-user* for Spring's user destinations.
	// A matching queue is a session queue. It costs little and does not count towards limits.queues, but has only one
	// subscriber and is emptied 30 s after that subscriber has gone. Queues that already exist and declared queues stay
	// ordinary queues. Default empty.
	Sessions []string `yaml:"sessions"`
	// SessionMaxLength is the maximum number of messages in one session queue, including unacknowledged messages. The
	// minimum is 1. Default 10000.
	SessionMaxLength int `yaml:"session_max_length"`
	// SessionOverflow is what happens when a session queue reaches queues.session_max_length. "reject-publish" rejects
	// new messages, and "drop-head" drops the oldest messages. Default reject-publish.
	SessionOverflow string `yaml:"session_overflow"`
	// SessionMaxBytes is the maximum size of all session queues together. At this size, they reject new messages. The
	// minimum is 1 MiB. Default 1 GiB.
	SessionMaxBytes Size `yaml:"session_max_bytes"`
	// Settings are the overrides for individual queues. Only the first entry that matches a queue applies, and an entry
	// that can never match is an error. If the entry omits a field, the queue inherits the general setting, such as
	// queues.max_bytes, or the argument of the client that created it. A limit that is written as 0 or none is off.
	Settings []QueueSetting `yaml:"settings"`
}

// DefaultQueues returns the defaults of the queues section.
func DefaultQueues() Queues {
	return Queues{
		AckTimeout:         10 * time.Minute,
		MaxDeliveries:      5,
		RequeueOnNack:      true,
		MaxReturns:         100,
		RedeliveryDelay:    time.Second,
		RedeliveryDelayMax: 30 * time.Second,
		Prefetch:           64,
		MaxBytes:           Auto,
		DedupWindow:        2 * time.Minute,
		DispatchWindow:     10_000,
		DispatchMemory:     128 << 20,
		SessionMaxLength:   10_000,
		SessionOverflow:    "reject-publish",
		SessionMaxBytes:    1 << 30,
	}
}

// None turns a limit of a [QueueSetting] off. It is the value of a limit that the configuration file writes as 0.
const None = -math.MaxInt32

// QueueSetting overrides settings for the queues whose channel matches Queue. A zero field is omitted, so the queue
// inherits the value from Queues or from its creator. To turn a limit off, set it to [None]. The comments of the fields
// describe the configuration file, which writes None as 0.
type QueueSetting struct {
	// Queue is the queue name or pattern that this entry applies to, such as orders.*. In a pattern, * matches any text
	// that contains no dot, and a final > matches the rest of the name.
	Queue string `yaml:"queue"`
	// Exclusive delivers the queue's messages to only one consumer at a time, like a single active consumer in
	// RabbitMQ. Default false.
	Exclusive bool `yaml:"exclusive"`
	// Prioritized prepares the queue for consumer priorities from its first subscription. Priorities also work without
	// it, but the queue then changes its delivery mode when a consumer first sends the x-priority header. Default
	// false.
	Prioritized bool `yaml:"prioritized"`
	// MaxPriority is the queue's highest message priority, from 1 to 255. The queue then delivers messages with a
	// higher priority header first, and treats larger values as this one. It takes precedence over a client's
	// x-max-priority. 0 leaves the choice to clients.
	MaxPriority int `yaml:"max_priority"`
	// AckTimeout overrides queues.ack_timeout. 0 means no timeout.
	AckTimeout time.Duration `yaml:"ack_timeout" zero:"none"`
	// MaxDeliveries overrides queues.max_deliveries. 0 means no limit.
	MaxDeliveries int `yaml:"max_deliveries" zero:"none"`
	// DeadLetterQueue is the name of the queue that receives this queue's dead letters, including its expired messages.
	// It overrides both queues.dead_letter_queue and the x-dead-letter-routing-key header.
	DeadLetterQueue string `yaml:"dead_letter_queue"`
	// MaxBytes overrides queues.max_bytes. 0 means no limit.
	MaxBytes Size `yaml:"max_bytes" zero:"none"`
	// MaxAge is how long a message stays in the queue before the message is discarded. If the queue has a
	// dead-letter target of its own, the message moves there instead, and the limit works like x-message-ttl. It takes
	// precedence over a client's x-message-ttl. 0 means no limit.
	MaxAge time.Duration `yaml:"max_age" zero:"none"`
	// MaxLength is the maximum number of messages in the queue, including unacknowledged messages. If this setting or
	// max_length_bytes is set, a client's x-max-length, x-max-length-bytes and x-overflow are ignored. 0 means no
	// limit.
	MaxLength int `yaml:"max_length" zero:"none"`
	// MaxLengthBytes is the maximum total size of the message bodies in the queue, including unacknowledged messages. 0
	// means no limit.
	MaxLengthBytes Size `yaml:"max_length_bytes" zero:"none"`
	// Overflow is what happens when the queue reaches its maximum length. "drop-head" drops the oldest messages, and
	// "reject-publish" rejects new messages. It is required if the entry has a length limit and a dead_letter_queue. If
	// it is empty, the oldest messages are dropped, unless the queue has a dead-letter target of its own or a client
	// has set both the limit and x-overflow.
	Overflow string `yaml:"overflow"`
	// Expires overrides queues.expires. It takes precedence over a client's x-expires and auto-delete. 0 keeps the
	// queue forever, even if it matches queues.auto_delete.
	Expires time.Duration `yaml:"expires" zero:"none"`
}

// RPC configures /command and /query destinations.
type RPC struct {
	// Timeout is the maximum time that a request waits for its reply. It must be a whole number of milliseconds.
	// Default 30 s.
	Timeout time.Duration `yaml:"timeout"`
	// StompResponders allows STOMP clients to subscribe to /command and /query destinations and reply to the requests.
	// Default false.
	StompResponders bool `yaml:"stomp_responders"`
	// HoldEarlyReplies makes the messages for a /temp-queue or /temp-topic wait until the client subscribes to it, as
	// ActiveMQ does. Otherwise they arrive without a SUBSCRIBE, as on RabbitMQ. Default false.
	HoldEarlyReplies bool `yaml:"hold_early_replies"`
}

// Transactions configures STOMP transactions.
type Transactions struct {
	// Remember is how long natstomp remembers the x-dedup-id header of a COMMIT frame. During this time, it discards
	// further transactions with the same ID. The value must be at least 1 s. Default 24 h.
	Remember time.Duration `yaml:"remember"`
	// DelayReceipts holds back the RECEIPT for a SEND in a transaction until the COMMIT has succeeded, as RabbitMQ
	// does. A client that waits for such a RECEIPT before it sends COMMIT then waits forever. Default false.
	DelayReceipts bool `yaml:"delay_receipts"`
}
