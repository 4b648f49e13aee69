package bridge

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queuetable"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// QueueOwner returns the owner of the route's queue (see package share). It returns "" if the queue has no owner, or if
// the route is not a queue that this node knows.
func (b *Bridge) QueueOwner(route router.Route) string {
	if q := b.queues.table.Get(route.Channel); q != nil && route.Pattern == router.Queues {
		return q.Owner()
	}
	return ""
}

// Owner implements queuetable.Queue.
func (q *queue) Owner() string {
	owner, _ := q.owner.Load().(string)
	return owner
}

// Kind implements queuetable.Queue.
func (q *queue) Kind() queuetable.Kind { return queueKind(q.channel, q.settings) }

func queueKind(channel string, settings QueueSettings) queuetable.Kind {
	switch {
	case settings.IsDeclared:
		return queuetable.Declared
	case router.IsDeadLetterChannel(channel):
		return queuetable.DeadLetter
	}
	return queuetable.Ordinary
}

// quota returns the owner's share of the queues of one kind.
func (qm *queueManager) quota(kind queuetable.Kind, owner string) share.Quota {
	return share.Quota{
		Set: string(kind), Owner: owner, Limit: qm.table.Share(kind, owner), Err: share.ErrQueues,
		Count: func(ctx context.Context) (count int, err error) {
			lister := qm.b.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(stream.DedupMarkerWildcard))
			for range lister.Name() {
				count++
			}
			return count, lister.Err()
		},
		ListOwned: func(ctx context.Context) ([]string, error) { return qm.listOwnedQueues(ctx, kind, owner) },
	}
}

// listOwnedQueues asks NATS for the stream names of the owner's queues of one kind. It also adds those queues to
// qm.table, because one of them may have to be evicted next. It does not mark their streams as existing: a queue may be
// deleted during the listing, and its absence would then be reported as data loss.
func (qm *queueManager) listOwnedQueues(ctx context.Context, kind queuetable.Kind, owner string) (names []string, err error) {
	list, err := qm.b.cfg.Broker.ListStreams(ctx, stream.DedupMarkerWildcard)
	for _, info := range list.Streams {
		if share.Owner(info.Config.Metadata) != owner {
			continue
		}
		if q, ok := qm.queueFromStream(info); ok && q.Kind() == kind {
			q.activity.AssumeUseElsewhere()
			qm.table.Add(q.channel, q).loadOwner(info.Config.Metadata)
			names = append(names, info.Config.Name)
		}
	}
	return names, err
}

// loadOwner reads the owner from the stream's metadata. It does nothing while the queue is being created, because the
// metadata may belong to a deleted stream.
func (q *queue) loadOwner(metadata map[string]string) {
	if q.creationCount.Load() == 0 {
		q.owner.Store(share.Owner(metadata))
	}
}
