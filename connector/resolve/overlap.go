package resolve

import (
	"strings"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// OverlapChecker returns a checker that knows the dead-letter queues in q.
func OverlapChecker(r *router.Router, q *config.Queues) *exchange.OverlapChecker {
	return &exchange.OverlapChecker{Router: r, DeadLetterSources: deadLetterSources(q, r.Hosts())}
}

// deadLetterSources maps each dead-letter queue in q to the destinations that send their dead letters directly to it.
// Each of the hosts has its own dead-letter queues.
func deadLetterSources(q *config.Queues, hosts []router.Host) map[string][]router.Route {
	sources := make(map[string][]router.Route)
	for _, host := range hosts {
		if q.DeadLetterQueue != "" {
			sources[host.Channel(q.DeadLetterQueue)] = exchange.DeadLetterSources(host.Channel(">"))
		}
	}
	for _, setting := range q.Settings {
		if setting.DeadLetterQueue == "" {
			continue
		}
		hostsOfEntry := hosts
		if host := router.HostOf(setting.Queue); host != "" {
			hostsOfEntry = []router.Host{host}
		}
		for _, host := range hostsOfEntry {
			source := router.Route{Pattern: router.Queues, Channel: host.Channel(widenWildcards(router.LocalName(setting.Queue)))}
			target := host.Channel(setting.DeadLetterQueue)
			sources[target] = append(sources[target], source)
		}
	}
	return sources
}

// widenWildcards replaces a token such as "jobs-*" with "*", because a wildcard in a channel must be a whole token.
func widenWildcards(pattern string) string {
	tokens := strings.Split(pattern, ".")
	for i, token := range tokens {
		if strings.Contains(token, "*") {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}
