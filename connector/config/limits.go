package config

import (
	"time"
)

// Limits bounds the memory and time that clients can use. 0 means no limit only where a field's comment says so. The
// other limits cannot be disabled, because they bound the memory that a client can make natstomp use.
type Limits struct {
	// Connections is the maximum number of open connections. 0 means no limit. Default 10,000.
	Connections int `yaml:"connections"`
	// ConnectionsPerUser is the maximum number of open connections per user on one node. Anonymous connections are not
	// counted. 0 means no limit. Default 0.
	ConnectionsPerUser int `yaml:"connections_per_user"`
	// ConnectTimeout is how long a new connection has to complete its CONNECT frame. Default 10 s.
	ConnectTimeout time.Duration `yaml:"connect_timeout"`
	// Heartbeat is the minimum heart-beat interval in either direction, in whole milliseconds. 0 disables heart-beats.
	// A client that does not ask for heart-beats gets none. Default 1 s.
	Heartbeat time.Duration `yaml:"heartbeat"`
	// Subscriptions is the maximum number of subscriptions per connection. 0 means no limit. Default 256.
	Subscriptions int `yaml:"subscriptions"`
	// Subscribers is the maximum number of client subscriptions per destination on one node. A wildcard destination
	// counts as a separate destination. 0 means no limit. Default 0.
	Subscribers int `yaml:"subscribers"`
	// Transactions is the maximum number of open transactions per connection. 0 means no limit. Default 16.
	Transactions int `yaml:"transactions"`
	// TransactionFrames is the maximum number of frames in one transaction, from 1 to 900. Default 900.
	TransactionFrames int `yaml:"transaction_frames"`
	// TransactionBytes is the maximum total size of the open transactions of a connection. Default 16 MiB.
	TransactionBytes Size `yaml:"transaction_bytes"`
	// Unacked is the maximum number of unacknowledged messages per connection. Delivery from queues pauses at this
	// limit. 0 means no limit, and is allowed only if unacked_bytes is not 0. Default 1,000.
	Unacked int `yaml:"unacked"`
	// UnackedBytes is the maximum total body size of the unacknowledged messages of a connection. A message larger than
	// this limit is delivered on its own. 0 means no limit, and is allowed only if unacked is not 0. Default 16 MiB.
	UnackedBytes Size `yaml:"unacked_bytes"`
	// RPCPending is the maximum number of requests for which a connection awaits a reply. It also limits the number of
	// requests that the connection has received and not yet replied to. Default 1,024.
	RPCPending int `yaml:"rpc_pending"`
	// Queues is the maximum number of queues that are created automatically on first use. 0 means no limit. Default
	// 1,000.
	Queues int `yaml:"queues"`
	// Durables is the maximum number of durable subscriptions on the stream of stored topics. 0 means no limit. Default
	// 1,000.
	Durables int `yaml:"durables"`
	// Destination is the maximum length of a destination in bytes, from 1 to 512. Default 512.
	Destination int `yaml:"destination"`
	// ID is the maximum length in bytes of ids, receipts and transaction names. Default 1,024.
	ID int `yaml:"id"`
	// Headers is the maximum number of headers in a frame. Default 64.
	Headers int `yaml:"headers"`
	// HeaderLine is the maximum size of one header line. Default 32 KiB.
	HeaderLine Size `yaml:"header_line"`
	// HeaderBytes is the maximum total size of the header lines of a frame. JetStream stores at most 64 KiB of headers
	// per message, including the headers that natstomp adds. Default 60 KiB.
	HeaderBytes Size `yaml:"header_bytes"`
	// Passcode is the maximum size of one header line before the client is connected. It must leave room for a token in
	// the passcode header. Default 16 KiB.
	Passcode Size `yaml:"passcode"`
	// FrameBeforeConnect is the maximum size of a frame before the client is connected. It must not be less than
	// limits.passcode. Default 32 KiB.
	FrameBeforeConnect Size `yaml:"frame_before_connect"`
	// Body is the maximum body size of a SEND frame, up to 30MiB. If the NATS server has a lower limit, that limit
	// applies. Default 4 MiB.
	Body Size `yaml:"body"`
	// PendingBytes is the maximum amount of data that can wait to be written to a connection. It must not be less than
	// limits.body. Default 16 MiB.
	PendingBytes Size `yaml:"pending_bytes"`
	// SlowConsumer is the action taken when topic messages exceed pending_bytes: close closes the connection, and drop
	// discards the newest message. Default close.
	SlowConsumer string `yaml:"slow_consumer"`
	// WriteStall is how long writing to a socket may make no progress before the connection is closed. Default 10 s.
	WriteStall time.Duration `yaml:"write_stall"`
	// FramesPerSecond is the maximum number of frames that a connection may send per second. 0 means no limit. Default
	// 0.
	FramesPerSecond int `yaml:"frames_per_second"`
	// PublishWindow is the maximum number of frames per connection that can wait for confirmation from NATS at the same
	// time. 1 guarantees strict ordering. Default 1,024.
	PublishWindow int `yaml:"publish_window"`
}

// DefaultLimits returns the defaults of the limits section.
func DefaultLimits() Limits {
	return Limits{
		Connections:        10_000,
		ConnectTimeout:     10 * time.Second,
		Heartbeat:          time.Second,
		Subscriptions:      256,
		Transactions:       16,
		TransactionFrames:  900,
		TransactionBytes:   16 << 20,
		Unacked:            1_000,
		UnackedBytes:       16 << 20,
		RPCPending:         1_024,
		Queues:             1_000,
		Durables:           1_000,
		Destination:        512,
		ID:                 1_024,
		Headers:            64,
		HeaderLine:         32 << 10,
		HeaderBytes:        60 << 10,
		Passcode:           16 << 10,
		FrameBeforeConnect: 32 << 10,
		Body:               4 << 20,
		PendingBytes:       16 << 20,
		SlowConsumer:       "close",
		WriteStall:         10 * time.Second,
		PublishWindow:      1_024,
	}
}
