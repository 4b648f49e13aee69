// Package backend declares the operations that a session needs from NATS, and implements them with package bridge.
// Tests replace the implementation with one that works in memory.
package backend

import (
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// Backend is a session's access to messaging and storage. Starting and stopping NATS is not part of it. Most methods
// forward to the method of the same name in package bridge or its subpackages, which documents the details.
type Backend interface {
	// Ready returns nil if NATS is available, and otherwise the reason why it is not.
	Ready() error
	// Durability returns the value of the durability header in the CONNECTED frame. The value tells the client how
	// safely a message is stored by the time its RECEIPT arrives.
	Durability() string

	// ResolveQueue returns a session queue's route if route names a session queue. Otherwise it returns route
	// unchanged.
	ResolveQueue(route router.Route) router.Route
	// IsStored reports whether messages sent to route are stored in JetStream.
	IsStored(route router.Route) bool
	// WaitForStoredTopics blocks while the results of IsStored for topics may be outdated.
	WaitForStoredTopics() error
	// WaitForStoreRoom slows down a sender that is filling the store of durable subscriptions.
	WaitForStoreRoom(route router.Route, sender string, size int) error
	// CheckSize returns an error if the message is too large for NATS.
	CheckSize(s bridge.Send) error
	// SendQueue stores one message in a queue or a stored topic, and calls done with the result.
	SendQueue(s bridge.Send, done func(error))
	// NewSender returns a Sender for one connection's messages that bypass JetStream.
	NewSender() Sender

	// SubscribeTopic subscribes to live messages, and calls onReady when NATS has confirmed or refused the
	// subscription.
	SubscribeTopic(route router.Route, group string, deliveryOpts message.DeliveryOptions, r bridge.TopicReceiver,
		onReady func(error)) TopicSubscription
	// SubscribeQueue starts consuming from a queue.
	SubscribeQueue(route router.Route, deliveryOpts message.DeliveryOptions, prefetch int, ackTimeoutPolicy stream.AckTimeoutPolicy,
		options bridge.QueueOptions, r stream.Receiver) (Pull, error)
	// SubscribeDurable starts consuming from a durable subscription. If parentSubject is not empty, the subscription
	// reads that subject too. This lets a subscription to the wildcard "a.>" include the parent topic "a".
	SubscribeDurable(route router.Route, parentSubject string, id bridge.DurableID, start *stream.StartPosition, deliveryOpts message.DeliveryOptions,
		prefetch int, policy stream.AckTimeoutPolicy, r stream.Receiver) (Pull, error)
	// SubscribeOrdered starts an ephemeral replay of a stored topic.
	SubscribeOrdered(route router.Route, filterSubjects []string, start stream.StartPosition, end stream.StopCondition, deliveryOpts message.DeliveryOptions,
		r stream.OrderedReceiver) (Pull, error)
	// BrowseQueue delivers the messages of a queue without consuming them.
	BrowseQueue(route router.Route, start stream.StartPosition, maxMessages int, deliveryOpts message.DeliveryOptions, r stream.BrowseReceiver) (Pull, error)

	// CheckDurable returns nil if the durable subscription exists and its destination is route.
	CheckDurable(route router.Route, id bridge.DurableID) error
	// DeleteDurable deletes a durable subscription.
	DeleteDurable(route router.Route, id bridge.DurableID) error
	// DurableRoute returns the destination of a durable subscription.
	DurableRoute(id bridge.DurableID) (router.Route, error)

	// Ack acknowledges a delivery without waiting for JetStream.
	Ack(d stream.Delivery) error
	// Nack asks for a redelivery after delay, without waiting for JetStream.
	Nack(d stream.Delivery, delay time.Duration) error
	// ConfirmAck acknowledges deliveries and calls done when JetStream has confirmed the acks.
	ConfirmAck(deliveries []stream.Delivery, done func(error))
	// ConfirmNack is like ConfirmAck, but asks for redeliveries.
	ConfirmNack(deliveries []stream.Delivery, delay func(stream.Delivery) time.Duration, done func(error))
	// Requeue returns unprocessed deliveries to their queue.
	Requeue(deliveries []stream.Delivery) error

	// Commit atomically applies sends and acks that span several streams.
	Commit(tx transaction.Transaction) error
	// CommitBatch atomically stores messages that belong to one stream, and calls done with the result.
	CommitBatch(sends []bridge.Send, done func(error))
	// WasCommitted reports whether a transaction with the given deduplication id has been committed.
	WasCommitted(id string) (bool, error)
	// DeadLetterTarget returns the queue for the dead letters of source, or false if source is a dead-letter queue.
	DeadLetterTarget(source router.Route) (channel string, ok bool)
	// MoveToDLQ moves a message to its dead-letter queue in the background.
	MoveToDLQ(deadLetter transaction.DeadLetter)
	// Discard removes a message from a session queue, which has no dead-letter queue. done may be nil.
	Discard(d stream.Delivery, done func(error))
	// FlushDeadLetters waits until the moves that a user has requested so far have finished.
	FlushDeadLetters(owner string)

	// Request sends a request to /command or /query. It may block briefly; see rpc.Node.Request.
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
	Close()
}

// PendingRequest is a request that is waiting for its reply.
type PendingRequest interface{ Cancel() }

// Service is the subscription of a responder to /command or /query. Close ends it.
type Service interface{ Close() }

// ReplyAddress is a unique destination for reply-to headers. Messages sent to it from any node reach the same receiver.
type ReplyAddress interface {
	// Channel returns the address without its prefix.
	Channel() string
	// String returns the address as the value of a reply-to header.
	String() string
	// Redirect sends further messages to another receiver.
	Redirect(deliveryOpts message.DeliveryOptions, r rpc.Receiver)
	Close()
}

// natsBackend implements Backend. Its methods only forward calls and convert results to this package's interfaces.
type natsBackend struct {
	*bridge.Bridge
	*transaction.Log
	broker *broker.Broker
}

// New returns the backend of a server that has been started.
func New(b *bridge.Bridge, r *transaction.Log, natsBroker *broker.Broker) Backend {
	return natsBackend{b, r, natsBroker}
}

func (b natsBackend) Ready() error { return b.broker.CheckReady() }

func (b natsBackend) Durability() string { return b.broker.Durability() }

func (b natsBackend) NewSender() Sender { return b.Bridge.NewSender() }

func (b natsBackend) SubscribeTopic(route router.Route, group string, deliveryOpts message.DeliveryOptions, r bridge.TopicReceiver,
	onReady func(error),
) TopicSubscription {
	return b.Bridge.SubscribeTopic(route, group, deliveryOpts, r, onReady)
}

func (b natsBackend) SubscribeQueue(route router.Route, deliveryOpts message.DeliveryOptions, prefetch int, policy stream.AckTimeoutPolicy,
	options bridge.QueueOptions, r stream.Receiver,
) (Pull, error) {
	if route.IsSessionQueue {
		return asPull(b.Sessions.Subscribe(route, deliveryOpts, policy, r))
	}
	return asPull(b.Bridge.SubscribeQueue(route, deliveryOpts, prefetch, policy, options, r))
}

func (b natsBackend) SubscribeDurable(route router.Route, parentSubject string, id bridge.DurableID, start *stream.StartPosition,
	deliveryOpts message.DeliveryOptions, prefetch int, policy stream.AckTimeoutPolicy, r stream.Receiver,
) (Pull, error) {
	return asPull(b.Bridge.SubscribeDurable(route, parentSubject, id, start, deliveryOpts, prefetch, policy, r))
}

func (b natsBackend) SubscribeOrdered(route router.Route, filters []string, start stream.StartPosition, end stream.StopCondition,
	deliveryOpts message.DeliveryOptions, r stream.OrderedReceiver,
) (Pull, error) {
	return asPull(b.Bridge.SubscribeOrdered(route, filters, start, end, deliveryOpts, r))
}

func (b natsBackend) BrowseQueue(route router.Route, start stream.StartPosition, limit int, deliveryOpts message.DeliveryOptions,
	r stream.BrowseReceiver,
) (Pull, error) {
	return asPull(b.Bridge.BrowseQueue(route, start, limit, deliveryOpts, r))
}

func (b natsBackend) Reject(replySubject, errorText string) error {
	return b.RPC.Reject(replySubject, errorText)
}

func (b natsBackend) Request(req rpc.Request) (PendingRequest, error) {
	p, err := b.RPC.Request(req)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (b natsBackend) Serve(route router.Route, deliveryOpts message.DeliveryOptions, r rpc.Responder, onReady func(error)) Service {
	return b.RPC.Serve(route, deliveryOpts, r, onReady)
}

func (b natsBackend) OpenAddress(deliveryOpts message.DeliveryOptions, r rpc.Receiver) ReplyAddress {
	return b.RPC.OpenAddress(deliveryOpts, r)
}

// asPull converts p to a Pull. On error it returns a nil interface rather than one that holds a nil pointer.
func asPull[P Pull](p P, err error) (Pull, error) {
	if err != nil {
		return nil, err
	}
	return p, nil
}
