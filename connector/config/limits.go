package config

import (
	"time"
)

// Limits bounds the memory and time that clients can use. 0 means no limit only where a field's comment says so. The
// other limits cannot be disabled, because they bound the memory that a client can make natstomp use.
type Limits struct {
	// Connections is the maximum number of logged-in connections on one node. Connections that have not logged in yet
	// have a separate limit. 0 means no limit. Default 10,000.
	Connections int `yaml:"connections"`
	// ConnectionsPerUser is the maximum number of open connections per user on one node. Anonymous connections are not
	// counted. 0 means that only limits.user_share applies. Default 0.
	ConnectionsPerUser int `yaml:"connections_per_user"`
	// ConnectTimeout is how long a new connection has to send its CONNECT frame. Default 10 s.
	ConnectTimeout time.Duration `yaml:"connect_timeout"`
	// Heartbeat is the shortest heart-beat interval that a client can negotiate. It must be a whole number of
	// milliseconds. natstomp uses heart-beats only if the client asks for them. 0 disables heart-beats for all clients.
	// Default 1 s.
	Heartbeat time.Duration `yaml:"heartbeat"`
	// Subscriptions is the maximum number of subscriptions per connection. 0 means no limit. Default 1,024.
	Subscriptions int `yaml:"subscriptions"`
	// Subscribers is the maximum number of client subscriptions per destination on one node. A wildcard pattern counts
	// as a separate destination. For example, a subscription to /topic/news/* does not count toward the limit of
	// /topic/news/eu. 0 means no limit. Default 0.
	Subscribers int `yaml:"subscribers"`
	// WildcardQueues is the maximum number of queues that the wildcards of one connection may match. Each of them also
	// counts toward limits.subscriptions. 0 means no limit. Default 500.
	WildcardQueues int `yaml:"wildcard_queues"`
	// SelectorBytes is the maximum memory that the parsed selectors of a connection may use. A comparison takes about
	// 300 bytes, and a LIKE about 1,000. Default 2 MiB.
	SelectorBytes Size `yaml:"selector_bytes"`
	// Transactions is the maximum number of open transactions per connection. 0 means no limit. Default 16.
	Transactions int `yaml:"transactions"`
	// TransactionFrames is the maximum number of frames in one transaction, from 1 to 900. Default 900.
	TransactionFrames int `yaml:"transaction_frames"`
	// TransactionBytes is the maximum total size of the open transactions of a connection. Default 16 MiB.
	TransactionBytes Size `yaml:"transaction_bytes"`
	// Unacked is the maximum number of unacknowledged messages per connection. Delivery from queues pauses at this
	// limit, but a subscription without unacknowledged messages can always receive one. 0 means no limit, but this
	// setting and limits.unacked_bytes cannot both be 0. Default 1,000.
	Unacked int `yaml:"unacked"`
	// UnackedBytes is the maximum total body size of the unacknowledged messages of a connection. A subscription
	// without unacknowledged messages can always receive one, whatever its size. 0 means no limit. Default 16 MiB.
	UnackedBytes Size `yaml:"unacked_bytes"`
	// ReplayBytes is the maximum total size, including headers, of the earlier messages that one connection may read
	// from stored topics and with queue browsers. Messages that are stored after a subscription was created do not
	// count. natstomp closes a connection that would exceed the limit. The host application is exempt. 0 means no
	// limit. Default 0.
	ReplayBytes Size `yaml:"replay_bytes"`
	// RPCPending is the maximum number of requests per connection that are waiting for a reply. The limit applies
	// separately to the requests that a client has sent and to the requests that it has received. Default 1,024.
	RPCPending int `yaml:"rpc_pending"`
	// Queues is the maximum number of queues that natstomp creates on first use. Queues listed in queues.declare do not
	// count. 0 means no limit. Default 1,000.
	Queues int `yaml:"queues"`
	// Durables is the maximum number of durable subscriptions per JetStream stream. By default, all /topic destinations
	// share one stream, and all /topic-store destinations share another. 0 means no limit. Default 1,000.
	Durables int `yaml:"durables"`
	// UserShare is the fraction of limits.connections, limits.subscribers, limits.queues and limits.durables that one
	// logged-in user may use. The result is rounded down, but is at least 1. It applies separately to queues and
	// dead-letter queues. To make room for a new queue, natstomp deletes only the empty queues of the same user. The
	// value must be greater than 0. 1 turns shares off. Default 0.9.
	UserShare float64 `yaml:"user_share"`
	// Destination is the maximum length of a destination in bytes, from 1 to 512. Default 512.
	Destination int `yaml:"destination"`
	// ID is the maximum length in bytes of a subscription ID, a receipt ID or a transaction name. Default 1,024.
	ID int `yaml:"id"`
	// Headers is the maximum number of headers in a frame. Default 64.
	Headers int `yaml:"headers"`
	// HeaderLine is the maximum size of one header line. Default 32 KiB.
	HeaderLine Size `yaml:"header_line"`
	// HeaderBytes is the maximum total size of the header lines of a frame. JetStream stores at most 64 KiB of headers
	// per message, including the headers that natstomp adds. Default 60 KiB.
	HeaderBytes Size `yaml:"header_bytes"`
	// Passcode is the maximum size of one header line before the client has logged in. It must be large enough for a
	// JWT in the "passcode" header of CONNECT. Default 16 KiB.
	Passcode Size `yaml:"passcode"`
	// FrameBeforeConnect is the maximum size of a frame before the client has logged in. It must be at least
	// limits.passcode. Default 32 KiB.
	FrameBeforeConnect Size `yaml:"frame_before_connect"`
	// Body is the maximum body size of a SEND frame, up to 30MiB. If an external NATS server has a lower max_payload
	// setting, that limit applies. Default 4 MiB.
	Body Size `yaml:"body"`
	// PendingBytes is the maximum size of the outgoing buffer of a connection, which holds the data that is waiting to
	// be written to the client. It must be at least limits.body. Default 16 MiB.
	PendingBytes Size `yaml:"pending_bytes"`
	// OverflowBytes is how much space in the data directory a node may use for topic messages that do not fit in the
	// outgoing buffers. It has no effect if limits.slow_consumer is "drop", or with an external NATS server. 0 turns
	// the overflow off. Default 1 GiB.
	OverflowBytes Size `yaml:"overflow_bytes"`
	// SlowConsumer is the action to take when a topic message does not fit in the outgoing buffer
	// (limits.pending_bytes). With "close", the message waits on disk, and natstomp closes the connection when
	// limits.overflow_bytes is used up. With "drop", it discards the new message. Default close.
	SlowConsumer string `yaml:"slow_consumer"`
	// WriteStall is how long a write to a client may be blocked before the login, or while the connection is closing.
	// It is also how long a SockJS client on an HTTP transport may stop polling or reading. It does not apply to
	// other clients. Default 10 s.
	WriteStall time.Duration `yaml:"write_stall"`
	// FramesPerSecond is the maximum number of frames that a client may send per second. natstomp closes a connection
	// that exceeds the limit. 0 means no limit. Default 0.
	FramesPerSecond int `yaml:"frames_per_second"`
	// PublishWindow is the maximum number of frames per connection that can wait for confirmation from NATS at the same
	// time. At this limit, natstomp stops reading from the connection until NATS catches up. A value of 1 preserves
	// message order even during a failover in a NATS cluster, but reduces throughput. Default 1,024.
	PublishWindow int `yaml:"publish_window"`
}

// DefaultLimits returns the defaults of the limits section.
func DefaultLimits() Limits {
	return Limits{
		Connections:        10_000,
		ConnectTimeout:     10 * time.Second,
		Heartbeat:          time.Second,
		Subscriptions:      1_024,
		WildcardQueues:     500,
		SelectorBytes:      2 << 20,
		Transactions:       16,
		TransactionFrames:  900,
		TransactionBytes:   16 << 20,
		Unacked:            1_000,
		UnackedBytes:       16 << 20,
		RPCPending:         1_024,
		Queues:             1_000,
		Durables:           1_000,
		UserShare:          0.9,
		Destination:        512,
		ID:                 1_024,
		Headers:            64,
		HeaderLine:         32 << 10,
		HeaderBytes:        60 << 10,
		Passcode:           16 << 10,
		FrameBeforeConnect: 32 << 10,
		Body:               4 << 20,
		PendingBytes:       16 << 20,
		OverflowBytes:      1 << 30,
		SlowConsumer:       "close",
		WriteStall:         10 * time.Second,
		PublishWindow:      1_024,
	}
}
