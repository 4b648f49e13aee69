package backend

import (
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
)

// The methods in this file pass each delivery to the package that it came from: sessionqueue or stream.

func (b natsBackend) Ack(d stream.Delivery) error {
	if sessionqueue.Owns(d) {
		b.SessionQueues.Ack(d, nil)
		return nil
	}
	return b.Streams.Ack(d)
}

func (b natsBackend) Nack(d stream.Delivery, delay time.Duration) error {
	if sessionqueue.Owns(d) {
		b.SessionQueues.Requeue([]stream.Delivery{d}, func(stream.Delivery) time.Duration { return delay })
		return nil
	}
	return b.Streams.Nack(d, delay)
}

func (b natsBackend) ConfirmAck(deliveries []stream.Delivery, done func(error)) {
	ofSessionQueues, others := splitBySource(deliveries)
	if len(ofSessionQueues) > 0 {
		done = stream.CallAfterNResults(len(ofSessionQueues)+1, done)
	}
	for _, d := range ofSessionQueues {
		b.SessionQueues.Ack(d, done)
	}
	b.Streams.AckWithConfirmation(others, done)
}

func (b natsBackend) ConfirmNack(deliveries []stream.Delivery, delay func(stream.Delivery) time.Duration, done func(error)) {
	ofSessionQueues, others := splitBySource(deliveries)
	b.SessionQueues.Requeue(ofSessionQueues, delay)
	b.Streams.NackWithConfirmation(others, delay, done)
}

func (b natsBackend) Requeue(deliveries []stream.Delivery) error {
	ofSessionQueues, others := splitBySource(deliveries)
	b.SessionQueues.Requeue(ofSessionQueues, nil)
	return b.Streams.Requeue(others)
}

func (b natsBackend) Discard(d stream.Delivery, done func(error)) { b.SessionQueues.Discard(d, done) }

func splitBySource(deliveries []stream.Delivery) (ofSessionQueues, others []stream.Delivery) {
	if !slices.ContainsFunc(deliveries, sessionqueue.Owns) {
		return nil, deliveries
	}
	for _, d := range deliveries {
		if sessionqueue.Owns(d) {
			ofSessionQueues = append(ofSessionQueues, d)
		} else {
			others = append(others, d)
		}
	}
	return ofSessionQueues, others
}
