package importer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

// The resources, actions and effects of a rule.
const (
	queues, topics = "queues", "events"
	read, write    = "read", "write"
	allow, deny    = "allow", "deny"
)

// maxRules bounds time and memory, because one permission can become a rule for each queue.
const maxRules = 100_000

// rule is a line of the policy.
type rule struct {
	subject, resource, channel, action, effect string
}

func (r rule) String() string {
	fields := []string{"p", authz.FormatName(r.subject), r.resource, authz.FormatChannel(r.channel), r.action, r.effect}
	return strings.Join(fields, ", ")
}

// policy holds the rules in their order, and the node that each was made from.
type policy struct {
	rules     []rule
	origins   map[rule]*node
	bySubject map[string][]rule
	attempts  int // the number of calls of addRule
	// allowRules has each allow rule twice: under its full scope, and under its resource alone.
	allowRules map[scope]resolve.PatternIndex[rule]
}

// scope is a key of policy.allowRules.
type scope struct {
	subject, resource, action string
}

func newPolicy() policy {
	return policy{origins: map[rule]*node{}, bySubject: map[string][]rule{}, allowRules: map[scope]resolve.PatternIndex[rule]{}}
}

func (p *policy) add(n *node, r rule) {
	p.rules = append(p.rules, r)
	p.origins[r] = n
	p.bySubject[r.subject] = append(p.bySubject[r.subject], r)
	if r.effect == deny {
		return
	}
	for _, s := range []scope{{r.subject, r.resource, r.action}, {resource: r.resource}} {
		index := p.allowRules[s]
		index.Add(r, r.channel)
		p.allowRules[s] = index
	}
}

// allows reports whether one allow rule of the subject covers the channel.
func (p *policy) allows(subject, resource, channel, action string) bool {
	return len(p.covering(scope{subject, resource, action}, channel)) > 0
}

// covering returns the allow rules of a scope that cover the channel.
func (p *policy) covering(s scope, channel string) []rule {
	index := p.allowRules[s]
	return slices.DeleteFunc(index.Candidates(channel), func(r rule) bool {
		return router.HostOf(r.channel) != router.HostOf(channel) || !router.Covers(r.channel, channel)
	})
}

// addRule adds a rule that was made from n. It reports n instead if natstomp refuses the rule, or would read a name in
// it as a placeholder.
func (t *translation) addRule(n *node, r rule) {
	p := &t.policy
	p.attempts++
	switch _, exists := p.origins[r]; {
	case exists || t.err != nil:
	case p.attempts > maxRules:
		t.err = fmt.Errorf("the policy would have more than %d rules", maxRules)
	case isValidSubject(r.subject) && isPlainChannel(r.channel):
		p.add(n, r)
	case r.effect == deny:
		t.err = errors.New(n.describe() + ": a policy cannot express the limits of this permission")
	default:
		t.reportAccess(n, fmt.Sprintf("A policy cannot express %.200q for %.200q, so it is not granted.", r.channel, r.subject))
	}
}

func isValidSubject(subject string) bool {
	_, err := authz.ParseName(authz.QuoteName(strings.TrimPrefix(subject, "role:")))
	return err == nil
}

// isPlainChannel reports whether a channel is valid in a rule, and has nothing that would be read as a placeholder.
func isPlainChannel(channel string) bool {
	return !authz.HasPlaceholder(channel) && authz.CheckChannel(authz.Read, channel) == nil
}

// restrict denies a channel that the allow rule r reaches in natstomp but not on the old broker.
func (t *translation) restrict(r rule, channel, reason string) {
	n := t.policy.origins[r]
	r.channel, r.effect = channel, deny
	t.addRule(n, r)
	reason += " The policy therefore has a deny rule for " + channel
	if t.config["destinations.hosts"] != nil && router.HostOf(channel) == "" {
		reason += ", which applies in all hosts"
	}
	t.reportAccess(n, reason+".")
}

// restrictDerivedQueues adds deny rules for dlq.<name> and the queues of virtual topics, where an allow rule would
// otherwise expose the messages of another destination.
// hasVirtualTopics says whether the old broker also filled the queues Consumer.*.VirtualTopic.>.
func (t *translation) restrictDerivedQueues(hasVirtualTopics bool) {
	const consumerQueues = "Consumer.*.VirtualTopic.>"
	for _, r := range t.policy.rules {
		host, name := router.CutHost(r.channel)
		if r.resource != queues || r.action != read || r.effect != allow {
			continue
		}
		first, source, _ := strings.Cut(name, ".")
		if (first == "dlq" || first == "*") && source != "" && !t.policy.allows(r.subject, queues, host.Channel(source), read) {
			t.restrict(r, host.Channel("dlq."+source), "In natstomp, dlq.<name> holds the dead letters of the queue <name>.")
		}
		readsTopicNow := router.Overlap(name, "Consumer.*.*.>") && (strings.Contains(name, "VirtualTopic") || strings.ContainsAny(name, "*>"))
		// Only natstomp allows dots in a consumer's name, so Consumer.a.*.VirtualTopic.x reaches another topic there.
		tokens := strings.Split(name, ".")
		readTopicBefore := hasVirtualTopics && router.Overlap(name, consumerQueues) && (len(tokens) < 5 || tokens[2] != "*")
		if readsTopicNow && !readTopicBefore && !t.policy.allows(r.subject, topics, host.Channel("VirtualTopic.>"), read) {
			t.restrict(r, host.Channel(consumerQueues), "In natstomp, the queues of virtual topics receive the messages of topics.")
		}
	}
}

// nameDeadLetterQueues gives each reader of a shared dead-letter queue the rule without wildcards that it needs.
func (t *translation) nameDeadLetterQueues(channels []string) {
	isDone := map[string]bool{}
	for _, channel := range channels {
		if isDone[channel] || t.err != nil {
			continue
		}
		isDone[channel] = true
		for _, r := range t.policy.covering(scope{resource: queues}, channel) {
			if r.action != read {
				continue
			}
			subjects := []string{r.subject}
			if r.subject == "*" {
				subjects = slices.Sorted(maps.Keys(t.users))
			}
			for _, subject := range subjects {
				t.addRule(t.policy.origins[r], rule{subject, queues, channel, read, allow})
			}
		}
	}
}

func (t *translation) formatPolicy() []byte {
	if t.kubeMQ == nil {
		t.reportAccess(nil, "natstomp has no separate permission to create a queue or to use temporary destinations. "+
			"A client that may use a queue can create it, whatever the admin or configure permission was.")
	}
	if len(t.policy.rules) == 0 {
		t.reportAccess(nil, "No permission was carried over, so the policy denies everything.")
		return []byte("# Replace this rule with your own.\np, *, *, >, *, deny\n")
	}
	var text []byte
	for _, subject := range slices.Sorted(maps.Keys(t.policy.bySubject)) {
		for _, r := range t.policy.bySubject[subject] {
			text = fmt.Appendln(text, r)
		}
	}
	return text
}
