package adminapi

import "time"

// Queue is the JSON form of a queue.
type Queue struct {
	Name        string `json:"name"`        // The queue's name without its prefix, as in "a.b".
	Destination string `json:"destination"` // The destination. It includes the virtual host, like Name.
	Host        string `json:"host"`        // The virtual host. Empty for the default host.
	Stream      string `json:"stream"`      // Stream and Consumer name the queue's JetStream stream and consumer.
	Consumer    string `json:"consumer"`
	// IsBoundToExistingStream is true if the setting destinations.bindings maps the queue to an existing JetStream
	// stream.
	IsBoundToExistingStream bool `json:"bound"`

	MessageCount uint64 `json:"messages"` // The number of messages, including unacked messages.
	Unacked      int    `json:"unacked"`  // Messages delivered to STOMP clients and not yet acked.
	// Waiting is MessageCount minus Unacked. It includes the messages that a dispatcher holds or has set aside.
	Waiting uint64 `json:"waiting"`
	// Bytes is the total size of the queue's messages. It is 0 for a session queue, and for a queue that is bound to an
	// existing JetStream stream (see IsBoundToExistingStream).
	Bytes           uint64 `json:"bytes"`
	MaxBytes        uint64 `json:"max_bytes"`
	SubscriberCount int    `json:"consumers"` // The number of STOMP subscriptions to the queue on all nodes.
	// OldestMessageAt is the time at which the oldest message was stored. It is null if the queue is empty, or if the
	// configuration maps the queue to an existing JetStream stream (see IsBoundToExistingStream).
	OldestMessageAt *time.Time `json:"oldest_at"`
	InPerSecond     float64    `json:"in_per_second"`
	OutPerSecond    float64    `json:"out_per_second"`
	// DeadLetterQueue is the name of the queue that receives this queue's dead letters. It is empty if this queue is
	// itself a dead-letter queue, or a session queue.
	DeadLetterQueue string `json:"dead_letter_queue"`
	// DeadLetterKind says how the queue uses DeadLetterQueue. It is empty if there is no dead-letter queue.
	DeadLetterKind string `json:"dead_letter_kind"`
	// DeadLetterCount is the number of messages in dlq.<name>. With DeadLettersOwn, it includes DeadLetterQueue.
	DeadLetterCount uint64 `json:"dead_letters"`
	// IsRetryQueue is true if the messages wait without a consumer until they expire into a retry loop.
	IsRetryQueue bool `json:"retry_queue"`
	IsPaused     bool `json:"paused"` // True if an operator has paused the deliveries.
	// Arguments holds the queue's effective arguments. Each value comes from the client that created the queue, the
	// configuration or an operator. A key is either a key of queues.settings or "auto_delete". The map is never null.
	Arguments map[string]string `json:"arguments"`
	Losses    QueueLosses       `json:"estimated_losses"`
	// Limits lists all limits on the length and the size of the queue. It is never null.
	Limits []QueueLimit `json:"limits"`
	// FillLimit names the closest of the limits that reject messages, and is empty if there is none. FillRatio is the
	// used fraction of that limit, and is 1 if the queue is full.
	FillLimit string  `json:"fill_limit"`
	FillRatio float64 `json:"fill_ratio"`
	// Replicas lists the copies of a replicated queue, the leader first. It is omitted for other queues.
	Replicas []QueueReplica `json:"replicas,omitempty"`
	// Warning is the most urgent warning if the queue needs attention, and otherwise empty.
	Warning string `json:"remark"`
}

// The values of Queue.Warning.
const (
	WarningFull            = "full"
	WarningNearlyFull      = "nearly full"
	WarningDropsOldest     = "drops oldest"
	WarningPaused          = "paused"
	WarningNotAcknowledged = "not acknowledged"
	WarningUnmatched       = "no selector matches"
	WarningNoConsumers     = "no consumers"
	WarningDeadLetters     = "dead letters"
)

// The values of Queue.DeadLetterKind.
const (
	DeadLettersOwn     = "own"    // No other queue has the same dead-letter queue.
	DeadLettersShared  = "shared" // The dead-letter queue also serves other queues.
	DeadLettersRetried = "retry"  // The dead letters enter a loop of queues that pass their dead letters to each other.
	DeadLettersHidden  = "hidden" // The caller may not read the dead-letter queue, so Queue.DeadLetterQueue is empty.
)

// MaxAckSilence is how long one consumer may stop acking before its queue gets WarningNotAcknowledged, even if the
// other consumers keep working.
const MaxAckSilence = 2 * time.Minute

// QueueLosses estimates how many messages have left a queue without being consumed or dead-lettered, since the
// responding node started.
type QueueLosses struct {
	Expired uint64 `json:"expired"`
	Dropped uint64 `json:"dropped"` // Dropped at max_length or max_length_bytes.
	// HasRecentDrops is true if Dropped has grown in the last 15 minutes, and the limits have not changed since.
	HasRecentDrops bool `json:"recent_drops"`
}

// QueuePause is the result of pausing or resuming a queue.
type QueuePause struct {
	Name     string `json:"name"`
	IsPaused bool   `json:"paused"`
	// UnresponsiveNodes lists the nodes that did not confirm the change. They apply it when they return.
	UnresponsiveNodes []string `json:"silent_nodes"`
}

// QueueLimit says how close a queue is to one of its limits.
type QueueLimit struct {
	// Name is max_bytes, max_length, max_length_bytes or queues.max_total_bytes.
	Name string `json:"name"`
	// Used and Max are in messages for max_length, and otherwise in bytes.
	Used uint64 `json:"used"`
	Max  uint64 `json:"max"`
	// IsReached is true if there is no room for another message of the queue's average size.
	IsReached bool `json:"reached"`
	// Drops is true if the queue drops its oldest messages at this limit, instead of rejecting new ones.
	Drops bool `json:"drops"`
}

// QueueReplica is the copy of a queue on one NATS server. In an embedded cluster, a server has the name of its node.
type QueueReplica struct {
	Server   string `json:"server"`
	IsLeader bool   `json:"leader"`
	IsActive bool   `json:"online"` // False if the leader has not heard from the server for five seconds.
}

// SessionQueueSummary sums up the session queues of all nodes. Except for QueueCount, its fields are as in Queue.
type SessionQueueSummary struct {
	QueueCount      int     `json:"queues"` // The number of session queues that hold messages.
	MessageCount    uint64  `json:"messages"`
	Unacked         int     `json:"unacked"`
	Bytes           uint64  `json:"bytes"`
	MaxBytes        uint64  `json:"max_bytes"`
	SubscriberCount int     `json:"consumers"`
	InPerSecond     float64 `json:"in_per_second"`
	OutPerSecond    float64 `json:"out_per_second"`
	FillLimit       string  `json:"fill_limit"`
	FillRatio       float64 `json:"fill_ratio"`
	Warning         string  `json:"remark"`
}

// QueueList is the response that lists all queues.
type QueueList struct {
	Queues []Queue `json:"queues"` // Excludes session queues.
	// SessionQueues is null if session queues are turned off, or if their stream is in OfflineStreams.
	SessionQueues *SessionQueueSummary `json:"session_queues"`
	// UnresponsiveNATSServers lists the NATS servers that should hold queue replicas but do not respond.
	UnresponsiveNATSServers []string `json:"absent_servers"`
	// OfflineStreams lists the streams for which no NATS server responds. Their queues are missing from Queues.
	OfflineStreams []string `json:"offline_streams"`
	// UnresponsiveNodes lists the nodes that did not respond. Their consumers and unacked messages are not counted.
	UnresponsiveNodes []string `json:"silent_nodes"`
}

// QueueDetail is a queue with its consumers. The consumers with the most unacked messages come first.
type QueueDetail struct {
	Queue
	IsSessionQueue    bool              `json:"session_queue"`
	Dispatch          QueueDispatch     `json:"dispatch"`
	Settings          []QueueSetting    `json:"settings"` // Never null.
	Subscribers       []QueueSubscriber `json:"readers"`
	UnresponsiveNodes []string          `json:"silent_nodes"` // See QueueList.
	// Backlog is the history of the queue over the last hour, oldest first. The last sample is the current state.
	Backlog []QueueSample `json:"backlog"`
	// DeniedActions lists the changes that a team member may not make: "publish", "remove" (purge, move and delete
	// messages) and "redrive". It is omitted if it is empty.
	DeniedActions []string `json:"denied_actions,omitempty"`
}

// OtherUser takes the place of the name of any other user in the responses to a team member.
const OtherUser = "(another user)"

// The values of QueueDispatch.Mode.
const (
	ModePlain      = "plain"      // Consumers fetch their messages directly from JetStream.
	ModeDispatched = "dispatched" // One node chooses the consumer of each message.
	ModeUnknown    = "unknown"    // The dispatcher's state could not be read.
)

// QueueDispatch describes how the messages of a queue reach its consumers. Unless Mode is ModeDispatched, the other
// fields are zero.
type QueueDispatch struct {
	Mode        string `json:"mode"`
	Node        string `json:"node"`         // The node that dispatches the queue.
	IsExclusive bool   `json:"exclusive"`    // True if only one consumer receives messages.
	MaxPriority int    `json:"max_priority"` // The highest message priority, or 0 if priorities are ignored.
	GroupCount  int    `json:"groups"`       // The number of message groups that the dispatcher tracks.
	// InWindow counts the waiting messages that the dispatcher holds in memory. SetAside counts those that it has
	// returned to the stream for a while because no selector matches them.
	InWindow int `json:"in_window"`
	SetAside int `json:"set_aside"`
}

// QueueSubscriber is a subscription that consumes from a queue.
type QueueSubscriber struct {
	ConnectionID    string `json:"connection"` // The connection's ID.
	Node            string `json:"node"`
	ClientID        string `json:"client_id"`
	Username        string `json:"username"`
	ConnectClientID string `json:"connect_client_id"`
	RemoteAddr      string `json:"remote_addr"`
	SubscriptionID  string `json:"subscription"` // The id header of SUBSCRIBE.
	Ack             string `json:"ack"`
	Unacked         int    `json:"unacked"`
	ConsumerOptions
}

// QueueSettingValues maps the names of settings to their new values as text. A nil value removes the operator's value.
type QueueSettingValues = map[string]*string

// QueueSetting is a setting of a queue with the value in effect.
type QueueSetting struct {
	Name  string `json:"name"`  // A key of queues.settings, or auto_delete.
	Value string `json:"value"` // As in the configuration file, or "none".
	// Source is "default", "configuration", "creator" (an argument of the client that created the queue) or "operator".
	Source string `json:"source"`
	// InheritedValue is the value that applies without an operator's value.
	InheritedValue string `json:"inherited"`
	IsChangeable   bool   `json:"changeable"`
}

// QueueChange is the result of creating a queue or changing its settings.
type QueueChange struct {
	Name     string         `json:"name"`
	Settings []QueueSetting `json:"settings"`
	// Notes are sentences about the effects that the operator should know of. It is never null.
	Notes []string `json:"notes"`
	// UnresponsiveNodes lists the nodes that did not confirm the change. They apply it within a minute.
	UnresponsiveNodes []string `json:"silent_nodes"`
}
