package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// pendingPollInterval is how often WaitForUndelivered reads the consumer's pending count.
const pendingPollInterval = 5 * time.Millisecond

// WaitForUndelivered returns the state of a consumer that has not yet delivered a stored message with a sequence of at
// most lastSeq. It returns nil if there is no such message. The NumPending of the result is positive.
//
// JetStream confirms a message before it adds the message to the consumer's pending count. Until then, the consumer
// appears to be empty, and a no-wait pull returns nothing. WaitForUndelivered therefore reads the stream, and waits for
// the count to catch up or for ctx to end.
func (b *Broker) WaitForUndelivered(ctx context.Context, stream, consumer string, lastSeq uint64) (*jetstream.ConsumerInfo, error) {
	for {
		if info, err := b.FindUndelivered(ctx, stream, consumer, lastSeq); info == nil || info.NumPending > 0 {
			return info, err
		}
		select {
		case <-time.After(pendingPollInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("waiting for consumer %s to count its messages: %w", consumer, ctx.Err())
		}
	}
}

// FindUndelivered is like WaitForUndelivered, but does not wait for the count.
func (b *Broker) FindUndelivered(ctx context.Context, stream, consumer string, lastSeq uint64) (*jetstream.ConsumerInfo, error) {
	c, err := b.JS.Consumer(ctx, stream, consumer)
	if err != nil {
		return nil, err
	}
	info := c.CachedInfo()
	filters := info.Config.FilterSubjects
	if len(filters) == 0 {
		filters = []string{cmp.Or(info.Config.FilterSubject, ">")}
	}
	if found, err := b.HasMessageInRange(ctx, stream, filters, info.Delivered.Stream+1, lastSeq); err != nil || !found {
		return nil, err
	}
	return info, nil
}

// HasMessageInRange asks the leader of a stream whether a message from firstSeq to lastSeq, inclusive, matches one of
// the subject filters. It sends no request if the range is empty.
func (b *Broker) HasMessageInRange(ctx context.Context, stream string, filters []string, firstSeq, lastSeq uint64) (bool, error) {
	if firstSeq > lastSeq {
		return false, nil
	}
	for _, filter := range filters {
		m, err := b.GetFromLeader(ctx, stream, map[string]any{"seq": firstSeq, "next_by_subj": filter})
		if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
			return false, err
		}
		if err == nil && m.Sequence <= lastSeq {
			return true, nil
		}
	}
	return false, nil
}
