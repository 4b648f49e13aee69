package backend

import (
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
)

// natsBackend implements Backend. Its methods apply queues.max_total_bytes and the pause of a backup. Otherwise they
// only forward calls and convert results to this package's interfaces.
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

func (b natsBackend) CheckDataFormat(route router.Route) error {
	if route.Pattern.IsPrivate() {
		return nil
	}
	return b.broker.CheckDataFormat(route.Channel)
}

func (b natsBackend) WaitForStoredTopics() error { return b.StoredTopics.WaitForIndex() }

func (b natsBackend) Gate() *stream.Gate { return &b.Streams.Gate }

func (b natsBackend) SendQueue(s bridge.Send, done func(error)) {
	b.Gate().Wait()
	if err := b.Queues.CheckTotalSize(&s.Route); err != nil {
		done(err)
		return
	}
	b.Bridge.SendQueue(s, done)
}

func (b natsBackend) HurrySyncs() { b.broker.HurrySyncs() }

func (b natsBackend) Commit(tx transaction.Transaction, done func(error)) {
	for i := range tx.Sends {
		if err := b.Queues.CheckTotalSize(&tx.Sends[i].Route); err != nil {
			done(err)
			return
		}
	}
	b.Log.Commit(tx, done)
}

func (b natsBackend) NewSender() Sender { return b.Topics.NewSender() }

func (b natsBackend) SubscribeTopic(req topic.SubscribeRequest) TopicSubscription {
	return b.Topics.Subscribe(req)
}

func (b natsBackend) SubscribeQueue(req queue.SubscribeRequest) (Pull, error) {
	if req.Route.IsSessionQueue {
		return asPull(b.SessionQueues.Subscribe(req.Route, req.ConnID, req.DeliveryOptions, req.AckTimeout, req.Receiver))
	}
	return asPull(b.Queues.Subscribe(req))
}

func (b natsBackend) CheckBoundArguments(route router.Route, check func(queue.Arguments) error) error {
	return b.Queues.CheckBoundArguments(route, check)
}

func (b natsBackend) StoredTopicAges(route router.Route) (history, backlog time.Duration, err error) {
	return b.StoredTopics.AgeLimits(route)
}

func (b natsBackend) EnsureQueue(s bridge.Send) error {
	_, _, err := b.Queues.StreamForSend(s.Route, s.Options.Owner, s.QueueArguments)
	return err
}

func (b natsBackend) MatchQueues(patterns []string, after uint64) queue.Matches {
	return b.Queues.Match(patterns, after)
}

func (b natsBackend) BrowseQueue(req queue.BrowseRequest) (Pull, error) {
	return asPull(b.Queues.Browse(req))
}

func (b natsBackend) Replay(req storedtopic.ReplayRequest) (Pull, error) {
	return asPull(b.StoredTopics.Replay(req))
}

func (b natsBackend) SubscribeDurable(req storedtopic.DurableRequest) (Pull, error) {
	return asPull(b.StoredTopics.SubscribeDurable(req))
}

func (b natsBackend) CheckDurable(route router.Route, id storedtopic.DurableID) error {
	return b.StoredTopics.CheckDurable(route, id)
}

func (b natsBackend) DeleteDurable(route router.Route, id storedtopic.DurableID) error {
	return b.StoredTopics.DeleteDurable(route, id)
}

func (b natsBackend) DurableRoute(id storedtopic.DurableID) (router.Route, error) {
	return b.StoredTopics.DurableRoute(id)
}

func (b natsBackend) DeadLetterTarget(source router.Route) (channel string, ok bool) {
	return b.Queues.DeadLetterTarget(source)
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
