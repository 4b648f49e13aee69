package metrics

import "time"

// Sample is a snapshot of a server's state. The keys of its maps are label values and come from fixed lists. Counters
// never decrease from one Sample to the next.
type Sample struct {
	// Connections is the number of open connections.
	Connections map[ConnLabels]int
	// AcceptedConns counts connections since the start, by transport.
	AcceptedConns map[string]uint64
	// RejectedConns counts rejected connections, by reason.
	RejectedConns map[string]uint64
	// FramesReceived and FramesSent count frames, by command.
	FramesReceived, FramesSent map[string]uint64
	// BytesReceived and BytesSent count STOMP bytes by transport, excluding TLS and WebSocket framing.
	BytesReceived, BytesSent map[string]uint64
	// DeliveriesByPattern counts the messages passed to connections, by kind of destination.
	DeliveriesByPattern map[string]uint64
	// SubscriptionsByPattern is the number of open subscriptions, by kind of destination.
	SubscriptionsByPattern map[string]int
	// PendingReceipts is the number of client frames that are waiting for NATS to confirm them.
	PendingReceipts int
	// PendingBytes is the number of bytes waiting to be written to sockets.
	PendingBytes int
	// OverflowBytes is the space that the topic messages of slow subscribers take on disk, and OverflowSubscriptions is
	// the number of subscriptions that have such messages.
	OverflowBytes, OverflowSubscriptions int
	// UnackedMessages is the number of delivered messages that clients have not acked.
	UnackedMessages int
	// SlowConsumerEventsByAction counts the topic messages for which a connection's send buffer had no room. The key is
	// the action taken: "close" for closing the connection, or "drop" for dropping the message.
	SlowConsumerEventsByAction map[string]uint64
	// PublishersPaused is true while publishers are paused because memory is low.
	PublishersPaused bool
	// ConnsClosedForMemory counts the connections that were closed to free memory.
	ConnsClosedForMemory uint64
	// DroppedLogRecords counts the log records that were dropped because the log output could not keep up.
	DroppedLogRecords uint64
	// FrameAndTxBytes is the size of partly received frames and open transactions. It is counted only if a memory limit
	// is set.
	FrameAndTxBytes int
	// Policy is the state of the authorization policy.
	Policy Policy
	// AuthReloadFailed is true if the latest policy or authentication file is invalid and the previous one is still in
	// use.
	AuthReloadFailed bool
	// StoreUnavailable is true if some or all queues cannot store messages.
	StoreUnavailable bool
	// DiskFreeBytes and DiskSizeBytes describe the disk of the data directory. They are 0 if there is none.
	DiskFreeBytes, DiskSizeBytes int64
	// CertificateExpiries holds the time at which each certificate in use expires, by the setting that names it.
	CertificateExpiries map[string]time.Time
	// WarningsByKind is the number of current node warnings, by kind.
	WarningsByKind map[string]int
	// DurableStoreHolders holds the IDs of the subscriptions that the warnings about a nearly full store name.
	DurableStoreHolders []string
	// DamagedFilesByStream is the number of damaged files that the node found at startup.
	DamagedFilesByStream map[Stream]int
	// CompatibilityWarningsByKind is the total number of compatibility warnings, by the name of the rule.
	CompatibilityWarningsByKind map[string]uint64
	// WaitingTransactions is the number of committed transactions that could not yet store all of their messages.
	WaitingTransactions int
	// DeadLettersByReason counts messages that went to a dead-letter queue, by reason.
	DeadLettersByReason map[string]uint64
	// LateAcks counts ACKs and NACKs for messages that had already been redelivered to another consumer.
	LateAcks uint64
	// ExpiredMessages counts the expired messages that natstomp has discarded instead of storing or delivering them.
	ExpiredMessages uint64
	// DeletedQueues counts the unused queues that this node deleted automatically.
	DeletedQueues uint64
	// DroppedReplies counts replies that could not be delivered, by reason.
	DroppedReplies map[string]uint64
	// PullRequests counts pull requests to JetStream.
	PullRequests uint64
	// SendsDroppedInOutage counts SENDs that were dropped while NATS was unavailable. Only messages that are not stored
	// and request no receipt are dropped.
	SendsDroppedInOutage uint64
	// GroupMessagesLost counts topic messages that were lost because they were in flight to a member of an x-group when
	// that member unsubscribed. A message counts only if no other member could take it.
	GroupMessagesLost uint64
	// TrimmedMessages counts the messages that were dropped because their queue exceeded its length limit in bytes.
	TrimmedMessages uint64
	// PublishRetries counts how often the publish of a message to JetStream was retried.
	PublishRetries uint64
	// LostStreams counts the streams that were deleted from outside natstomp or lost their messages in a NATS restart.
	LostStreams uint64
	// Dispatch describes the queues that this node dispatches.
	Dispatch Dispatch
	// SessionQueues describes this node's part in the session queues. It is nil if they are turned off.
	SessionQueues *SessionQueues
	// Totals describes the stored messages of all nodes.
	Totals Totals
	NATSState
}

// NATSState is the part of a Sample that describes NATS.
type NATSState struct {
	// Cluster is nil unless the node is part of an embedded cluster.
	Cluster *Cluster
	// NATSConnsByRole holds the state of each connection to NATS, keyed by the connection's role.
	NATSConnsByRole map[string]NATSConnState
	// NATSServerVersion is the version of the NATS server, or empty if it is unknown.
	NATSServerVersion string
}

// Totals holds the totals over all queues and over all durable subscriptions. A field is nil if it is unknown.
type Totals struct {
	Queues   *QueueTotals
	Durables *DurableTotals
}

// Cluster is the state of the embedded cluster as one node sees it.
type Cluster struct {
	// NodeCount is the number of members, and UpCount is the number that the node can reach, including itself.
	NodeCount, UpCount int
	// SpareCount is the number of further nodes that can fail while every queue keeps working.
	SpareCount int
	// HasQuorum is true if a majority of the members is up and has a leader.
	HasQuorum bool
}

// Dispatch holds the totals over the dispatchers of one node.
type Dispatch struct {
	// Dispatchers is the number of queues that the node dispatches, and Bytes is the memory that their windows use.
	Dispatchers, Bytes int
	// Dispatched counts the messages passed to consumers. SetAside counts how often a message was set aside because no
	// selector matched it.
	Dispatched, SetAside uint64
}

// SessionQueues holds what one node counts about session queues.
type SessionQueues struct {
	// Subscribers is the number of session queues that have a subscriber on the node.
	Subscribers int
	// Abandoned counts the messages that were removed because their queue had no subscriber. Discarded counts those
	// that an ordinary queue would have dead-lettered.
	Abandoned, Discarded uint64
}

// Policy is the state of the authorization policy. It is zero if there is none.
type Policy struct {
	// AppliedCount counts the policies that were applied, and RejectedCount those that were rejected.
	AppliedCount, RejectedCount uint64
	// RuleCount is the number of rules in the current policy.
	RuleCount int
}

// ConnLabels holds the labels by which open connections are counted.
type ConnLabels struct {
	// Transport is one of tcp, tls, ws, wss, sockjs and local.
	Transport string
	// Version is the STOMP version, or "none" before CONNECTED.
	Version string
}

// NATSConnState is the state of a connection to NATS.
type NATSConnState struct {
	// Connected is true while the connection is up.
	Connected bool
	// Reconnects counts successful reconnects.
	Reconnects uint64
}

// Stream identifies a stream. Queue is empty unless the stream stores a queue.
type Stream struct{ Name, Queue string }
