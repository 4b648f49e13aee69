package compat

var flowControlRules = []*Rule{
	{
		Name: "prefetch-count", Brokers: RabbitMQ, Scope: Subscribe &^ (SubscribeBrowser | SubscribeResponder), Handling: Supported, Example: "10",
		Text: "the maximum number of unacknowledged messages",
	},
	{
		Name: "prefetch-count", Brokers: RabbitMQ, Scope: SubscribeBrowser | SubscribeResponder, Handling: Warned, Example: "10",
		Text: "queue browsers and responders have no prefetch, so you can remove the header",
	},
	{Name: "activemq.prefetchSize", Brokers: ActiveMQ | Artemis, AliasOf: "prefetch-count"},
	{
		Name: "consumer-window-size", Brokers: Artemis, Scope: subscribeAcked, Handling: Supported, Values: []string{"0"}, Example: "0",
		Text: "delivers one message at a time",
	},
	{
		Name: "consumer-window-size", Brokers: Artemis, Scope: Subscribe, Handling: Warned, Example: "10240",
		Text: "there is no window in bytes; use `prefetch-count`, which counts messages",
	},
	{
		Name: "activemq.maximumPendingMessageLimit", Brokers: ActiveMQ, Scope: Subscribe, Handling: Warned, OffValue: "-1", Example: "10",
		Text: "a subscription has no limit of its own; use the settings `limits.pending_bytes` and `limits.slow_consumer`",
	},
	{
		Name: "activemq.dispatchAsync", Brokers: ActiveMQ, Scope: Subscribe, Handling: Warned, OffValue: "true", Example: "false",
		Text: "delivery is always asynchronous, so you can remove the header",
	},
	{
		Name: "activemq.maximumRedeliveries", Brokers: ActiveMQ, Scope: Subscribe, Handling: Warned, Example: "3",
		Text: "the setting `queues.max_deliveries` limits redeliveries",
	},
	{Name: "x-ack-wait", Scope: subscribeAcked, Handling: Supported, Example: "60000", Text: "the ack timeout, in milliseconds"},
	{
		Name: "requeue", Brokers: RabbitMQ, Scope: Nack, Handling: Supported, Example: "false",
		Text: "`true` redelivers the message, and `false` moves it to the dead-letter queue, or discards it from a session queue",
	},
	NackWithoutRedelivery,
}
