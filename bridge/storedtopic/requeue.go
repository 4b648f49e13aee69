package storedtopic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// maxStartupNacksPerStream limits how many nacks RequeueUnacked sends per stream at startup. A durable subscription
// that would exceed the limit is skipped, and JetStream redelivers its unacked messages after the ack wait.
const maxStartupNacksPerStream = 250_000

// recoverStream applies the current settings to the stream, if it exists from an earlier run, and requeues its unacked
// messages.
func (m *Manager) recoverStream(ctx context.Context, s *topicStream) error {
	_, err := m.cfg.Streams.StreamInfo(ctx, s.name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("looking up stream %s: %w", s.name, err)
	}
	if _, err = s.open(); errors.Is(err, ErrForeignStore) {
		m.cfg.Logger.Warn("stored topics are unavailable", "stream", s.name, "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	return m.RequeueUnacked(ctx, s.name)
}

// RequeueUnacked requeues the messages that a stream's durable subscriptions had not acked when the server stopped, or
// when it made a backup. Otherwise they would be redelivered only after the ack wait, behind newer messages.
func (m *Manager) RequeueUnacked(ctx context.Context, streamName string) error {
	ctx, cancel := context.WithTimeout(ctx, broker.ListTimeout)
	defer cancel()
	// List all consumers before requeueing any messages. Requeueing during the listing could make the listing exceed
	// broker.ListTimeout.
	var consumers []*jetstream.ConsumerInfo
	err := m.cfg.Broker.ForEachConsumer(ctx, streamName, func(info *jetstream.ConsumerInfo) {
		if info.NumAckPending > 0 && strings.HasPrefix(info.Name, ConsumerPrefix) {
			consumers = append(consumers, info)
		}
	})
	if err != nil {
		return err
	}
	unackedRangeLength := func(info *jetstream.ConsumerInfo) uint64 { return info.Delivered.Stream - info.AckFloor.Stream }
	slices.SortFunc(consumers, func(a, b *jetstream.ConsumerInfo) int {
		return cmp.Compare(unackedRangeLength(a), unackedRangeLength(b))
	})
	remainingNackBudget := uint64(maxStartupNacksPerStream)
	for _, info := range consumers {
		if unackedRangeLength(info) > remainingNackBudget {
			m.cfg.Logger.Warn("too many unacknowledged messages to requeue at startup; they will be redelivered after the JetStream ack wait", "stream", info.Stream, "consumer", info.Name)
			continue
		}
		remainingNackBudget -= unackedRangeLength(info)
		if err := m.requeueUnackedOfConsumer(info); err != nil {
			return err
		}
	}
	return nil
}

// requeueUnackedOfConsumer requeues a consumer's unacked messages. It nacks every sequence between the consumer's ack
// floor and its last delivery, and JetStream ignores the sequences that are already acked.
func (m *Manager) requeueUnackedOfConsumer(info *jetstream.ConsumerInfo) error {
	firstSequence, lastSequence := info.AckFloor.Stream+1, info.Delivered.Stream
	deliveries := make([]stream.Delivery, 0, lastSequence-firstSequence+1)
	for sequence := firstSequence; sequence <= lastSequence; sequence++ {
		deliveries = append(deliveries, stream.Delivery{Reply: ackSubjectOf(info, sequence), Sequence: sequence})
	}
	if err := m.cfg.Streams.Requeue(deliveries); err != nil {
		return fmt.Errorf("requeuing unacknowledged messages of consumer %s in stream %s: %w", info.Name, info.Stream, err)
	}
	return nil
}

// ackSubjectOf returns a subject for acking or nacking a consumer's message whose original ack subject is not known.
// The delivery sequence in the subject can be any value above the ack floor, up to the last delivery.
func ackSubjectOf(info *jetstream.ConsumerInfo, seq uint64) string {
	return message.AckSubject(message.DeliveryInfo{
		Stream: info.Stream, Consumer: info.Name, DeliveryCount: 1, Sequence: seq, ConsumerSequence: info.Delivered.Consumer, StoredAt: info.Created,
	})
}
