package resolve

import (
	"strings"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// OverlapChecker returns a checker that knows the dead-letter queues in q.
func OverlapChecker(r *router.Router, exchanges exchange.Set, q *config.Queues) *exchange.OverlapChecker {
	return &exchange.OverlapChecker{Router: r, Exchanges: exchanges, DeadLetterSources: deadLetterSources(q)}
}

// deadLetterSources maps each dead-letter queue in q to the destinations that send their dead letters directly to it.
func deadLetterSources(q *config.Queues) map[string][]router.Route {
	sources := make(map[string][]router.Route)
	if q.DeadLetterQueue != "" {
		sources[q.DeadLetterQueue] = exchange.DeadLetterSources(">")
	}
	for _, setting := range q.Settings {
		if setting.DeadLetterQueue == "" {
			continue
		}
		// Widen a token such as "jobs-*" to "*", because a wildcard in a channel must be a whole token.
		tokens := strings.Split(setting.Queue, ".")
		for i, token := range tokens {
			if strings.Contains(token, "*") {
				tokens[i] = "*"
			}
		}
		source := router.Route{Pattern: router.Queues, Channel: strings.Join(tokens, ".")}
		sources[setting.DeadLetterQueue] = append(sources[setting.DeadLetterQueue], source)
	}
	return sources
}
