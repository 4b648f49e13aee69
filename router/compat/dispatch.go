package compat

// These rows depend on the queue's entry in queues.settings.
var (
	QueueNotExclusive = &Rule{
		Name: "activemq.exclusive", Brokers: ActiveMQ, Scope: SubscribeQueue, Handling: Refused, Example: "true",
		Condition: "the queue is not configured as exclusive",
		Text:      "set `exclusive` for the queue in `queues.settings`",
	}
	QueueNotPrioritized = &Rule{
		Name: "x-priority", Brokers: RabbitMQ, Scope: SubscribeQueue, Handling: Warned, Example: "5",
		Condition: "the queue is not configured as prioritized",
		Text:      "all consumers get equal shares unless you set `prioritized` for the queue in `queues.settings`",
	}
)

var dispatchRules = []*Rule{
	{
		Name: "selector", Brokers: ActiveMQ | Artemis, Scope: SubscribeTopic | SubscribeDurable | SubscribeReplay | SubscribeUser,
		Handling: Supported, Example: "a = 1", Text: "delivers only the messages that match",
	},
	{
		Name: "selector", Brokers: ActiveMQ | Artemis, Scope: SubscribeBoundConsumer, Handling: Refused, Example: "a = 1",
		Text: "the destination is bound to a NATS consumer, which all its subscribers share",
	},
	{
		Name: "selector", Brokers: ActiveMQ | Artemis, Scope: subscribeAnyQueue | SubscribeBrowser | SubscribeResponder | subscribePrivate,
		Handling: Refused, Example: "a = 1", Text: "selectors work only on topics, so use one destination for each kind of message",
	},

	{
		Name: "no-local", Brokers: Artemis, Scope: SubscribeTopic | SubscribeUser, Handling: Supported, Example: "true",
		Text: "excludes the messages that this connection sends",
	},
	{Name: "activemq.noLocal", Brokers: ActiveMQ | Artemis, AliasOf: "no-local"},
	{
		Name: "no-local", Brokers: Artemis, Scope: Subscribe &^ (SubscribeTopic | SubscribeUser), Handling: Refused,
		OffValue: "false", Example: "true", Text: "no-local works only on topics, and not with a durable subscription or a replay",
	},

	{
		Name: "browser", Brokers: ActiveMQ, Scope: SubscribeBrowser, Handling: Supported, Example: "true",
		Text: "reads a queue without removing its messages",
	},
	{
		Name: "browser", Brokers: ActiveMQ, Scope: SubscribeVirtualTopic, Handling: Refused, OffValue: "false", Example: "true",
		Text: "the queue of a virtual topic cannot be browsed, so use a regular queue",
	},
	{
		Name: "browser", Brokers: ActiveMQ, Scope: Subscribe &^ (subscribeAnyQueue | SubscribeBrowser), Handling: Refused, Example: "true",
		Text: "only queues can be browsed; to read a stored topic, set `x-start` to `first`",
	},

	{
		Name: "activemq.exclusive", Brokers: ActiveMQ, Scope: SubscribeQueue, Handling: Supported, Example: "true",
		Text: "one consumer at a time receives the messages of a queue that is configured as exclusive",
	},
	{Name: "x-single-active-consumer", Brokers: RabbitMQ, AliasOf: "activemq.exclusive"},
	QueueNotExclusive,
	{
		Name: "activemq.exclusive", Brokers: ActiveMQ, Scope: SubscribeBoundQueue | SubscribeVirtualTopic, Handling: Refused,
		OffValue: "false", Example: "true", Text: "bound queues and the queues of virtual topics cannot be exclusive, so use a regular queue",
	},

	{
		Name: "x-priority", Brokers: RabbitMQ, Scope: SubscribeQueue, Handling: Supported, Example: "5",
		Text: "consumers with a higher priority, from 0 to 9, receive messages first",
	},
	{Name: "activemq.priority", Brokers: ActiveMQ, AliasOf: "x-priority"},
	QueueNotPrioritized,
	{
		Name: "x-priority", Brokers: RabbitMQ, Scope: Subscribe &^ SubscribeQueue, Handling: Warned, OffValue: "0", Example: "5",
		Text: "only regular queues have consumer priorities",
	},
	{
		Name: "x-max-priority", Brokers: RabbitMQ, Scope: Subscribe | Send, Handling: Warned, OffValue: "0", Example: "10",
		Text: "messages are delivered in the order of their arrival, so use a separate queue for urgent messages",
	},

	{
		Name: "JMSXGroupID", Brokers: ActiveMQ | Artemis, Scope: sendAnyQueue, Handling: Refused, Example: "g",
		Text: "there are no message groups; use one queue for each group, or an exclusive queue (see `queues.settings`)",
	},
	{Name: "_AMQ_GROUP_ID", Brokers: Artemis, AliasOf: "JMSXGroupID"},
	{
		Name: "JMSXGroupID", Brokers: ActiveMQ | Artemis, Scope: Send &^ sendAnyQueue, Handling: Forwarded, Example: "g",
		Text: "message groups apply only to queues",
	},
	{
		Name: "JMSXGroupSeq", Brokers: ActiveMQ | Artemis, Scope: Send, Handling: Forwarded, Example: "1",
		Text: "subscribers receive the header unchanged",
	},

	{
		Name: "x-group", Scope: SubscribeTopic, Handling: Supported, Example: "workers",
		Text: "the subscribers with this group name share the messages",
	},
	{
		Name: "x-group", Scope: Subscribe &^ SubscribeTopic, Handling: Refused, Example: "workers",
		Text: "only the live messages of a topic have groups; the consumers of a queue or a durable subscription already share its messages",
	},
}
