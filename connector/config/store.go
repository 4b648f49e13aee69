package config

import (
	"math"
	"time"
)

// AutoAge is the value of Store.MaxAge that is written as "auto".
const AutoAge time.Duration = -math.MaxInt64

// Store configures stored topics, and the storage of durable subscriptions.
type Store struct {
	// MaxAge is how long stored topics retain a message, even if a durable subscription has not acknowledged it. The
	// value "auto" means 7 days, and longer while a durable subscription needs the message. 0 means no limit. Default
	// auto.
	MaxAge time.Duration `yaml:"max_age"`
	// DurableMaxAge is how long a message waits for durable subscriptions on ordinary topics, including the queues of
	// virtual topics. Older messages are deleted, even if they are unacknowledged. 0 means no limit. Default 0.
	DurableMaxAge time.Duration `yaml:"durable_max_age"`
	// MaxBytes is the maximum size of each JetStream stream that holds messages for stored topics or durable
	// subscriptions. All /topic-store destinations share one stream. Near the limit, natstomp deletes the oldest
	// messages that no durable subscription needs. If that frees no room, the topics whose subscriptions hold the space
	// reject new messages. 0 means no limit. Default 10 GiB.
	MaxBytes Size `yaml:"max_bytes"`
	// MaxMessages is how many messages each stored topic retains. At the limit, a new message deletes the oldest
	// message of the same topic, even if a subscriber has not read it. The limit does not apply to durable
	// subscriptions on ordinary topics. 0 means no limit. Default 0.
	MaxMessages int `yaml:"max_messages"`
}
