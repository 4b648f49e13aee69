package compat

var durableRules = []*Rule{
	{
		Name: "client-id", Brokers: ActiveMQ | Artemis, Scope: Connect, Handling: Supported, Example: "app-1",
		Text: "identifies the owner of durable subscriptions",
	},
	{
		Name: "durable-subscription-name", Brokers: Artemis, Scope: SubscribeDurable | Unsubscribe, Handling: Supported, Example: "d",
		Text: "names a durable subscription",
	},
	{Name: "activemq.subscriptionName", Brokers: ActiveMQ | Artemis, AliasOf: "durable-subscription-name"},
	{Name: "activemq.subcriptionName", Brokers: ActiveMQ, AliasOf: "durable-subscription-name"},
	{
		Name: "durable-subscription-name", Brokers: Artemis, Scope: subscribeAnyQueue | SubscribeBrowser, Handling: Refused, Example: "d",
		Text: "queues are always durable, and durable subscriptions apply only to `/topic` and `/topic-store`",
	},
	{
		Name: "durable-subscription-name", Brokers: Artemis, Scope: SubscribeBoundConsumer, Handling: Refused, Example: "d",
		Text: "the destination is bound to a NATS consumer, which is already durable",
	},
	{
		Name: "durable-subscription-name", Brokers: Artemis, Scope: SubscribeResponder | subscribePrivate | SubscribeUser,
		Handling: Refused, Example: "d", Text: "messages to this destination are not stored, so use `/queue`",
	},
	{
		Name: "durable-subscriber-name", Brokers: Artemis, Scope: Subscribe, Handling: Refused, Example: "d",
		Text: "use `durable-subscription-name`",
	},
	{
		Name: "durable", Brokers: RabbitMQ, Scope: SubscribeDurable | Unsubscribe, Handling: Supported, Example: "true",
		Text: "a durable subscription whose name is the `id`",
	},
	{
		Name: "durable", Brokers: RabbitMQ, Scope: SubscribeBoundConsumer, Handling: Refused, OffValue: "false", Example: "true",
		Text: "the destination is bound to a NATS consumer, which is already durable",
	},
	{
		Name: "durable", Brokers: RabbitMQ, Scope: SubscribeResponder | SubscribeReply | SubscribeUser, Handling: Refused,
		Example: "true", Text: "messages to this destination are not stored, so use `/queue`",
	},
	{
		Name: "auto-delete", Brokers: RabbitMQ, Scope: SubscribeDurable | SubscribeReplay | SubscribeBoundConsumer, Handling: Refused,
		OffValue: "false", Example: "true",
		Text: "use UNSUBSCRIBE to delete a durable subscription, or subscribe without a durable name",
	},
	{
		Name: "x-queue-name", Brokers: RabbitMQ, Scope: SubscribeTopic | SubscribeDurable | SubscribeReplay, Handling: Refused, Example: "q",
		Text: "the destination header sets the queue name",
	},
}
