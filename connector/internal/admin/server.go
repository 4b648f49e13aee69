package admin

import (
	"context"
	"io"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// Server is the node that the admin API inspects and controls. Its methods must be safe for concurrent use.
//
// If a method returns a *StatusError, the HTTP response has that error's status. Any other error is assumed to be a
// NATS failure and results in status 503 and an explanation from package warning.
//
// The context of each call holds the Caller. The methods behind teamRoutes must apply its Permissions.
type Server interface {
	// CheckStarted returns nil once the node has finished starting. A later NATS failure does not change the
	// result.
	CheckStarted() error
	// CheckReady returns nil if the node can serve clients, and otherwise the reason why it cannot.
	CheckReady() error
	// ReadinessChecks returns the individual checks that /readyz reports.
	ReadinessChecks() []adminapi.CheckResult

	// Overview describes this node. The result includes the metric samples that were taken after samplesSince.
	Overview(samplesSince time.Time) adminapi.Overview
	// Settings returns the effective configuration without secrets. It returns nil if a Go program that embeds natstomp
	// supplied the configuration.
	Settings() []adminapi.Setting

	// Nodes describes all nodes. It does not need a quorum.
	Nodes(ctx context.Context) (adminapi.NodeList, error)
	// RemoveNode takes one step toward the removal of a node from the embedded cluster. It fails unless isDown
	// says correctly whether the node is down.
	RemoveNode(ctx context.Context, name string, isDown bool) (adminapi.Step, error)
	// Rebalance takes one step toward an even spread of the embedded cluster's replicas and leaders.
	Rebalance(ctx context.Context) (adminapi.Step, error)

	// LocalConnections returns the open sessions of this node.
	LocalConnections() []adminapi.Connection
	// Connections returns a page of sessions.
	Connections(ctx context.Context, q ConnectionQuery) (adminapi.ConnectionPage, error)
	// Disconnect closes the session with the given ID.
	Disconnect(ctx context.Context, id string) error

	// Refusals returns the most recent ERROR frames sent to clients, on all nodes.
	Refusals(ctx context.Context) (adminapi.RefusalList, error)
	// CompatibilityWarnings returns the compatibility warnings of all nodes.
	CompatibilityWarnings(ctx context.Context) (adminapi.CompatibilityWarningList, error)

	// Topics returns a page of the topics that have subscribers on any node.
	Topics(ctx context.Context, q TopicQuery) (adminapi.TopicPage, error)
	// TailTopic subscribes to a topic. It calls onMessage for one message at a time, and onMessage must not block.
	TailTopic(ctx context.Context, q TailQuery, onMessage func(adminapi.Message)) (TailSubscription, error)

	// Queues returns all queues, sorted by name.
	Queues(ctx context.Context) (adminapi.QueueList, error)
	// Queue returns a queue and its consumers. The name is the queue's channel or its destination.
	Queue(ctx context.Context, name string) (adminapi.QueueDetail, error)
	// PeekMessages returns a page of a queue's messages without consuming them. PeekDeadLetters does the same for the
	// dead letters that Redrive would choose from, and SearchQueues for the messages of all queues.
	PeekMessages(ctx context.Context, name string, q MessageQuery) (adminapi.MessageList, error)
	PeekDeadLetters(ctx context.Context, name string, q MessageQuery) (adminapi.MessageList, error)
	SearchQueues(ctx context.Context, q MessageQuery) (adminapi.MessageList, error)
	// WatchQueue passes the events of a queue to emit, until ctx ends or an error occurs. The first call of emit means
	// that the watch has begun. emit may block, and is also called without events.
	WatchQueue(ctx context.Context, name string, filter MessageFilter, emit func([]adminapi.QueueEvent) error) error
	// PurgeQueue empties a queue, and DeleteQueue also deletes it. Both return the number of messages removed.
	PurgeQueue(ctx context.Context, name string) (uint64, error)
	DeleteQueue(ctx context.Context, name string) (uint64, error)
	// MoveMessages moves messages to another queue.
	MoveMessages(ctx context.Context, name string, r adminapi.MoveRequest) (adminapi.MoveResult, error)
	// Redrive moves a queue's dead letters back into the queue.
	Redrive(ctx context.Context, name string, r adminapi.RedriveRequest) (adminapi.RedriveResult, error)
	// DeleteMessages deletes the messages with the given IDs from a queue.
	DeleteMessages(ctx context.Context, name string, ids []string) (adminapi.DeleteMessagesResult, error)
	// CreateQueue creates a queue with the given settings. It fails if the queue exists.
	CreateQueue(ctx context.Context, name string, values adminapi.QueueSettingValues) (adminapi.QueueChange, error)
	// ChangeQueue changes the given settings of a queue. Unless allowDrop is set, it fails with the status 428 if the
	// new limits would drop messages that the queue holds.
	ChangeQueue(ctx context.Context, name string, values adminapi.QueueSettingValues, allowDrop bool) (adminapi.QueueChange, error)
	// SetQueuePaused stops or continues the deliveries from a queue or a virtual-topic queue on all nodes.
	SetQueuePaused(ctx context.Context, name string, isPaused bool) (adminapi.QueuePause, error)

	// Publish sends a message like a SEND frame, and returns when a client would receive the RECEIPT.
	Publish(ctx context.Context, destination string, headers map[string]string, body []byte) error
	// MaxBodyBytes returns the size limit of a message's body.
	MaxBodyBytes() int64

	// DurableSubscriptions returns a page of subscriptions.
	DurableSubscriptions(ctx context.Context, q DurableQuery) (adminapi.DurablePage, error)
	// DurableSubscription returns a subscription and its attached clients. An id is
	// adminapi.DurableSubscription.ID, or the name or destination of a virtual-topic queue.
	DurableSubscription(ctx context.Context, id string) (adminapi.DurableDetail, error)
	// PeekDurable is like PeekMessages, for the backlog of a subscription.
	PeekDurable(ctx context.Context, id string, q MessageQuery) (adminapi.MessageList, error)
	// PurgeDurable discards the backlog of a subscription. lastSeq is 0, or the LastSeq of an earlier result.
	PurgeDurable(ctx context.Context, id string, lastSeq uint64) (adminapi.DurablePurgeResult, error)
	// DeleteDurable deletes a subscription that has no attached client, and returns the size of its backlog.
	DeleteDurable(ctx context.Context, id string) (uint64, error)

	// WaitingTransactions returns the committed transactions that could not yet store all messages, oldest first.
	WaitingTransactions() ([]adminapi.WaitingTransaction, error)
	// DropTransaction discards the messages that a waiting transaction has yet to store, and returns their number.
	DropTransaction(ctx context.Context, id string) (int, error)

	// Backup writes a backup of the stored messages to w.
	Backup(ctx context.Context, w io.Writer) error
	// Restore restores the backup that it reads from r. It overwrites existing messages only if replace is true.
	// dataFormat is the format of a backup that does not state it, or 0.
	Restore(ctx context.Context, r io.Reader, replace bool, dataFormat int) (adminapi.BackupSummary, error)

	// Policy returns the state of the authorization policy.
	Policy() adminapi.PolicyStatus
	// Explain reports whether the current policy allows the action in q, and why. The result is an access.Explanation.
	Explain(q PolicyQuery) (any, error)
	// LogLevel and SetLogLevel get and set the level of the process log.
	LogLevel() (string, error)
	SetLogLevel(ctx context.Context, name string) error
	// Drain closes all client sessions, stops accepting new ones, and returns the number of sessions it closed.
	Drain(ctx context.Context) (int, error)
}

// StatusError is an error with its own HTTP status, typically because the request was wrong.
type StatusError struct {
	Status int // HTTP status code
	Text   string
}

// Error returns Text.
func (e *StatusError) Error() string { return e.Text }
