package importer

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/router"
)

// defaultDeliveryLimit is the number of redeliveries that a quorum queue allows by default since RabbitMQ 4.0.
const defaultDeliveryLimit = 20

// arguments reads the settings of a queue from its arguments and from the definition of its policy.
type arguments struct {
	own, policy *node
	// untranslated holds the policies that may apply to the queue too.
	untranslated []*node
}

// mayBeSet reports whether an untranslated policy sets a key. The definition of an operator policy is either an object
// or a list of pairs.
func (a arguments) mayBeSet(key string) bool {
	return slices.ContainsFunc(a.untranslated, func(policy *node) bool {
		return slices.ContainsFunc(policy.all("definition"), func(n *node) bool { return n.value == key || n.find(key) != nil })
	})
}

// find returns the node that sets a key. An argument takes precedence over the policy.
func (a arguments) find(key string) *node {
	return cmp.Or(a.own.find("x-"+key).use(), a.policy.find(key).use())
}

// limit returns the lower value of the argument and the policy, or -1. An invalid value stays unused.
func (a arguments) limit(key string) int64 {
	lowest := int64(-1)
	for _, n := range []*node{a.own.find("x-" + key), a.policy.find(key)} {
		if value, err := strconv.ParseInt(n.peek(), 10, 64); err == nil && value >= 0 {
			if n.use(); lowest < 0 || value < lowest {
				lowest = value
			}
		}
	}
	return lowest
}

// policiesFor returns the policies with the highest priority that apply to q, or whose pattern is unknown.
func (h *virtualHost) policiesFor(q *queue) (found []queuePolicy) {
	kinds := []string{"", "all", "queues", cmp.Or(q.Type, "classic") + "_queues"}
	best := -1 << 31
	for _, p := range h.policies.Candidates(q.Name) {
		isUnknown := p.pattern.compiled == nil || nonASCII.MatchString(q.Name) && !p.pattern.matches(q.Name)
		if slices.Contains(kinds, p.peek("apply-to")) && (isUnknown || p.pattern.matches(q.Name)) {
			if found = append(found, p); !isUnknown {
				best = max(best, p.priority)
			}
		}
	}
	return slices.DeleteFunc(found, func(p queuePolicy) bool { return p.priority < best })
}

// translateQueue declares a queue with its settings, and returns the name of its dead-letter queue or "".
func (t *translation) translateQueue(h *virtualHost, q *queue, operatorPolicies []*node, version string) string {
	q.useChildren("durable", "type", "arguments") // Every queue of natstomp is durable.
	if q.Type == "classic" {
		q.take("arguments", "x-queue-type")
	}
	t.addToList(q.node, "queues.declare", q.channel, q.channel)
	a := arguments{own: q.find("arguments"), untranslated: slices.Clone(operatorPolicies)}
	if policies := h.policiesFor(q); len(policies) == 1 && policies[0].pattern.matches(q.Name) {
		a.policy = policies[0].find("definition")
	} else if len(policies) > 0 {
		t.reportSetting(q.node, "No policy is applied to the queue, because it is not certain which one RabbitMQ uses.")
		for _, p := range policies {
			a.untranslated = append(a.untranslated, p.node)
		}
	}
	item := object{}
	if priority := a.limit("max-priority"); priority > 0 {
		item["max_priority"] = priority
	}
	if redeliveries := t.deliveryLimit(q, a, version); redeliveries >= 0 && q.Type == "quorum" { // Other types ignore it.
		item["max_deliveries"] = redeliveries + 1
	}
	if timeout := a.limit("consumer-timeout"); timeout > 0 {
		item["ack_timeout"] = strconv.FormatInt(timeout, 10) + "ms"
	}
	if a.own.take("x-single-active-consumer") == "true" {
		item["exclusive"] = true
	}
	target := h.deadLetterTarget(q, a)
	if target != "" {
		item["dead_letter_queue"] = target
	}
	hasExchange := a.find("dead-letter-exchange") != nil || a.mayBeSet("dead-letter-exchange")
	t.translateLimits(q, a, item, hasExchange || a.mayBeSet("overflow"))
	if target == "" && hasExchange {
		t.reportSetting(q.node, "The dead letters go to dlq.<name>, because their exchange does not lead to exactly one other queue.")
		// Without a target of its own, the queue would delete the messages that expire.
		target = router.LocalName(router.DeadLetterChannel(q.channel))
		item["dead_letter_queue"] = target
	}
	if len(item) == 0 || !t.addToList(q.node, "queues.settings", q.channel, queueEntry{q.channel, item}) {
		return ""
	}
	return target
}

// deliveryLimit returns the number of redeliveries after which RabbitMQ gives up on a message of q, or -1.
func (t *translation) deliveryLimit(q *queue, a arguments, version string) int64 {
	if limit := a.limit("delivery-limit"); a.find("delivery-limit") != nil || q.Type != "quorum" {
		return limit
	}
	major, _, _ := strings.Cut(version, ".")
	number, err := strconv.Atoi(major)
	if err != nil || a.mayBeSet("delivery-limit") {
		t.reportSetting(q.node, "The queue redelivers without a limit, because its delivery limit on RabbitMQ is not certain. "+
			"Since version 4.0, the default equals max_deliveries: 21.")
		return -1
	}
	if number < 4 {
		return -1
	}
	return defaultDeliveryLimit
}

// translateLimits adds the TTL and the length limits to item, unless natstomp would delete messages that RabbitMQ kept.
func (t *translation) translateLimits(q *queue, a arguments, item object, keepsMessages bool) {
	switch ttl := a.limit("message-ttl"); {
	case ttl >= 1000 && !keepsMessages, ttl >= 0 && item["dead_letter_queue"] != nil:
		item["max_age"] = strconv.FormatInt(max(ttl, 1), 10) + "ms"
	case ttl >= 0:
		t.reportSetting(q.node, "The message TTL is left out. It is below one second, or natstomp would delete messages that RabbitMQ keeps.")
	}
	overflows := []string{a.own.take("x-overflow"), a.policy.take("overflow")}
	rejects := slices.Contains(overflows, "reject-publish")
	discards := !rejects && !keepsMessages && !slices.Contains(overflows, "reject-publish-dlx")
	for _, key := range [][3]string{{"max-length", "max_length", ""}, {"max-length-bytes", "max_length_bytes", "B"}} {
		switch limit := a.limit(key[0]); {
		case limit > 0 && (rejects || discards):
			if item[key[1]] = strconv.FormatInt(limit, 10) + key[2]; key[2] == "" {
				item[key[1]] = limit
			}
			if rejects {
				item["overflow"] = "reject-publish"
			}
			t.reportSetting(q.node, "In natstomp, unacknowledged messages also count toward the length limit of the queue.")
		case limit >= 0:
			t.reportSetting(q.node, "The length limit is left out. It is 0, or natstomp would drop messages that RabbitMQ keeps.")
		}
	}
}

// deadLetterTarget returns the name of the one other queue that gets all dead letters of q, or "".
func (h *virtualHost) deadLetterTarget(q *queue, a arguments) string {
	name, keyNode := a.find("dead-letter-exchange"), a.find("dead-letter-routing-key")
	// Without a routing key, a dead letter keeps its own, which is the queue's name unless it came through an exchange.
	key, isKeyKnown := cmp.Or(keyNode, &node{value: q.Name}).value, keyNode != nil || !q.isBound
	var targets []*queue
	if x := h.exchangesByName[name.peek()]; x != nil {
		bindings := x.bindings
		if isKeyKnown && (x.kind == "direct" || x.kind == "topic") {
			bindings = x.bindingsByKey.Candidates(key)
		}
		for _, n := range bindings {
			if targets = slices.Compact(targets); len(targets) > 1 {
				return ""
			}
			switch pattern := n.peek("routing_key"); {
			case x.kind == "fanout", x.kind == "topic" && pattern == "#":
				targets = append(targets, h.target(n))
			case !isKeyKnown || x.kind != "direct" && x.kind != "topic":
				return ""
			case pattern == key, x.kind == "topic" && router.MatchesKey(pattern, key):
				targets = append(targets, h.target(n))
			}
		}
	} else if name != nil && name.value == "" && isKeyKnown {
		targets = append(targets, h.queuesByName[key])
	}
	if targets = slices.Compact(targets); len(targets) != 1 || targets[0] == nil || targets[0] == q {
		return ""
	}
	return router.LocalName(targets[0].channel)
}
