package importer

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

// virtualHost holds the definitions of one virtual host.
type virtualHost struct {
	prefix    router.Host
	queues    []*queue
	exchanges []*exchange // amq.topic is first
	policies  resolve.PatternIndex[queuePolicy]
	// These maps index the lists by RabbitMQ's names.
	queuesByName    map[string]*queue
	exchangesByName map[string]*exchange
	// queueNames and exchangeNames are sorted for expression.filter.
	queueNames, exchangeNames []string
	internalExchangeNames     []string
}

type queue struct {
	*node
	Queue
	channel string
	isBound bool // an exchange routes messages to the queue
}

type exchange struct {
	*node                // nil for a built-in exchange
	name, kind    string // RabbitMQ's name and type
	prefix        string // the start of the channels of its routing keys
	isInternal    bool
	bindings      []*node
	targets       []bindingEntry // the bindings that natstomp gets
	bindingsByKey resolve.PatternIndex[*node]
}

// exchangeEntry is an entry of destinations.exchanges.
type exchangeEntry struct {
	Name, Type string
	Bindings   []bindingEntry `yaml:",omitempty"`
}

// bindingEntry is a config.ExchangeBinding that omits an empty key.
type bindingEntry struct {
	Key string `yaml:",omitempty"`
	To  []string
}

type queuePolicy struct {
	*node
	pattern  expression
	priority int
}

func (t *translation) translateRabbitMQ() {
	t.config["profile"] = "rabbitmq"
	conf := t.fileNamed("*.conf").use()
	t.translateListeners(conf)
	t.translateRabbitMQUsers(conf)
	hosts := t.readHosts()
	if n := conf.find("consumer_timeout"); n != nil {
		t.set(n, object{"queues.ack_timeout": n.value + "ms"})
	}
	operatorPolicies := t.definitions.all("parameters", "value")
	version := cmp.Or(t.definitions.peek("rabbitmq_version"), t.definitions.peek("rabbit_version"))
	isDeadLetterQueue := map[string]bool{} // by the name without a host
	// A settings entry without a host applies in all hosts, so the default host comes last.
	ordered := slices.DeleteFunc(slices.Collect(maps.Values(hosts)), func(h *virtualHost) bool { return h == nil })
	slices.SortFunc(ordered, func(a, b *virtualHost) int { return cmp.Compare(b.prefix, a.prefix) })
	for _, h := range ordered {
		slices.Sort(h.queueNames)
		slices.Sort(h.exchangeNames)
		t.translateExchanges(h)
		for _, q := range h.queues {
			isDeadLetterQueue[t.translateQueue(h, q, operatorPolicies, version)] = true
		}
		if h.prefix != "" {
			t.addToList(t.definitions, "queues.settings", h.prefix.Channel(">"), queueEntry{Queue: h.prefix.Channel(">")})
		}
	}
	t.translatePermissions(hosts, conf.find("stomp.default_topic_exchange"))
	t.restrictDerivedQueues(false)
	var deadLetterQueues []string
	for _, h := range ordered {
		for _, q := range h.queues {
			if isDeadLetterQueue[router.LocalName(q.channel)] {
				deadLetterQueues = append(deadLetterQueues, q.channel)
			}
		}
	}
	t.nameDeadLetterQueues(deadLetterQueues)
}

// readHosts groups the definitions by virtual host. A host whose name natstomp does not accept has the value nil.
func (t *translation) readHosts() map[string]*virtualHost {
	hosts := map[string]*virtualHost{"/": t.newHost("")}
	for _, kind := range []string{"vhosts", "permissions", "queues", "exchanges", "bindings", "policies"} {
		for _, n := range t.definitions.all(kind) {
			name := cmp.Or(n.take("vhost"), "/")
			if kind == "vhosts" {
				name = n.take("name")
			} else if n.find("vhost") == nil {
				t.reportSetting(nil, "Definitions without a vhost, as in the export of one virtual host, are put into the default host.")
			}
			if _, isKnown := hosts[name]; !isKnown {
				hosts[name] = nil
				if prefix := router.HostNamed(name); t.addToList(n, "destinations.hosts", prefix.Name(), name) {
					hosts[name] = t.newHost(prefix)
				}
			}
			if h := hosts[name]; h != nil {
				t.addDefinition(h, n)
			} else {
				t.reportAccess(skip(n), "This is left out, because natstomp does not accept the name of its virtual host.")
			}
		}
	}
	return hosts
}

func (t *translation) newHost(prefix router.Host) *virtualHost {
	h := &virtualHost{prefix: prefix, queuesByName: map[string]*queue{}, exchangesByName: map[string]*exchange{}}
	for _, kind := range []string{"topic", "direct", "fanout", "headers", "match"} {
		t.addExchange(h, &exchange{name: "amq." + kind, kind: kind})
	}
	return h
}

func (t *translation) addExchange(h *virtualHost, x *exchange) {
	channel := t.parse(h.prefix, "/exchange/"+EscapeSlashes(x.name)+"/x")
	switch {
	case h.exchangesByName[x.name] != nil:
		t.reportSetting(skip(x.node), "The exchange is built in, or is defined twice.")
	case channel == "" || strings.Contains(x.name, "%2F"):
		t.reportAccess(skip(x.node), "The exchange is left out, because natstomp does not accept its name.")
	default:
		x.prefix = strings.TrimSuffix(channel, "x")
		h.exchanges, h.exchangesByName[x.name] = append(h.exchanges, x), x
		h.exchangeNames = append(h.exchangeNames, x.name)
		if x.isInternal {
			h.internalExchangeNames = append(h.internalExchangeNames, x.name)
		}
	}
}

func (t *translation) addDefinition(h *virtualHost, n *node) {
	if n.peek("auto_delete") == "false" { // The value true stays unused, and is therefore reported.
		n.take("auto_delete")
	}
	switch n.name {
	case "queues":
		q := &queue{node: n, Queue: rabbitMQQueue(n), channel: t.parse(h.prefix, "/queue/"+EscapeSlashes(n.take("name")))}
		switch {
		case strings.HasPrefix(q.Name, SubscriptionPrefix):
			t.reportSetting(skip(n), "The queue belongs to a subscription to a topic. Its client must subscribe again.")
		case q.Type == "stream":
			t.reportAccess(skip(n), "natstomp has no stream queues. "+
				"See https://natstomp.github.io/natstomp/reference/stored-topics/.")
		case q.channel == "" || strings.Contains(q.Name, "%2F") || strings.Contains(q.Name, "%00"):
			t.reportAccess(skip(n), unsupportedQueue)
		default:
			h.queues, h.queuesByName[q.Name] = append(h.queues, q), q
			h.queueNames = append(h.queueNames, q.Name)
		}
	case "exchanges":
		n.useChildren("durable", "arguments")
		t.addExchange(h, &exchange{node: n, name: n.take("name"), kind: n.take("type"), isInternal: n.take("internal") == "true"})
	case "bindings":
		if q := h.queuesByName[n.peek("destination")]; q != nil {
			q.isBound = true
		}
		if x := h.exchangesByName[n.peek("source")]; x != nil {
			x.bindings = append(x.bindings, n)
			x.bindingsByKey.Add(n, n.peek("routing_key"))
		} else {
			t.reportSetting(skip(n), "The binding is left out, because its exchange is not in the definitions or was left out.")
		}
	case "policies":
		priority, _ := strconv.Atoi(n.take("priority")) // The default is 0.
		n.useChildren("name", "apply-to", "definition")
		pattern := parseExpression(n.take("pattern"))
		h.policies.Add(queuePolicy{n, pattern, priority}, pattern.prefixes...)
		if pattern.compiled == nil {
			t.reportSetting(skip(n), "The pattern of the policy cannot be translated.")
		} else {
			t.reportSetting(n, "A policy is applied only to the queues in the definitions. Use queues.settings for later queues.")
		}
	}
}

func (t *translation) translateExchanges(h *virtualHost) {
	routingKinds := []string{"direct", "topic", "fanout"}
	for _, x := range h.exchanges {
		name := h.prefix.Channel(EscapeSlashes(x.name))
		for _, n := range x.bindings {
			n.useChildren("source", "destination", "destination_type")
			q, key := h.target(n), n.take("routing_key")
			hasNatstompWildcard := strings.Contains(key, ">") || strings.Contains(key, "**")
			if q == nil || hasNatstompWildcard || x.name == "amq.topic" || !slices.Contains(routingKinds, x.kind) {
				t.reportSetting(skip(n), "The binding is left out. It must lead from a direct, fanout or topic exchange "+
					"(except amq.topic) to a translated queue, and its key cannot contain > or **.")
				continue
			}
			binding := bindingEntry{To: []string{"/queue/" + router.LocalName(q.channel)}}
			if x.kind != "fanout" {
				binding.Key = cmp.Or(EscapeSlashes(key), router.EmptyToken)
			}
			if t.isAccepted(n, checkItem(h.prefix, "destinations.exchanges", exchangeEntry{name, x.kind, []bindingEntry{binding}})) {
				x.targets = append(x.targets, binding)
			}
		}
		switch {
		case x.targets != nil, x.node != nil && slices.Contains(routingKinds, x.kind):
			t.addToList(x.node, "destinations.exchanges", name, exchangeEntry{name, x.kind, x.targets})
		case x.node != nil && x.kind == "headers": // A STOMP subscriber has no header conditions.
			t.addToList(x.node, "destinations.exchanges", name, exchangeEntry{Name: name, Type: "fanout"})
		case x.node != nil:
			t.addToList(x.node, "destinations.exchanges", name, exchangeEntry{Name: name, Type: "topic"})
			t.reportSetting(x.node, "natstomp lacks the type of the exchange, so it works like a topic exchange.")
		}
	}
}

// target returns the queue that a binding leads to, or nil.
func (h *virtualHost) target(binding *node) *queue {
	if binding.peek("destination_type") == "exchange" {
		return nil
	}
	return h.queuesByName[binding.peek("destination")]
}
