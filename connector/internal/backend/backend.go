package backend

import (
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/browse"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// Backend is what a session needs of the world behind the server. It has no part in the life of the server: that is
// Server's own business with bridge and broker. The methods are those of bridge.Bridge, whose comments hold.
type Backend interface {
	// Ready returns nil when NATS can be used, else why not.
	Ready() error
	// Durability is what the RECEIPT of a stored message is worth, for CONNECTED.
	Durability() string

	// SENDs that are stored. Stores says which are.
	Stores(route router.Route) bool
	CheckSize(s bridge.Send) error
	SendQueue(s bridge.Send, done func(error))
	SendBatch(sends []bridge.Send, done func(error))
	// NewSender is for all others of one connection.
	NewSender() Sender

	SubscribeTopic(route router.Route, group string, view message.View, r bridge.TopicReceiver, live func(error)) TopicSubscription
	SubscribeQueue(route router.Route, view message.View, room int, hold stream.Hold, o bridge.QueueOptions, r stream.Receiver) (Pull, error)
	SubscribeDurable(route router.Route, above string, id bridge.DurableID, start *stream.Start, view message.View, room int, hold stream.Hold, r stream.Receiver) (Pull, error)
	SubscribeOrdered(route router.Route, filters []string, start stream.Start, end stream.End, view message.View, r stream.OrderedReceiver) (Pull, error)
	BrowseQueue(route router.Route, first uint64, limit int, view message.View, r browse.Receiver) (Pull, error)

	CheckDurable(route router.Route, id bridge.DurableID) error
	DeleteDurable(route router.Route, id bridge.DurableID) error
	DurableRoute(id bridge.DurableID) (router.Route, error)

	// What becomes of deliveries.
	Ack(d stream.Delivery) error
	Nack(d stream.Delivery, delay time.Duration) error
	ConfirmAck(ds []stream.Delivery, done func(error))
	ConfirmNack(ds []stream.Delivery, delay func(stream.Delivery) time.Duration, done func(error))
	GiveBack(ds []stream.Delivery) error

	// Do does work over several streams; WasDone says whether that of an id was. Bury makes a message a dead letter.
	Do(w redo.Work) error
	WasDone(id string) (bool, error)
	Bury(l redo.Letter)

	// Requests and answers.
	Request(q rpc.Request) (PendingRequest, error)
	Serve(route router.Route, view message.View, r rpc.Responder, live func(error)) Service
	Refuse(reply, text string) error
	OpenAddress(view message.View, r rpc.Receiver) ReplyAddress
}

// Sender sends what is not stored, in order. done, if not nil, is called when NATS has it, or with the error that
// prevented it, unless an error is returned.
type Sender interface {
	Topic(route router.Route, headers []frame.Header, body []byte, origin string, done func(error)) error
	Address(channel string, headers []frame.Header, body []byte, done func(error)) error
	Answer(reply string, headers []frame.Header, body []byte, done func(error)) error
	// Flush calls done when NATS has everything that was sent before.
	Flush(done func(error))
}

// Pull fetches the messages of a subscription.
type Pull interface {
	// Halt ends pulling and does not wait; Halted is closed when nothing is on the way any more.
	Halt()
	Halted() <-chan struct{}
	// Wake says that there may be credit again. It does not block.
	Wake()
	// Stop ends it; held is what the client holds and goes back. It waits for NATS.
	Stop(held func() []stream.Delivery)
}

type TopicSubscription interface {
	Ordered() bool
	Close()
}

type PendingRequest interface{ Cancel() }

type Service interface{ Close() }

type ReplyAddress interface {
	Channel() string
	String() string
	Redirect(view message.View, r rpc.Receiver)
	Close()
}

// natsBackend is the backend of a server that was started. It only gives results their interfaces.
type natsBackend struct {
	*bridge.Bridge
	*redo.Redo
	broker *broker.Broker
}

// New returns the backend of a server that has been started.
func New(b *bridge.Bridge, r *redo.Redo, nats *broker.Broker) Backend {
	return natsBackend{b, r, nats}
}

func (b natsBackend) Ready() error { return b.broker.Ready() }

func (b natsBackend) Durability() string { return b.broker.Durability() }

func (b natsBackend) NewSender() Sender { return b.Bridge.NewSender() }

func (b natsBackend) SubscribeTopic(route router.Route, group string, view message.View, r bridge.TopicReceiver, live func(error)) TopicSubscription {
	return b.Bridge.SubscribeTopic(route, group, view, r, live)
}

func (b natsBackend) SubscribeQueue(route router.Route, view message.View, room int, hold stream.Hold, o bridge.QueueOptions, r stream.Receiver) (Pull, error) {
	return pulling(b.Bridge.SubscribeQueue(route, view, room, hold, o, r))
}

func (b natsBackend) SubscribeDurable(route router.Route, above string, id bridge.DurableID, start *stream.Start, view message.View, room int, hold stream.Hold, r stream.Receiver) (Pull, error) {
	return pulling(b.Bridge.SubscribeDurable(route, above, id, start, view, room, hold, r))
}

func (b natsBackend) SubscribeOrdered(route router.Route, filters []string, start stream.Start, end stream.End, view message.View, r stream.OrderedReceiver) (Pull, error) {
	return pulling(b.Bridge.SubscribeOrdered(route, filters, start, end, view, r))
}

func (b natsBackend) BrowseQueue(route router.Route, first uint64, limit int, view message.View, r browse.Receiver) (Pull, error) {
	return pulling(b.Bridge.BrowseQueue(route, first, limit, view, r))
}

func (b natsBackend) Ack(d stream.Delivery) error { return b.Streams.Ack(d) }

func (b natsBackend) Nack(d stream.Delivery, delay time.Duration) error {
	return b.Streams.Nack(d, delay)
}

func (b natsBackend) ConfirmAck(ds []stream.Delivery, done func(error)) {
	b.Streams.ConfirmAck(ds, done)
}

func (b natsBackend) ConfirmNack(ds []stream.Delivery, delay func(stream.Delivery) time.Duration, done func(error)) {
	b.Streams.ConfirmNack(ds, delay, done)
}

func (b natsBackend) GiveBack(ds []stream.Delivery) error { return b.Streams.GiveBack(ds) }

func (b natsBackend) Refuse(reply, text string) error { return b.RPC.Refuse(reply, text) }

func (b natsBackend) Request(q rpc.Request) (PendingRequest, error) {
	p, err := b.RPC.Request(q)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (b natsBackend) Serve(route router.Route, view message.View, r rpc.Responder, live func(error)) Service {
	return b.RPC.Serve(route, view, r, live)
}

func (b natsBackend) OpenAddress(view message.View, r rpc.Receiver) ReplyAddress {
	return b.RPC.OpenAddress(view, r)
}

// pulling keeps a nil of one type from becoming a pull.
func pulling[P Pull](p P, err error) (Pull, error) {
	if err != nil {
		return nil, err
	}
	return p, nil
}
