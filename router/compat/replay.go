package compat

import "slices"

// subscribeWithRange is every subscription that can start and end at a chosen message.
const subscribeWithRange = SubscribeReplay | SubscribeBrowser

// LongerMaxAge applies to a client that expects a longer history than its topic has.
var LongerMaxAge = &Rule{
	Name: "x-max-age", Brokers: RabbitMQ, Scope: subscribeAnyTopic | SendTopic | SendTopicStore, Handling: Refused,
	Condition: "the destination is a stored topic, and the value is longer than the age limit of its stream (7 days by default)",
	Text: "the topic would delete messages that this header keeps; remove the header, or raise `store.max_age` " +
		"(for a bound stream or on external NATS, the `max_age` of the stream)",
}

var replayRules = slices.Concat(
	[]*Rule{
		{
			Name: "x-start", Scope: subscribeWithRange | SubscribeDurable, Handling: Supported, Example: "first",
			Text: "the first message to deliver; on `/topic`, this works only for the topics in `destinations.stored_topics`",
		},
		{
			Name: "x-stream-offset", Brokers: RabbitMQ, Scope: subscribeWithRange | SubscribeDurable, Handling: Supported, Example: "first",
			Text: "the first message to deliver, which is `first`, `last`, `next`, `offset=<x-seq>` or `timestamp=<Unix time in seconds>`",
		},
	},
	forEach(Rule{
		Brokers: RabbitMQ, Scope: SubscribeBoundConsumer, Handling: Refused, Example: "first",
		Text: "the destination is bound to a NATS consumer, which has its own start position",
	}, "x-start", "x-stream-offset"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: subscribeAnyQueue | SubscribeResponder | subscribePrivate | SubscribeUser, Handling: Refused, Example: "first",
		Text: "use `/topic-store` to replay messages, or the `browser` header to inspect a queue",
	}, "x-start", "x-stream-offset"),
	[]*Rule{
		{Name: "x-end", Scope: subscribeWithRange, Handling: Supported, Example: "now", Text: "stops after the messages that are already stored"},
		{Name: "x-limit", Scope: subscribeWithRange, Handling: Supported, Example: "10", Text: "stops after this number of messages"},
	},
	forEach(Rule{
		Scope: Subscribe &^ (subscribeWithRange | SubscribeTopic), Handling: Refused, Example: "10",
		Text: "headers `x-end` and `x-limit` work only with a queue browser or a non-durable subscription to a stored topic",
	}, "x-end", "x-limit"),
	[]*Rule{
		{
			Name: "activemq.retroactive", Brokers: ActiveMQ, Scope: SubscribeReplay, Handling: Supported, Example: "true",
			Text: "on a stored topic, the same as setting `x-start` to `first`",
		},
		{
			Name: "activemq.retroactive", Brokers: ActiveMQ, Scope: Subscribe, Handling: Warned, OffValue: "false", Example: "true",
			Text: "to receive earlier messages, list the topic in `destinations.stored_topics`",
		},
		{
			Name: "x-stream-filter-value", Brokers: RabbitMQ, Scope: Send, Handling: Forwarded, Example: "eu",
			Text: "subscribers receive the header unchanged",
		},
	},
	forEach(Rule{
		Brokers: RabbitMQ, Scope: Subscribe, Handling: Warned, Example: "eu",
		Text: "the subscriber receives all messages, so use `selector` to filter them",
	}, "x-stream-filter", "x-stream-match-unfiltered"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: Subscribe | Send, Handling: Warned, Example: "100",
		Text: "the settings `store.max_age` and `store.max_bytes` control the storage of stored topics",
	}, "x-max-age", "x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes"),
	[]*Rule{LongerMaxAge},
)
