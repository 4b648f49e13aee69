package bridge

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/queueargs"
	"github.com/natstomp/natstomp/router"
)

// SettingsOfQueue returns the configured settings of a channel's queue.
func (b *Bridge) SettingsOfQueue(channel string) QueueSettings { return b.cfg.Queues.Settings(channel) }

// UpdateStream calls cluster.Locker.UpdateStream. Use it for every change to a stream that other nodes may be
// using. For a stream of stored topics, it also makes sure that the update does not undo a change of the subjects.
func (b *Bridge) UpdateStream(ctx context.Context, name string, change cluster.StreamChange) (*jetstream.StreamInfo, error) {
	switch name {
	case topicsStreamName:
		return b.storedTopics.configuredTopicsStream.update(ctx, change)
	case durableTopicsStreamName:
		return b.storedTopics.durableTopicsStream.update(ctx, change)
	}
	return b.locker.UpdateStream(ctx, name, change)
}

// HoldQueue keeps all nodes from deleting the route's queue until release is called. If the queue does not exist, it is
// created with the given overrides. HoldQueue blocks and fails like EnsureQueue.
func (b *Bridge) HoldQueue(route router.Route, overrides queueargs.Overrides) (release func(), err error) {
	request := &queueargs.Request{Arguments: queueargs.Arguments{Overrides: overrides}}
	q, err := b.queues.addSubscription(route, QueueOptions{Arguments: request}, false)
	if err != nil {
		return nil, err
	}
	return func() {
		b.queues.trim(q) // The caller may have lowered a limit.
		b.queues.removeSubscription(q)
	}, nil
}

// LoadQueue makes this node apply the overrides in info, unless it knows of later ones. It does not block.
func (b *Bridge) LoadQueue(info *jetstream.StreamInfo) {
	b.queues.registerDiscovered(info)
	if q := b.queues.table.Get(QueueChannel(&info.Config)); q != nil {
		q.activity.MarkUsed() // A new expiry counts from now.
		b.queues.loadOverrides(q, info)
	}
}

// loadOverrides reloads the queue's arguments if an operator has changed them.
func (qm *queueManager) loadOverrides(q *queue, info *jetstream.StreamInfo) {
	known, stored := q.arguments.Load(), queueargs.FromStream(&info.Config)
	if (stored.Overrides != known.Overrides || stored.Revision != known.Revision) && !info.Created.Before(known.streamCreatedAt) {
		qm.loadArguments(q, info)
	}
}
