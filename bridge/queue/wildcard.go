package queue

import (
	"maps"
	"slices"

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
// Position of an earlier result. Match blocks only in mayRead.
//
// A wildcard never matches a bound queue, or a queue for which DeadLetterTarget returns false. It also skips the
// dead-letter target of another matching queue, because the subscriber would get back the messages that it has
// rejected. That other queue counts only if mayRead accepts it, or any producer could hide a queue from wildcards. A
// queue with a message TTL counts as a retry queue, whose target is an ordinary queue.
func (m *Manager) Match(patterns []string, after uint64, mayRead func(router.Route) bool) Matches {
	queues, position, changed := m.table.existing()
	isMatch := func(q *queue) bool {
		return slices.ContainsFunc(patterns, func(pattern string) bool { return router.CoversWithParent(pattern, q.channel) })
	}
	channels := map[string]bool{}
	for _, q := range queues {
		if q.position > after && isMatch(q) {
			channels[q.channel] = true
		}
	}
	for i := 0; i < len(queues) && len(channels) > 0; i++ {
		q := queues[i]
		if target := q.arguments.Load().DeadLetterQueue; channels[target] && isMatch(q) && m.expiryOf(q).TTL == 0 {
			if source, err := m.cfg.Router.ParseQueueName(q.channel); err == nil && mayRead(source) {
				delete(channels, target)
			}
		}
	}
	matches := Matches{Position: position, Changed: changed}
	for _, channel := range slices.Sorted(maps.Keys(channels)) {
		route, err := m.cfg.Router.ParseQueueName(channel)
		if _, hasTarget := m.DeadLetterTarget(route); err == nil && route.Binding == nil && hasTarget {
			matches.Routes = append(matches.Routes, route)
		}
	}
	return matches
}
