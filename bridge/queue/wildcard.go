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

// Match returns the existing queues that one of the patterns matches (see MatchesWildcard). after is 0 or the Position
// of an earlier result. Match does not block.
//
// A wildcard never matches a bound queue, or a queue for which DeadLetterTarget returns false. It also skips the
// dead-letter target of another matching queue, because the subscriber would get back the messages that it has
// rejected. A queue with a message TTL counts as a retry queue, whose target is an ordinary queue.
func (m *Manager) Match(patterns []string, after uint64) Matches {
	queues, position, changed := m.table.existing()
	var channels []string
	isTarget := map[string]bool{}
	for _, q := range queues {
		if !slices.ContainsFunc(patterns, func(pattern string) bool { return MatchesWildcard(pattern, q.channel) }) {
			continue
		}
		if m.expiryOf(q).TTL == 0 {
			isTarget[q.arguments.Load().DeadLetterQueue] = true
		}
		if q.position > after {
			channels = append(channels, q.channel)
		}
	}
	slices.Sort(channels)
	matches := Matches{Position: position, Changed: changed}
	for _, channel := range channels {
		route, err := m.cfg.Router.ParseQueueName(channel)
		if _, hasTarget := m.DeadLetterTarget(route); err == nil && route.Binding == nil && hasTarget && !isTarget[channel] {
			matches.Routes = append(matches.Routes, route)
		}
	}
	return matches
}

// MatchesWildcard reports whether pattern matches channel. The pattern "a.>" also matches "a".
func MatchesWildcard(pattern, channel string) bool {
	parent, hasParent := strings.CutSuffix(pattern, ".>")
	return router.Covers(pattern, channel) || hasParent && router.Covers(parent, channel)
}
