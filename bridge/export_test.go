package bridge

import (
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queuelength"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// SubscribeConsumer subscribes to an arbitrary JetStream consumer as if it belonged to a queue.
func (b *Bridge) SubscribeConsumer(streamName, name string, maxUnacked int, r stream.Receiver) (*stream.Subscription, error) {
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/queue/x"}
	ackTimeoutPolicy := stream.AckTimeoutPolicy{CheckInterval: time.Second, RedeliveryDelay: func(stream.Delivery) time.Duration { return 0 }}
	consumer := stream.NewStream(b.Streams, streamName).NewConsumer(name, jetstream.ConsumerConfig{AckWait: b.cfg.Broker.AckWait()}, stream.ErrNoStream)
	return consumer.Subscribe(stream.SubscribeOptions{DeliveryOptions: deliveryOpts, MaxOutstanding: maxUnacked, AckTimeout: ackTimeoutPolicy}, r)
}

// StoreOnce stores messages in a queue unless an earlier call used the same id. The done callback reports whether the
// id had been used before.
func (b *Bridge) StoreOnce(id string, sends []Send, done func(isDuplicate bool, err error)) {
	q, err := b.queues.getOrCreateQueue(sends[0].Route, "", nil, false)
	if err != nil {
		done(false, err)
		return
	}
	msgs := make([]*nats.Msg, len(sends))
	for i := range sends {
		msgs[i] = sends[i].natsMessage(q.subject, time.Now())
	}
	q.stream.PublishWindow.Acquire(len(msgs)+1, 0)
	q.stream.PublishOnce(time.Now(), []string{id}, time.Minute, 0, func(err error) { done(errors.Is(err, stream.ErrDuplicate), err) }, msgs...)
}

// PublishTopic publishes to a topic with a new Sender.
func (b *Bridge) PublishTopic(route router.Route, headers []frame.Header, body []byte, senderConnID string) error {
	return b.NewSender().SendTopic(route, headers, body, senderConnID, nil)
}

// ExpireQueue deletes a known queue as if it had expired, unless it is in use.
func (b *Bridge) ExpireQueue(channel string) error {
	q := b.queues.table.Get(channel)
	if q == nil {
		return nil
	}
	return b.queues.deleteUnusedQueue(q, false, q.idleExpiry())
}

// TrimQueue drops the messages that exceed a queue's limit in bytes, without waiting for the next periodic check.
func (b *Bridge) TrimQueue(channel string) { b.queues.trim(b.queues.table.Get(channel)) }

// QueueMeter returns the Meter of a known queue.
func (b *Bridge) QueueMeter(channel string) *queuelength.Meter {
	return b.queues.table.Get(channel).meter
}
