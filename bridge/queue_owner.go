package bridge

import (
	"github.com/natstomp/natstomp/bridge/queuetable"
	"github.com/natstomp/natstomp/bridge/share"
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

// loadOwner reads the owner from the stream's metadata. It does nothing while the queue is being created, because the
// metadata may belong to a deleted stream.
func (q *queue) loadOwner(metadata map[string]string) {
	if q.creationCount.Load() == 0 {
		q.owner.Store(share.Owner(metadata))
	}
}
