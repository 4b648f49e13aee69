package config

import (
	"time"
)

// Limits guard memory and time. 0 means no limit where the field says so; the others, which bound
// what a client can make natstomp hold, cannot be turned off.
type Limits struct {
	// Connections is how many connections may be open; 0 sets no limit. Default 10,000.
	Connections int `yaml:"connections"`
	// ConnectionsPerUser is how many connections of one identity may be open on a node; without a name they are not counted.
	// 0 sets no limit. Default 0.
	ConnectionsPerUser int `yaml:"connections_per_user"`
	// ConnectTimeout is the time until CONNECT must be complete. Default 10 s.
	ConnectTimeout time.Duration `yaml:"connect_timeout"`
	// Heartbeat is the shortest interval between heart-beats of either side, in whole milliseconds; 0 offers none. Who wants
	// none gets none. Default 1 s.
	Heartbeat time.Duration `yaml:"heartbeat"`
	// Subscriptions is how many subscriptions a connection may have; 0 sets no limit. Default 256.
	Subscriptions int `yaml:"subscriptions"`
	// Subscribers is how many subscriptions of clients a destination may have on a node; a pattern with wildcards is a destination of
	// its own. 0 sets no limit. Default 0.
	Subscribers int `yaml:"subscribers"`
	// Transactions is how many transactions a connection may have open; 0 sets no limit. Default 16.
	Transactions int `yaml:"transactions"`
	// TransactionFrames is how many frames one transaction holds, from 1 to 900. Default 900.
	TransactionFrames int `yaml:"transaction_frames"`
	// TransactionBytes is how many octets the open transactions of a connection hold together. Default 16 MiB.
	TransactionBytes Size `yaml:"transaction_bytes"`
	// Unacked is how many messages a connection may hold unacknowledged; pulling from queues pauses there. 0 sets no
	// limit, provided that unacked_bytes does. Default 1,000.
	Unacked int `yaml:"unacked"`
	// UnackedBytes is how many octets the bodies of those messages may have; a larger one comes alone. 0 sets no limit,
	// provided that unacked does. Default 16 MiB.
	UnackedBytes Size `yaml:"unacked_bytes"`
	// RPCPending is how many requests of a connection may wait for an answer, and how many requests it may have to
	// answer. Default 1,024.
	RPCPending int `yaml:"rpc_pending"`
	// Queues is how many queues are created by use; 0 sets no limit. Default 1,000.
	Queues int `yaml:"queues"`
	// Durables is how many durable subscriptions the stream of stored topics may have; 0 sets no limit. Default 1,000.
	Durables int `yaml:"durables"`
	// Destination is how many octets a destination may have, from 1 to 512. Default 512.
	Destination int `yaml:"destination"`
	// ID is how many octets ids, receipts and transaction names may have. Default 1,024.
	ID int `yaml:"id"`
	// Headers is how many headers a frame may have. Default 64.
	Headers int `yaml:"headers"`
	// HeaderLine is how many octets one header line may have. Default 32 KiB.
	HeaderLine Size `yaml:"header_line"`
	// HeaderBytes is how many octets all header lines of a frame may have. JetStream stores at most 64 KiB with a message, what
	// natstomp adds included. Default 60 KiB.
	HeaderBytes Size `yaml:"header_bytes"`
	// Passcode is how many octets one header line may have before the client is connected: room for a token in passcode.
	// Default 16 KiB.
	Passcode Size `yaml:"passcode"`
	// FrameBeforeConnect is how many octets a frame may have before the client is connected; not less than passcode.
	// Default 32 KiB.
	FrameBeforeConnect Size `yaml:"frame_before_connect"`
	// Body is how many octets the body of a SEND may have, up to 30MiB, or less where the NATS server takes less.
	// Default 4 MiB.
	Body Size `yaml:"body"`
	// PendingBytes is how many octets may wait to be written to a connection; not less than body. Default 16 MiB.
	PendingBytes Size `yaml:"pending_bytes"`
	// SlowConsumer says what happens when topic messages exceed pending_bytes: close the connection, or drop the newest
	// message. Default close.
	SlowConsumer string `yaml:"slow_consumer"`
	// WriteStall is how long a socket may accept nothing before it is closed. Default 10 s.
	WriteStall time.Duration `yaml:"write_stall"`
	// FramesPerSecond is how many frames a connection may send per second; 0 sets no limit. Default 0.
	FramesPerSecond int `yaml:"frames_per_second"`
	// PublishWindow is how many frames of a connection may wait for NATS at once; 1 keeps strict order. Default 1,024.
	PublishWindow int `yaml:"publish_window"`
}

// DefaultLimits returns the default settings of the section limits.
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
