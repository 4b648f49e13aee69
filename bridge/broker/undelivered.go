package broker

import (
	"cmp"
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

// FindUndelivered returns the state of a consumer that has not yet delivered a stored message with a sequence of at
// most lastSeq. It returns nil if there is no such message.
//
// The NumPending of the result can be 0. JetStream confirms a message before it counts it, and after a crash of a
// cluster the count can stay too low. Only a pull that waits gets such a message.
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
