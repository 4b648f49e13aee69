package authz

import (
	"slices"
	"strings"
)

// Source describes destinations whose dead letters can reach a shared dead-letter queue.
type Source struct {
	Resource string // Resource is one of Resources.
	Channel  string // Channel may contain wildcards.
}

// IsSharedDeadLetterQueue reports whether channel is a key of Config.SharedDeadLetterQueues, or the dead-letter queue
// of such a queue.
func (a *Authorizer) IsSharedDeadLetterQueue(channel string) bool {
	return len(sharedSources(a.cfg.SharedDeadLetterQueues, channel)) > 0
}

// sharedSources returns the sources of a shared dead-letter queue, or nil for any other queue. The messages that fail
// in a shared queue can move on to its own dead-letter queue, which is therefore shared too.
func sharedSources(shared map[string][]Source, channel string) []Source {
	host, name := cutHost(channel)
	if source, ok := strings.CutPrefix(name, deadLetterPrefix); ok {
		return slices.Concat(shared[channel], sharedSources(shared, host+source))
	}
	return shared[channel]
}

// decideSharedQueue decides a request to read a shared dead-letter queue, which the ordinary rules have allowed with d.
// A reader receives the dead letters of all sources, so a rule with a wildcard or for all clients is not enough: its
// author may not have meant this queue.
func (p *compiledPolicy) decideSharedQueue(r accessRequest, d decision, sources []Source) (decision, error) {
	_, name := cutHost(r.channel)
	for _, i := range p.candidateRules(r) { // These rules apply in the host of the queue.
		rule := &p.rules[i]
		_, ruleName := cutHost(rule.pattern)
		if rule.Effect != effectAllow || ruleName != name || !r.subjects.has(rule.Subject) || !rule.matchesResourceAndAction(r) {
			continue
		}
		// A custom matcher may have further conditions.
		if isAllowed, _, err := p.engine.decide(r, [][]string{rule.casbinRow()}); isAllowed || err != nil {
			return decision{allowed: isAllowed, ruleIndex: int(i)}, err
		}
	}
	for _, source := range sources {
		request := accessRequest{r.subjects, source.Resource, source.Channel, Read}
		if sourceDecision, err := p.decideWithSources(request); !sourceDecision.allowed {
			return decision{ruleIndex: -1, source: &request}, err
		}
	}
	return d, nil
}
