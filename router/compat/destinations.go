package compat

import (
	"slices"
	"strings"
)

var destinationTypeRules = []*Rule{
	{
		Name: "destination-type", Brokers: Artemis, Scope: Send | Subscribe, Handling: Supported, Example: "MULTICAST",
		Text: "`MULTICAST` makes a name without a prefix a topic, and `ANYCAST` makes it a queue; a value that contradicts the prefix is an ERROR",
	},
	{
		Name: "subscription-type", Brokers: Artemis, Scope: Subscribe, Handling: Supported, Example: "MULTICAST",
		Text: "works like `destination-type`, and takes precedence over it",
	},
}

// Destinations lists the rows for destination forms and special names.
var Destinations = slices.Concat(formRules, prefixRules, nameRules, []*Rule{sharedDeadLetterQueue, NoSharedDeadLetterQueue, ManySessionNames})

// UnknownPrefix applies to a destination such as /topik/orders, which is often a typo.
var UnknownPrefix = &Rule{
	Name: "unknown prefix", Brokers: ActiveMQ | Artemis, Scope: Send, Handling: Warned, Example: "/shop/orders",
	Condition: "the name has a slash but no known prefix, and this is the connection's first such SEND",
	Text:      "`destinations.default_pattern` decides the type of this destination; start it with `/queue` or `/topic` instead",
}

// MisspelledQueue applies to a destination that would be a topic, although its sender expects a queue.
var MisspelledQueue = &Rule{
	Name: "misspelled /queue", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Refused, Example: "/Queue/orders",
	Condition: "`destinations.default_pattern` is not set, and the prefix differs from `/queue` only by case or one typo",
	Text: "its prefix looks like a misspelling of `/queue/`; " +
		"for a topic, start it with `/topic/` or set `destinations.default_pattern`",
}

// UndeclaredExchange applies to an exchange that RabbitMQ would refuse, or whose bindings natstomp lacks.
var UndeclaredExchange = &Rule{
	Name: "undeclared exchange", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Refused, Example: "/exchange/orders/created",
	Condition: "the dialect is `rabbitmq`, the exchange is not built in, and `destinations.default_pattern` is `none` or not set",
	Text:      "the exchange is not declared; list it with its bindings in `destinations.exchanges`",
}

// AcceptedUndeclaredExchange replaces UndeclaredExchange if the operator has chosen to accept unknown names.
var AcceptedUndeclaredExchange = &Rule{
	Name: "undeclared exchange", Brokers: RabbitMQ, Scope: Send, Handling: Warned, Example: "/exchange/orders/created",
	Condition: "the dialect is `rabbitmq`, `destinations.default_pattern` accepts the exchange, and this is the connection's first such SEND",
	Text: "only the exchange's subscribers receive the message, and it is dropped if there are none; " +
		"list the exchange and its bindings in `destinations.exchanges`",
}

// AutoTypedTopic applies to a subscriber that may have expected a queue.
var AutoTypedTopic = &Rule{
	Name: "untyped name", Brokers: Artemis, Scope: subscribeAnyTopic, Handling: Warned, Example: "jobs",
	Condition: "`auto` in `destinations.bare_names` or `destinations.default_pattern` has chosen the topic",
	Text: "no queue has this name, so the subscription reads the topic, even if the queue is created later; " +
		"if you mean the queue, list it in `queues.declare` or set `subscription-type`",
}

// The rows for forms that are recognized by their syntax.
var (
	DestinationOptions = &Rule{
		Name: "/queue/<name>?consumer.<option>=<value>", Brokers: ActiveMQ, Scope: Send | Subscribe, Handling: Warned,
		Example: "/queue/orders?consumer.prefetchSize=1",
		Text:    "destination options are ignored, as ActiveMQ ignores them over STOMP; use headers such as `activemq.prefetchSize`",
	}
	OtherOptions = &Rule{
		Name: "any other text after a ?", Brokers: AllBrokers, Scope: Send | Subscribe, Handling: Refused, Example: "/queue/orders?new",
		Text: "a name cannot contain a question mark; instead of destination options, use headers such as `prefetch-count`",
	}
	OtherList = &Rule{
		Name: "any other list in SUBSCRIBE", Brokers: ActiveMQ, Scope: Subscribe, Handling: Refused, Example: "/queue/orders,/topic/orders",
		Text: "a list in SUBSCRIBE must have only live topics or only queues, and no session queue, bound queue or browser; " +
			"use one SUBSCRIBE for each destination",
	}
	OtherQueueWildcard = &Rule{
		Name: "/queue/<pattern>", Brokers: ActiveMQ | Artemis, Scope: SubscribeBrowser | SubscribeSessionQueue | SubscribeBoundQueue,
		Handling: Refused, Example: "/queue/orders.*",
		Condition: "the SUBSCRIBE has `browser:true`, or the pattern itself matches `queues.sessions` or a binding",
		Text:      "a wildcard does not work for session queues, bound queues or browsers; use one SUBSCRIBE for each queue",
	}
	DeadLetterWildcard = &Rule{
		Name: "/queue/dlq.<pattern>", Brokers: ActiveMQ, Scope: SubscribeQueue, Handling: Refused, Example: "/queue/dlq.*",
		Text: "a wildcard never matches dead-letter queues; list them, separated by commas",
	}
	VirtualConsumerWildcard = &Rule{
		Name: "/queue/Consumer.*.VirtualTopic.<topic>", Brokers: ActiveMQ, Scope: SubscribeVirtualTopic, Handling: Refused,
		Example: "/queue/Consumer.*.VirtualTopic.orders",
		Text:    "the consumer's name cannot contain a wildcard; list the queues, separated by commas",
	}
	QualifiedQueue = &Rule{
		Name: "<address>::<queue>", Brokers: Artemis, Scope: Send | Subscribe, Handling: Refused, Example: "orders::billing",
		Text: "fully qualified queue names are not supported; use `/queue/<name>` for a queue, or a durable subscription to `/topic/<address>`",
	}
	OtherBuiltInExchange = &Rule{
		Name: "any other /exchange/amq.<name>", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Refused, Example: "/exchange/amq.other/a",
		Text: "exchange names that start with amq. are reserved; the built-in exchanges are amq.direct, amq.topic, amq.fanout, amq.headers and amq.match",
	}
)

var formRules = []*Rule{
	{
		Name: "<name>", Brokers: AllBrokers, Scope: Send | Subscribe, Handling: Supported, Example: "orders",
		Text: "a queue, unless `destinations.bare_names` or the header `destination-type` chooses another type",
	},
	MisspelledQueue,
	UnknownPrefix,
	AutoTypedTopic,
	{
		Name: "<destination>,<destination>", Brokers: ActiveMQ, Scope: Send, Handling: Supported, Example: "orders,/topic/orders",
		Text: "each destination receives a copy",
	},
	{
		Name: "/topic/<name>,/topic/<name>", Brokers: ActiveMQ, Scope: SubscribeTopic, Handling: Supported, Example: "/topic/news,/topic/sport",
		Text: "one subscription that receives the messages of all the topics",
	},
	{
		Name: "/queue/<name>,/queue/<name>", Brokers: ActiveMQ, Scope: SubscribeQueue | SubscribeVirtualTopic, Handling: Supported,
		Example: "/queue/orders,/queue/returns", Text: "one subscription that receives the messages of all the queues",
	},
	OtherList,
	{
		Name: "/queue/<pattern>", Brokers: ActiveMQ | Artemis, Scope: SubscribeQueue, Handling: Supported, Example: "/queue/orders.*",
		Text: "one subscription to all matching queues, including those that are created later, but not to dead-letter queues",
	},
	OtherQueueWildcard,
	DeadLetterWildcard,
	{
		Name: "/queue/Consumer.<name>.VirtualTopic.<topic>", Brokers: ActiveMQ, Scope: SubscribeVirtualTopic, Handling: Supported,
		Example: "/queue/Consumer.billing.prod.VirtualTopic.orders",
		Text:    "a queue that receives a copy of each message of `/topic/VirtualTopic.<topic>`; the name may contain dots",
	},
	{
		Name: "/queue/Consumer.<name>.VirtualTopic.<pattern>", Brokers: ActiveMQ, Scope: SubscribeVirtualTopic, Handling: Supported,
		Example: "/queue/Consumer.billing.VirtualTopic.>", Text: "one queue that receives a copy of each message of the matching virtual topics",
	},
	VirtualConsumerWildcard,
	DestinationOptions,
	OtherOptions,
	{
		Name: "<name>::<name>", Brokers: Artemis, Scope: Send | Subscribe, Handling: Supported, Example: "orders::orders",
		Text: "if the address and the queue have the same name, this is `/queue/<name>`",
	},
	QualifiedQueue,
	{
		Name: "/exchange/<name>/<key>", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/exchange/logs/app.error",
		Text: "a topic exchange, unless `destinations.exchanges` gives it another type",
	},
	{
		Name: "/exchange/<name>", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/exchange/news",
		Text: "the routing key is empty, also after a trailing slash",
	},
	{
		Name: "/exchange/amq.topic/<key>", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/exchange/amq.topic/news",
		Text: "the same as `/topic/<key>`",
	},
	{
		Name: "/exchange/amq.direct/<key>", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/exchange/amq.direct/news",
		Text: "subscribers with the same key receive the message",
	},
	{
		Name: "/exchange/amq.fanout", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/exchange/amq.fanout",
		Text: "every subscriber receives every message, regardless of the routing keys",
	},
	{
		Name: "/exchange/amq.headers", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/exchange/amq.headers",
		Text: "works like `amq.fanout`, because a STOMP subscription has no header conditions",
	},
	{
		Name: "/exchange/amq.match", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/exchange/amq.match",
		Text: "works like `amq.headers`",
	},
	OtherBuiltInExchange,
	UndeclaredExchange,
	AcceptedUndeclaredExchange,
	{
		Name: "%2F in a name", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Supported, Example: "/queue/eu%2Forders",
		Text: "stays part of the name, also in a MESSAGE, and does not separate its parts",
	},
}

// ReplyAddressPrefix replaces /reply/ in the reply addresses that clients see in RabbitMQ's dialect.
const ReplyAddressPrefix = "/reply-queue/" + replyQueueMarker

// replyQueueMarker cannot start the name of a client's queue on RabbitMQ, which reserves "amq.".
const replyQueueMarker = "amq.natstomp-"

// prefixRules holds the rows that have a Prefix. The first row that matches decides.
var prefixRules = []*Rule{
	prefixAlias(ActiveMQ, "queue://", "/queue/"),
	prefixAlias(ActiveMQ, "topic://", "/topic/"),
	prefixAlias(Artemis, "jms.queue.", "/queue/"),
	prefixAlias(Artemis, "jms.topic.", "/topic/"),
	prefixAlias(RabbitMQ, ReplyAddressPrefix, "/reply/"),
	prefixAlias(RabbitMQ, "/amq/queue/"+replyQueueMarker, "/reply/"),
	prefixAlias(RabbitMQ, "/amq/queue/", "/queue/"),
	refusedPrefix(RabbitMQ, "/reply-queue/amq.gen-", foreignReplyAddressAdvice),
	prefixAlias(RabbitMQ, "/reply-queue/", "/queue/"),
	refusedPrefix(ActiveMQ, "/remote-temp-queue/", foreignReplyAddressAdvice),
	refusedPrefix(ActiveMQ, "/remote-temp-topic/", foreignReplyAddressAdvice),
	refusedPrefix(RabbitMQ, "/exchange//", defaultExchangeAdvice),
	refusedPrefix(RabbitMQ, "/exchange/amq.default/", defaultExchangeAdvice),
	refusedPrefix(ActiveMQ, "/dsub/", "`/dsub/` is not supported; use `/topic/<name>` with the `durable` and `id` headers"),
}

const (
	foreignReplyAddressAdvice = "it is a reply address of another broker; send the reply to the `reply-to` header of the request"
	defaultExchangeAdvice     = "the default exchange cannot be used by name; use `/queue/<name>`"
)

func prefixAlias(b Brokers, prefix, standardPrefix string) *Rule {
	return &Rule{
		Name: prefix + "<name>", Brokers: b, Scope: Send | Subscribe, Handling: Supported, Prefix: prefix, StandardPrefix: standardPrefix,
		Example: prefix + "orders", Text: "the same as `" + standardPrefix + "<name>`",
	}
}

func refusedPrefix(b Brokers, prefix, advice string) *Rule {
	return &Rule{Name: prefix + "<name>", Brokers: b, Scope: Send | Subscribe, Handling: Refused, Prefix: prefix, Example: prefix + "orders", Text: advice}
}

// nameRules holds the rows that have Channels. The first row that matches decides.
var nameRules = []*Rule{
	{
		Name: "/topic/ActiveMQ.Advisory.<name>", Brokers: ActiveMQ, Scope: Subscribe, Handling: Warned,
		Channels: []string{"ActiveMQ.Advisory.*"}, Example: "/topic/ActiveMQ.Advisory.Connection",
		Text: "natstomp publishes no advisories; use the metrics or the admin API",
	},
	{
		Name: "ActiveMQ.Statistics.<name>, ActiveMQ.Agent", Brokers: ActiveMQ, Scope: Send, Handling: Warned,
		Channels: []string{"ActiveMQ.Statistics.*", "ActiveMQ.Agent"}, Example: "/queue/ActiveMQ.Statistics.Broker",
		Text: "only a SEND to `/queue/ActiveMQ.Statistics.Destination.<queue>` with `reply-to` gets a reply; for other figures, use the metrics or the admin API",
	},
	{
		Name: "/topic/ActiveMQ.Scheduler.Management", Brokers: ActiveMQ, Scope: Send, Handling: Refused,
		Channels: []string{"ActiveMQ.Scheduler.Management"}, Example: "/topic/ActiveMQ.Scheduler.Management",
		Text: "delayed messages cannot be listed or canceled this way; they wait in their queue, which the admin API can purge",
	},
	{
		Name: "/topic/VirtualTopic.Mirror.<queue>", Brokers: ActiveMQ, Scope: Subscribe, Handling: Warned,
		Channels: []string{"VirtualTopic.Mirror.*", "*.VirtualTopic.Mirror.*"}, Example: "/topic/VirtualTopic.Mirror.orders",
		Text: "natstomp does not copy the messages of queues to this topic; send them to both, with a list of destinations or an exchange",
	},
	{
		Name: "activemq.management", Brokers: Artemis, Scope: Send, Handling: Refused,
		Channels: []string{"activemq.management"}, Example: "activemq.management",
		Text: "natstomp does not execute management messages; use the admin API",
	},
	{
		Name: "activemq.notifications", Brokers: Artemis, Scope: Subscribe, Handling: Warned,
		Channels: []string{"activemq.notifications"}, Example: "activemq.notifications",
		Text: "natstomp publishes no management notifications; use the metrics or the audit log",
	},
	{
		Name: "DLQ", Brokers: Artemis, Scope: SubscribeQueue | SubscribeBrowser, Handling: Warned,
		Channels: []string{"DLQ"}, Example: "DLQ",
		Text: "this queue receives dead letters only if `dead_letter_queue` names it; by default, they go to `/queue/dlq/<queue>`",
	},
	{
		Name: "ExpiryQueue", Brokers: Artemis, Scope: SubscribeQueue | SubscribeBrowser, Handling: Warned,
		Channels: []string{"ExpiryQueue"}, Example: "ExpiryQueue",
		Text: "this is an ordinary queue; expired messages are deleted, or dead-lettered with `queues.dead_letter_expired`",
	},
	{
		Name: "/queue/<address>::<queue>", Brokers: Artemis, Scope: Send | Subscribe, Handling: Warned,
		Channels: []string{"*::*"}, Example: "/queue/orders::billing",
		Text: "after a prefix, two colons are part of an ordinary name; this destination does not receive the messages of an Artemis address",
	},
	{
		// An ordinary queue with this name would deliver each reply to an arbitrary subscriber.
		Name: "amq.rabbitmq.reply-to", Brokers: RabbitMQ, Scope: Send | Subscribe, Handling: Refused,
		Channels: []string{"amq.rabbitmq.reply-to", "amq.rabbitmq.reply-to.*"}, Example: "/amq/queue/amq.rabbitmq.reply-to",
		Text: "direct reply-to is not available; set the `reply-to` header of the request to `/temp-queue/<name>`",
	},
	{
		Name: systemExchangeNames, Brokers: RabbitMQ, Scope: Subscribe, Handling: Warned,
		Channels: systemExchangeChannels, Example: "/exchange/amq.rabbitmq.event/queue.created",
		Text: "natstomp publishes nothing to this exchange; use its log, audit log or tracing",
	},
	{
		Name: systemExchangeNames, Brokers: RabbitMQ, Scope: Send, Handling: Refused,
		Channels: systemExchangeChannels, Example: "/exchange/amq.rabbitmq.log/info",
		Text: "this exchange is reserved for the broker; send to an exchange of your own",
	},
}

const systemExchangeNames = "/exchange/amq.rabbitmq.event, .log, .trace"

var systemExchangeChannels = []string{"stomp.exchange.amq%2Erabbitmq%2E*"}

// prefixRulesByFirstByte indexes prefixRules by the first byte of Prefix, not counting a leading slash.
var prefixRulesByFirstByte = func() (index [256][]*Rule) {
	for _, r := range prefixRules {
		first := strings.TrimPrefix(r.Prefix, "/")[0]
		index[first] = append(index[first], r)
	}
	return index
}()

// FindPrefix returns the row whose Prefix starts path, and the rest of path. path is a destination without its leading
// slash. The row is nil if there is none. FindPrefix does not allocate.
func FindPrefix(path string) (rule *Rule, rest string) {
	if path == "" {
		return nil, ""
	}
	for _, r := range prefixRulesByFirstByte[path[0]] {
		if rest, ok := strings.CutPrefix(path, strings.TrimPrefix(r.Prefix, "/")); ok {
			return r, rest
		}
	}
	return nil, ""
}

// FindChannel returns the row for a channel that has a special meaning in another broker, or nil. It does not allocate.
func FindChannel(situation Scope, channel string) *Rule {
	for _, r := range nameRules {
		if r.Scope&situation != 0 && slices.ContainsFunc(r.Channels, func(pattern string) bool { return matchesChannel(pattern, channel) }) {
			return r
		}
	}
	return nil
}

func matchesChannel(pattern, channel string) bool {
	last := len(pattern) - 1
	switch {
	case pattern[0] == '*':
		return strings.Contains(channel, pattern[1:last])
	case pattern[last] == '*':
		return strings.HasPrefix(channel, pattern[:last])
	}
	return channel == pattern
}
