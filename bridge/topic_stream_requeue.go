package bridge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// maxRequeueSequences limits how many nacks requeueUnacked sends per stream at startup. A durable subscription that
	// would exceed the limit is skipped, and JetStream redelivers its unacked messages after the ack wait.
	maxRequeueSequences = 250_000
	// listTimeout is the time limit for listing all streams or consumers. A long list takes many requests, for which
	// the default JetStream API timeout is too short.
	listTimeout = time.Minute
)

// requeueUnacked requeues the messages that the stream's durable subscriptions had not acked when the server stopped.
// Otherwise they would be redelivered only after the ack wait, behind newer messages.
func (s *topicStream) requeueUnacked(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	// List all consumers before requeueing any messages. Requeueing during the listing could make the listing exceed
	// listTimeout.
	var consumers []*jetstream.ConsumerInfo
	err := s.b.forEachConsumer(ctx, s.name, func(info *jetstream.ConsumerInfo) {
		if info.NumAckPending > 0 && strings.HasPrefix(info.Name, durableConsumerPrefix) {
			consumers = append(consumers, info)
		}
	})
	if err != nil {
		return err
	}
	unackedRange := func(info *jetstream.ConsumerInfo) uint64 { return info.Delivered.Stream - info.AckFloor.Stream }
	slices.SortFunc(consumers, func(a, b *jetstream.ConsumerInfo) int { return cmp.Compare(unackedRange(a), unackedRange(b)) })
	sequencesLeft := uint64(maxRequeueSequences)
	for _, info := range consumers {
		if unackedRange(info) > sequencesLeft {
			s.b.log.Warn("what was held comes again after the ack wait", "stream", info.Stream, "consumer", info.Name)
			continue
		}
		sequencesLeft -= unackedRange(info)
		if err := s.requeueConsumer(info); err != nil {
			return err
		}
	}
	return nil
}

// requeueConsumer requeues a consumer's unacked messages. It nacks every sequence between the consumer's ack floor and
// its last delivery, and JetStream ignores the sequences that are already acked.
//
// The original ack subjects were lost in the restart, so requeueConsumer constructs them. This works because the server
// identifies a message only by the stream sequence in the subject. The delivery sequence in the subject can be any
// value above the ack floor, up to the last delivery.
func (s *topicStream) requeueConsumer(info *jetstream.ConsumerInfo) error {
	firstSequence, lastSequence := info.AckFloor.Stream+1, info.Delivered.Stream
	ackSubjectPrefix := "$JS.ACK." + info.Stream + "." + info.Name + ".1."
	ackSubjectSuffix := "." + strconv.FormatUint(info.Delivered.Consumer, 10) + "." + strconv.FormatInt(info.Created.UnixNano(), 10) + ".0"
	deliveries := make([]stream.Delivery, 0, lastSequence-firstSequence+1)
	for sequence := firstSequence; sequence <= lastSequence; sequence++ {
		deliveries = append(deliveries, stream.Delivery{Reply: ackSubjectPrefix + strconv.FormatUint(sequence, 10) + ackSubjectSuffix, Sequence: sequence})
	}
	if err := s.b.Streams.Requeue(deliveries); err != nil {
		return fmt.Errorf("giving back what %s of %s held: %w", info.Name, info.Stream, err)
	}
	return nil
}
