package queue

import (
	"slices"
	"strings"

	"github.com/natstomp/natstomp/router"
)

// Matches is the result of Manager.Match.
type Matches struct {
	// Routes are the matching queues, sorted by channel.
	Routes []router.Route
	// Position makes a later call of Match return only the queues that have appeared since.
	Position uint64
	// Changed is closed when another queue has appeared, whether it matches or not.
	Changed <-chan struct{}
}

// Match returns the existing queues that one of the patterns matches (see router.CoversWithParent). after is 0 or the
// Position of an earlier result. A wildcard never matches a bound queue or a dead-letter queue. Match does not block.
func (m *Manager) Match(patterns []string, after uint64) Matches {
	queues, position, changed := m.table.existing()
	matches := Matches{Position: position, Changed: changed}
	for _, q := range queues {
		covers := func(pattern string) bool { return router.CoversWithParent(pattern, q.channel) }
		if q.position <= after || m.isDeadLetterQueue(q.channel) || !slices.ContainsFunc(patterns, covers) {
			continue
		}
		if route, err := m.cfg.Router.ParseQueueName(q.channel); err == nil && route.Binding == nil {
			matches.Routes = append(matches.Routes, route)
		}
	}
	slices.SortFunc(matches.Routes, func(a, b router.Route) int { return strings.Compare(a.Channel, b.Channel) })
	return matches
}
