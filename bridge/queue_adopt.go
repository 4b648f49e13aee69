package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// deletingPause is the time between two looks at a queue that is being deleted.
const deletingPause = 5 * time.Millisecond

// create makes what is missing of a queue: its stream, its durable, or both. Other nodes, and other programs, may do the same
// at the same time, or have done it before with other settings: what is there is taken as it is.
func (qs *queues) create(ctx context.Context, q *queue) error {
	for {
		info, err := qs.createStream(ctx, q)
		if err == nil {
			err = qs.adopt(ctx, q, info)
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			err = stream.ErrDeleting
		}
		switch {
		case err == nil:
			q.Found(info)
			q.ready.Store(true)
			return nil
		case !errors.Is(err, stream.ErrDeleting) || ctx.Err() != nil:
			return fmt.Errorf("making stream %s: %w", q.Name, err)
		}
		qs.b.Streams.Pause(deletingPause)
	}
}

// createStream returns the stream of a queue, made if it is not there.
func (qs *queues) createStream(ctx context.Context, q *queue) (*jetstream.StreamInfo, error) {
	info, err := q.Seen(ctx)
	if info != nil || err != nil {
		return info, err
	}
	if err := qs.presence.catchUp(); err != nil {
		return nil, err
	}
	if qs.presence.isDeleting(q.channel) {
		return nil, stream.ErrDeleting // A server loses the files of a stream that is made while it still deletes the last one.
	}
	s, err := qs.b.cfg.Broker.JS.CreateStream(ctx, qs.streamConfig(q))
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return qs.b.Streams.Info(ctx, q.Name)
	}
	if err != nil {
		return nil, stream.RoomFault(err)
	}
	return s.CachedInfo(), nil
}

// adopt makes sure that a stream can be the queue, that it has what natstomp needs, and that the durable is there. The
// durable comes first: as long as somebody deletes the queue there can be none.
func (qs *queues) adopt(ctx context.Context, q *queue, info *jetstream.StreamInfo) error {
	have := info.Config
	channel := have.Metadata[channelKey]
	if channel != q.channel && (channel != "" || !slices.Contains(have.Subjects, q.subject)) {
		return fmt.Errorf("%w: it belongs to %q", ErrQueueName, channel)
	}
	if have.Retention != jetstream.WorkQueuePolicy {
		return fmt.Errorf("%w: it is no work queue", ErrQueueName)
	}
	if err := qs.share(ctx, q, info); err != nil {
		return err
	}
	q.expireAsMade(have.Metadata)
	if want := qs.b.cfg.Broker.Replicas(); have.Replicas < want {
		qs.b.log.Warn("a queue has fewer replicas than new ones get", "stream", q.Name, "replicas", have.Replicas, "new", want)
	}
	return qs.b.enable(ctx, have, q.subject, q.Marker(">"))
}

// enable switches on what natstomp needs of a stream, and has it take more subjects. Every node wants the same of these,
// so updates do not fight.
func (b *Bridge) enable(ctx context.Context, have jetstream.StreamConfig, subjects ...string) error {
	all := slices.Clone(have.Subjects)
	for _, subject := range subjects {
		if !slices.Contains(all, subject) {
			all = append(all, subject)
		}
	}
	if have.AllowMsgTTL && have.AllowAtomicPublish && have.AllowDirect && len(all) == len(have.Subjects) {
		return nil
	}
	have.AllowMsgTTL, have.AllowAtomicPublish, have.AllowDirect, have.Subjects = true, true, true, all
	if _, err := b.cfg.Broker.JS.UpdateStream(ctx, have); err != nil {
		return fmt.Errorf("updating stream %s: %w", have.Name, err)
	}
	return nil
}

// share finds the durable of a queue, or makes it. Then everything that is stored may have been delivered by one that was
// there before, which the new one tells all nodes.
func (qs *queues) share(ctx context.Context, q *queue, info *jetstream.StreamInfo) error {
	c, err := qs.b.cfg.Broker.JS.Consumer(ctx, q.Name, stream.DurableName)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		delivered := uint64(0)
		if info.State.Msgs > 0 {
			delivered = info.State.LastSeq
		}
		c, err = qs.b.cfg.Broker.JS.CreateConsumer(ctx, q.Name, qs.consumerConfig(q, delivered))
		if errors.Is(err, jetstream.ErrConsumerExists) || stream.Refused(err, stream.CodeManyReaders, stream.CodeSameReader, stream.CodeEndedReader) {
			return fmt.Errorf("%w: %w", stream.ErrDeleting, err) // A lock reads the whole work queue. Or another node was faster.
		}
	}
	if err != nil {
		return fmt.Errorf("the durable of %s: %w", q.Name, err)
	}
	have, want := c.CachedInfo().Config, qs.consumerConfig(q, 0)
	if mark, err := strconv.ParseUint(have.Metadata[deliveredKey], 10, 64); err == nil {
		q.Mark.Set(mark)
	}
	if have.AckPolicy != jetstream.AckExplicitPolicy || have.FilterSubject != "" && have.FilterSubject != q.subject {
		return fmt.Errorf("consumer %s exists and is none of natstomp: it wants explicit acks and the filter %s", stream.DurableName, q.subject)
	}
	if have.PriorityPolicy == want.PriorityPolicy {
		return nil
	}
	have.PriorityPolicy, have.PriorityGroups, have.PinnedTTL = want.PriorityPolicy, want.PriorityGroups, want.PinnedTTL
	if _, err := qs.b.cfg.Broker.JS.UpdateConsumer(ctx, q.Name, have); err != nil {
		return fmt.Errorf("giving consumer %s the policy of queues.settings: %w", stream.DurableName, err)
	}
	return nil
}
