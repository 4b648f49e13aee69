package importer

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/connector/textfile"
)

var placeholder = regexp.MustCompile(`\$\{[^{}]*\}`)

func (t *translation) translateActiveMQ() {
	t.config["profile"] = "activemq"
	t.expandPlaceholders()
	t.translateActiveMQSecurity()
	t.translateConnectors()
	t.translateRedelivery(t.broker.find("plugins", "redeliveryPlugin"))
	deadLetterQueues := t.translatePolicyEntries()
	for _, n := range t.broker.search("pendingMessageLimitStrategy") {
		n.parent.take("topic")
		t.reportSetting(skip(n), "natstomp does not drop the oldest messages of a slow topic subscriber, who therefore gets the whole "+
			"backlog before the latest message. To skip old messages, send them with an expires header.")
	}
	if t.broker.take("populateJMSXUserID") == "true" {
		t.config["headers.jmsx_user_id"] = true
	}
	t.broker.take("schedulerSupport") // In natstomp, delayed messages and statistics are always on.
	t.broker.take("plugins", "statisticsBrokerPlugin")
	for _, n := range t.broker.all("destinations", "topic") {
		n.useChildren("physicalName", "name") // A topic needs no declaration.
	}
	for _, n := range t.broker.all("destinations", "queue") {
		for _, name := range splitList(cmp.Or(n.take("physicalName"), n.take("name"))) {
			if channel := t.parse("", "/queue/"+name); channel == "" || strings.Contains(name, "${") {
				t.reportAccess(n, unsupportedQueue)
			} else {
				t.addToList(n, "queues.declare", channel, channel)
			}
		}
	}
	t.restrictAliases()
	t.restrictDerivedQueues(t.hasDefaultVirtualTopics())
	t.nameDeadLetterQueues(deadLetterQueues)
}

// expandPlaceholders replaces ${name} in the broker's attributes with the values in credentials.properties.
func (t *translation) expandPlaceholders() {
	properties := map[string]*node{}
	if file := t.fileNamed("credentials*.properties"); file != nil {
		for _, n := range file.children {
			properties[n.name] = n
		}
	}
	room := textfile.MaxSize
	t.broker.walk(func(n *node) {
		n.value = placeholder.ReplaceAllStringFunc(n.value, func(reference string) string {
			property := properties[reference[2:len(reference)-1]]
			if property == nil || len(property.value) > room {
				return reference
			}
			room -= len(property.value)
			return property.use().value
		})
	})
}

func (t *translation) translateConnectors() {
	listeners := map[string]string{"stomp": "listeners.tcp.address", "stomp+nio": "listeners.tcp.address", "ws": "listeners.ws.address"}
	for _, n := range t.broker.all("transportConnectors", "transportConnector") {
		n.take("name")
		uri, options, _ := strings.Cut(n.take("uri"), "?")
		address, err := url.Parse(uri)
		switch {
		case err != nil:
			t.reportSetting(skip(n), "The URI is invalid, or has a placeholder that credentials.properties does not define.")
		case listeners[address.Scheme] == "" || t.config[listeners[address.Scheme]] != nil:
			t.reportSetting(skip(n), "Only the first stomp connector and the first ws connector are translated. For TLS, set listeners.tls or listeners.wss.")
		case t.isOpen:
			t.reportAccess(n, "Clients need no login, so natstomp listens only on loopback. To accept other machines, "+
				"change the address, and either add logins or set allow_insecure.")
			t.set(n, object{listeners[address.Scheme]: "127.0.0.1:" + address.Port()})
		default:
			t.set(n, object{listeners[address.Scheme]: address.Host})
		}
		if options != "" && err == nil && listeners[address.Scheme] != "" {
			t.reportSetting(n, "The options in the URI are not translated. "+
				"See https://natstomp.github.io/natstomp/reference/limits/.")
		}
	}
}

// translatePolicyEntries translates the settings of queues, and returns the names of the dead-letter queues.
func (t *translation) translatePolicyEntries() []string {
	type entry struct {
		*node
		pattern, name string
	}
	var entries []entry
	policyMap := t.broker.find("destinationPolicy", "policyMap")
	for _, n := range policyMap.all("policyEntries", "policyEntry") {
		for _, name := range splitList(n.take("queue")) {
			patterns := activeMQPatterns(name)
			if patterns == nil {
				t.reportSetting(n, "natstomp cannot express the name of the queue.")
			}
			for _, pattern := range patterns {
				entries = append(entries, entry{n, pattern, name})
			}
		}
	}
	// ActiveMQ uses the most specific entry, and natstomp the first. These replacements sort wildcards after names.
	order := strings.NewReplacer("*", "\xfe", ">", "\xff")
	slices.SortStableFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(order.Replace(a.pattern), order.Replace(b.pattern)), cmp.Compare(a.name, b.name))
	})
	if n := policyMap.find("defaultEntry", "policyEntry"); n != nil {
		entries = append(entries, entry{n, ">", ">"})
	}
	deadLetterQueues, hasTarget := []string{"ActiveMQ.DLQ"}, map[*node]bool{}
	var patterns resolve.PatternIndex[string] // of the entries so far
	for _, e := range entries {
		if !t.isListed["queues.settings"+e.pattern] && resolve.HidingPatterns(e.pattern, &patterns) != nil {
			t.reportSetting(e.node, "This is left out for "+e.pattern+", because more specific entries match all its queues.")
			continue
		}
		item := object{}
		if e.take("prioritizedMessages") == "true" {
			item["max_priority"] = 9
		}
		if e.take("allConsumersExclusiveByDefault") == "true" {
			item["exclusive"] = true
		}
		target := deadLetterQueueOf(e.node, e.pattern)
		if target != "" && !strings.Contains(target, "${") {
			item["dead_letter_queue"] = target
		}
		if !t.addToList(e.node, "queues.settings", e.pattern, queueEntry{e.pattern, item}) {
			continue
		}
		patterns.Add(e.pattern, e.pattern)
		if item["dead_letter_queue"] != nil {
			deadLetterQueues, hasTarget[e.node] = append(deadLetterQueues, target), true
		}
	}
	for _, n := range t.broker.parent.search("deadLetterStrategy") {
		// An untranslated strategy may keep dead letters out of ActiveMQ.DLQ, whose readers must not get them now.
		if shared := n.find("sharedDeadLetterStrategy"); !hasTarget[n.parent] && (shared == nil || shared.find("deadLetterQueue") != nil) {
			t.config["queues.dead_letter_queue"] = ""
			t.reportSetting(skip(n), "This strategy is not translated, so dead letters go to dlq.<name> instead of ActiveMQ.DLQ. That "+
				"applies to every destination without a dead_letter_queue in queues.settings. Update the consumers and their permissions.")
			t.reportIndividualStrategy(n.find("individualDeadLetterStrategy"))
		}
	}
	return deadLetterQueues
}

// reportIndividualStrategy says what becomes of the queues of an untranslated individualDeadLetterStrategy, or nil.
func (t *translation) reportIndividualStrategy(n *node) {
	if n == nil {
		return
	}
	t.reportSetting(n, "The dead-letter queues with this strategy's prefix stay empty. Subscribe to each dlq.<name>, without a wildcard. "+
		"To keep the old name of one, give its source a dead_letter_queue in queues.settings.")
	if n.peek("processNonPersistent") == "true" {
		t.reportSetting(n, "Without a dead_letter_queue in queues.settings, an expired message is deleted unless it has persistent:true.")
	}
}

// deadLetterQueueOf returns the one queue to which a policyEntry moves the dead letters of a pattern, or "".
func deadLetterQueueOf(entry *node, pattern string) string {
	shared := entry.find("deadLetterStrategy", "sharedDeadLetterStrategy")
	if shared.peek("processNonPersistent") == "true" && shared.find("deadLetterQueue") == nil {
		shared.take("processNonPersistent")
		return "ActiveMQ.DLQ" // Only a queue with a target of its own dead-letters all its expired messages.
	}
	n := entry.find("deadLetterStrategy", "individualDeadLetterStrategy")
	if n == nil || strings.ContainsAny(pattern+entry.peek("queue"), "*>") || n.peek("useQueueForQueueMessages") == "false" {
		return entry.take("deadLetterStrategy", "sharedDeadLetterStrategy", "deadLetterQueue", "queue", "physicalName")
	}
	n.useChildren("useQueueForQueueMessages", "queuePrefix")
	return cmp.Or(n.find("queuePrefix"), &node{value: "ActiveMQ.DLQ.Queue."}).value + pattern + n.take("queueSuffix")
}

// hasDefaultVirtualTopics reports whether the broker copies the topics VirtualTopic.> to the queues Consumer.*.<topic>.
func (t *translation) hasDefaultVirtualTopics() bool {
	isEnabled := cmp.Or(t.broker.take("useVirtualTopics"), "true") == "true"
	for _, n := range t.broker.all("destinationInterceptors", "virtualDestinationInterceptor", "virtualDestinations", "virtualTopic") {
		if cmp.Or(n.peek("name"), "VirtualTopic.>") == "VirtualTopic.>" && cmp.Or(n.peek("prefix"), "Consumer.*.") == "Consumer.*." &&
			n.find("postfix") == nil {
			n.useChildren("name", "prefix")
			return true
		}
	}
	return isEnabled && t.broker.find("destinationInterceptors") == nil
}

// activeMQPatterns returns the channels that a name with ActiveMQ's wildcards stands for, or nil if natstomp would read
// the name differently. In ActiveMQ, "orders.>" also matches "orders".
func activeMQPatterns(name string) []string {
	if !activeMQName.MatchString(name) {
		return nil
	}
	if parent, ok := strings.CutSuffix(name, ".>"); ok {
		return []string{parent, name}
	}
	return []string{name}
}

var activeMQName = regexp.MustCompile(`^((\*|[^.*>/@%{][^.*>/{]*)\.)*(\*|>|[^.*>/@%{][^.*>/{]*)$`)
