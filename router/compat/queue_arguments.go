package compat

import "slices"

var queueArgumentRules = slices.Concat(
	[]*Rule{
		{
			Name: "auto-delete", Brokers: RabbitMQ, Scope: SubscribeQueue, Handling: Supported, Example: "true",
			Text: "deletes the queue after its last consumer leaves",
		},
		{
			Name: "x-expires", Brokers: RabbitMQ, Scope: SubscribeQueue, Handling: Supported, Example: "60000",
			Text: "deletes the queue after this time without a consumer",
		},
	},
	forEach(Rule{
		Brokers: RabbitMQ, Scope: SubscribeBrowser | SubscribeBoundQueue | SubscribeVirtualTopic, Handling: Refused,
		OffValue: "false", Example: "true", Text: "only a consumer of a regular queue can have the queue deleted",
	}, "auto-delete", "x-expires"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: Subscribe, Handling: Refused, Example: "1", Text: "see `queues.settings`",
	}, "x-message-ttl", "x-max-length", "x-max-length-bytes", "x-overflow", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-queue-name"),
)
