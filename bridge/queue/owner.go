package queue

import (
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/router"
)

// Owner returns the owner of the route's queue (see package share). It returns "" if the queue has no owner, or if
// the route is not a queue that this node knows.
func (m *Manager) Owner(route router.Route) string {
	if q := m.table.get(route.Channel); q != nil && route.Pattern == router.Queues {
		return q.ownerName()
	}
	return ""
}

func (q *queue) ownerName() string {
	owner, _ := q.owner.Load().(string)
	return owner
}

func (q *queue) kind() kind { return queueKind(q.channel, q.settings) }

func queueKind(channel string, settings Settings) kind {
	switch {
	case settings.isPermanent():
		return declaredKind
	case router.IsDeadLetterChannel(channel):
		return deadLetterKind
	}
	return ordinaryKind
}

// loadOwner reads the owner from the stream's metadata. It does nothing while the queue is being created, because the
// metadata may belong to a deleted stream.
func (q *queue) loadOwner(metadata map[string]string) {
	if q.creationCount.Load() == 0 {
		q.owner.Store(share.Owner(metadata))
	}
}
