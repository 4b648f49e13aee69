package backend

import (
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// Backend is a session's access to messaging and storage. Starting and stopping NATS is not part of it. Most methods
// forward to a part of the bridge, which documents the details; see nats.go.
type Backend interface {
	// Ready returns nil if NATS is available, and otherwise the reason why it is not.
	Ready() error
	// Durability returns the value of the durability header in the CONNECTED frame. The value tells the client how
	// safely a message is stored by the time its RECEIPT arrives.
	Durability() string
	// CheckDataFormat returns an error if route cannot be used until the stored data has been migrated.
	CheckDataFormat(route router.Route) error
	// ResolveQueue returns a session queue's route if route names a session queue. Otherwise it returns route
	// unchanged.
	ResolveQueue(route router.Route) router.Route
	// CheckBoundArguments passes the limits of a bound stream to check, and returns its result.
	CheckBoundArguments(route router.Route, check func(inEffect queue.Arguments) error) error
	// StoredTopicAges returns the age limits of a stored topic; see storedtopic.Manager.AgeLimits.
	StoredTopicAges(route router.Route) (history, backlog time.Duration, err error)
	// QueueExists implements access.QueueFinder.
	QueueExists(route router.Route, use router.Use) (bool, error)
	// DefaultHostName returns the stored name of the default virtual host, or "" if there is none.
	DefaultHostName() (string, error)
	// NameDefaultHost stores that name unless there is one, and returns the stored name.
	NameDefaultHost(name string) (string, error)
	// Gate returns the gate at which a backup holds back changes to the stored messages. SendQueue waits at it. For
	// Commit and for acks, that is up to the caller.
	Gate() *stream.Gate

	Sending
	Subscribing
	Acknowledging
	Requesting
}

// Sending holds the operations of SEND and COMMIT.
type Sending interface {
	// IsStored reports whether messages sent to route are stored in JetStream.
	IsStored(route router.Route) bool
	// WaitForStoredTopics blocks while the results of IsStored for topics may be outdated.
	WaitForStoredTopics() error
	// CheckTopicRoom returns an error if the store of durable subscriptions has no room for its part of sends.
	CheckTopicRoom(sends []bridge.Send) error
	// CheckSize returns an error if the message is too large for NATS.
	CheckSize(s bridge.Send) error
	// SendQueue stores one message in a queue or a stored topic, and calls done with the result.
	SendQueue(s bridge.Send, done func(error))
	// EnsureQueue creates the ordinary queue that s is sent to, unless it exists.
	EnsureQueue(s bridge.Send) error
	// HurrySyncs starts the disk syncs that were put off for earlier messages; see bridge.Send.OnStored.
	HurrySyncs()
	// NewSender returns a Sender for one connection's messages that bypass JetStream.
	NewSender() Sender
	// Commit stores the messages of a transaction and applies its acks, and calls done with the result.
	Commit(tx transaction.Transaction, done func(error))
	// WasCommitted reports whether a transaction with the given deduplication id has been committed.
	WasCommitted(id string) (bool, error)
}

// Subscribing holds the operations of SUBSCRIBE and UNSUBSCRIBE.
type Subscribing interface {
	// SubscribeTopic subscribes to live messages.
	SubscribeTopic(req topic.SubscribeRequest) TopicSubscription
	// SubscribeQueue starts consuming from a queue or a session queue.
	SubscribeQueue(req queue.SubscribeRequest) (Pull, error)
	// MatchQueues returns the queues that wildcards match; see queue.Manager.Match.
	MatchQueues(patterns []string, after uint64) queue.Matches
	// BrowseQueue delivers the messages of a queue without consuming them.
	BrowseQueue(req queue.BrowseRequest) (Pull, error)
	// Replay starts an ephemeral replay of a stored topic.
	Replay(req storedtopic.ReplayRequest) (Pull, error)
	// SubscribeDurable starts consuming from a durable subscription.
	SubscribeDurable(req storedtopic.DurableRequest) (Pull, error)
	// CheckDurable returns nil if the durable subscription exists and its destination is route.
	CheckDurable(route router.Route, id storedtopic.DurableID) error
	// DeleteDurable deletes a durable subscription.
	DeleteDurable(route router.Route, id storedtopic.DurableID) error
	// DurableRoute returns the destination of a durable subscription.
	DurableRoute(id storedtopic.DurableID) (router.Route, error)
}

// Acknowledging holds the operations on delivered messages.
type Acknowledging interface {
	// Ack acknowledges a delivery without waiting for JetStream.
	Ack(d stream.Delivery) error
	// Nack asks for a redelivery after delay, without waiting for JetStream.
	Nack(d stream.Delivery, delay time.Duration) error
	// ConfirmAck acknowledges deliveries and calls done when JetStream has confirmed the acks.
	ConfirmAck(deliveries []stream.Delivery, done func(error))
	// ConfirmNack is like ConfirmAck, but asks for redeliveries.
	ConfirmNack(deliveries []stream.Delivery, delay func(stream.Delivery) time.Duration, done func(error))
	// Requeue returns unprocessed deliveries to their queues.
	Requeue(deliveries []stream.Delivery) error
	// DeadLetterTarget returns the queue for the dead letters of source, or false if they stay in source.
	DeadLetterTarget(source router.Route) (channel string, ok bool)
	// MoveToDLQ moves a message to its dead-letter queue in the background.
	MoveToDLQ(deadLetter transaction.DeadLetter)
	// Discard removes a message from a session queue, which has no dead-letter queue. done may be nil.
	Discard(d stream.Delivery, done func(error))
	// FlushDeadLetters waits until the moves that a user has requested so far have finished.
	FlushDeadLetters(owner string)
}

// Requesting holds the operations of request/reply.
type Requesting interface {
	// Request sends a request to /command or /query.
	Request(req rpc.Request) (PendingRequest, error)
	// Serve registers a responder, and calls onReady when NATS has confirmed or refused its subscription.
	Serve(route router.Route, deliveryOpts message.DeliveryOptions, r rpc.Responder, onReady func(error)) Service
	// Reject sends an error response to a request's reply subject.
	Reject(replySubject, errorText string) error
	// OpenAddress creates a unique address for reply-to headers. Messages sent to it from any node go to r.
	OpenAddress(deliveryOpts message.DeliveryOptions, r rpc.Receiver) ReplyAddress
}

// Sender publishes, in order, the messages of one connection that bypass JetStream. The done callback of each method
// may be nil. It is called when NATS has the message or the send has failed, but not if the method returns an error.
type Sender interface {
	// WaitForFanout waits briefly if the node cannot deliver the messages of a topic fast enough.
	WaitForFanout(subject string, size int)
	SendTopic(route router.Route, headers []frame.Header, body []byte, senderConnID string, done func(error)) error
	SendToReplyAddress(channel string, headers []frame.Header, body []byte, done func(error)) error
	SendReply(replySubject string, headers []frame.Header, body []byte, done func(error)) error
	// Flush calls done when NATS has received all earlier messages.
	Flush(done func(error))
}

// Pull fetches the messages of a subscription from JetStream.
type Pull interface {
	// Halt stops fetching and returns immediately.
	Halt()
	// Halted returns a channel that is closed once Halt has been called and no fetched message is still in flight.
	Halted() <-chan struct{}
	// Wake signals that the subscriber may have room for more messages, so fetching can resume. It does not block.
	Wake()
	// Stop ends the subscription and requeues the deliveries that takeUnacked returns. It waits for NATS.
	Stop(takeUnacked func() []stream.Delivery)
}

// TopicSubscription is a subscription to the live messages of a topic.
type TopicSubscription interface {
	// IsOrderedBeforeSends reports whether NATS is certain to process the subscription before any later SEND. If so,
	// the caller need not wait for NATS to confirm the subscription.
	IsOrderedBeforeSends() bool
	Drainer
	Close()
}

// Drainer ends a subscription to live messages without losing those in flight.
type Drainer interface {
	// LeaveGroupAfter makes NATS send at most count messages in all to a member of a group.
	LeaveGroupAfter(count int)
	// Drain waits for the messages in flight. A member of a group leaves it first.
	Drain()
}

// PendingRequest is a request that is waiting for its reply.
type PendingRequest interface{ Cancel() }

// Service is the subscription of a responder to /command or /query.
type Service interface {
	Drainer
	Close()
}

// ReplyAddress is a unique destination for reply-to headers. Messages sent to it from any node reach the same receiver.
type ReplyAddress interface {
	// Channel returns the address without its prefix.
	Channel() string
	// String returns the address as the value of a reply-to header.
	String() string
	// WithDestination is like String, for messages that get their own destination header.
	WithDestination(destination string) string
	// Redirect sends further messages to another receiver.
	Redirect(deliveryOpts message.DeliveryOptions, r rpc.Receiver)
	Close()
}
