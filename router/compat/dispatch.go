package compat

var dispatchRules = []*Rule{
	{
		Name: "selector", Brokers: ActiveMQ | Artemis, Scope: SubscribeTopic | SubscribeDurable | SubscribeReplay | SubscribeUser,
		Handling: Supported, Example: "a = 1", Text: "delivers only the messages that match",
	},
	{
		Name: "selector", Brokers: ActiveMQ | Artemis, Scope: subscribeSharedQueue | SubscribeBrowser, Handling: Supported, Example: "a = 1",
		Text: "delivers only the messages that match, and leaves the others in the queue",
	},
	{
		Name: "selector", Brokers: ActiveMQ | Artemis, Scope: SubscribeBoundConsumer, Handling: Refused, Example: "a = 1",
		Text: "the destination is bound to a NATS consumer, which all its subscribers share",
	},
	{
		Name: "selector", Brokers: ActiveMQ | Artemis, Scope: SubscribeResponder | subscribePrivate,
		Handling: Refused, Example: "a = 1", Text: "selectors work only on topics and queues, so use one destination for each kind of message",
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
		Name: "activemq.exclusive", Brokers: ActiveMQ, Scope: subscribeSharedQueue, Handling: Supported, OffValue: "false", Example: "true",
		Text: "one of the consumers with this header receives all messages, and another takes over when it leaves",
	},
	{Name: "x-single-active-consumer", Brokers: RabbitMQ, AliasOf: "activemq.exclusive"},

	{
		Name: "x-priority", Brokers: RabbitMQ, Scope: subscribeSharedQueue, Handling: Supported, Example: "5",
		Text: "consumers with a higher value receive messages first; the default is 0, and the value may be negative",
	},
	{Name: "activemq.priority", Brokers: ActiveMQ, AliasOf: "x-priority"},
	{
		Name: "x-priority", Brokers: RabbitMQ, Scope: Subscribe &^ subscribeAnyQueue, Handling: Warned, OffValue: "0", Example: "5",
		Text: "only the consumers of a queue have priorities",
	},

	maxPriorityOfNewQueue,
	{
		Name: "x-max-priority", Brokers: RabbitMQ, Scope: subscribeSharedQueue, Handling: Supported, Example: "10",
		Text: "works as on SEND, and also applies to an existing queue while it has consumers",
	},
	{
		Name: "x-max-priority", Brokers: RabbitMQ, Scope: SendBoundQueue, Handling: Warned, Example: "10",
		Text: "a bound queue has no queue arguments, so set the header on SUBSCRIBE",
	},
	{
		Name: "x-max-priority", Brokers: RabbitMQ, Scope: (Subscribe | Send) &^ usesSessionQueue, Handling: Warned,
		OffValue: "0", Example: "10", Text: "only the consumers of a queue receive messages in the order of their priority",
	},

	{
		Name: "JMSXGroupID", Brokers: ActiveMQ | Artemis, Scope: sendSharedQueue, Handling: Supported, Example: "g",
		Text: "one consumer at a time receives the messages with this value, in order",
	},
	{Name: "_AMQ_GROUP_ID", Brokers: Artemis, AliasOf: "JMSXGroupID"},
	{
		Name: "JMSXGroupID", Brokers: ActiveMQ | Artemis, Scope: Send &^ sendAnyQueue, Handling: Forwarded, Example: "g",
		Text: "message groups apply only to queues, including the queues of a virtual topic",
	},
	{
		Name: "JMSXGroupSeq", Brokers: ActiveMQ | Artemis, Scope: sendSharedQueue, Handling: Supported, Values: []string{"-1"}, Example: "-1",
		Text: "closes the message's group, so that its next message can go to another consumer",
	},
	{Name: "_AMQ_GROUP_SEQUENCE", Brokers: Artemis, AliasOf: "JMSXGroupSeq"},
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
