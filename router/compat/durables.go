package compat

import "slices"

// subscribeAnyTopic is every subscription to a topic, an exchange or /topic-store that is not bound to a consumer.
const subscribeAnyTopic = SubscribeTopic | SubscribeDurable | SubscribeReplay

// The rows about the names of durable subscriptions that have a condition.
var (
	DurableReplaced = &Rule{
		Name: "activemq.subscriptionName", Brokers: ActiveMQ, Scope: SubscribeDurable, Handling: Warned, Example: "d",
		Condition: "the `client-id` has an unused subscription of this name with another destination or selector",
		Text:      "as in ActiveMQ, the old subscription and its messages were deleted, so use a new name to keep them",
	}
	DurableNameOnQueue = &Rule{
		Name: "durable-subscription-name", Brokers: Artemis, Scope: subscribeAnyQueue | SubscribeBrowser, Handling: Warned, Example: "d",
		Condition: "`destinations.bare_names` or `destinations.default_pattern` is `auto`",
		Text:      "as in Artemis, the name has no effect on a queue, whose consumers share its messages",
	}
	QueueNameOverridden = &Rule{
		Name: "x-queue-name", Brokers: RabbitMQ, Scope: SubscribeDurable, Handling: Warned, Example: "q",
		Condition: "the frame also has `durable-subscription-name` or one of its aliases, and the dialect is not `rabbitmq`",
		Text:      "the other header names the subscription, so you can remove this one",
	}
	UnstorableNamedQueue = &Rule{
		Name: "x-queue-name", Brokers: RabbitMQ, Scope: SubscribeTopic, Handling: Refused, Example: "q",
		Condition: "the subscription uses a client ack mode, and a durable subscription to its destination would fail",
		Text: "a named queue needs a durable subscription to redeliver messages; " +
			"add `exclusive` for a single subscriber, or use `x-group`, which redelivers nothing",
	}
	NoDurableDeleted = &Rule{
		Name: "durable", Brokers: RabbitMQ, Scope: Unsubscribe, Handling: Warned, Example: "true",
		Condition: "the subscription is not durable, or another header names it",
		Text:      "no durable subscription was deleted; to delete one, repeat the header that names it",
	}
)

var durableRules = slices.Concat(durableNameRules, topicQueueRules)

var durableNameRules = []*Rule{
	{
		Name: "client-id", Brokers: ActiveMQ | Artemis, Scope: Connect, Handling: Supported, Example: "app-1",
		Text: "together with `durable-subscription-name`, it names a durable subscription; without authentication, it also identifies the user",
	},
	{
		Name: "durable-subscription-name", Brokers: Artemis, Scope: SubscribeDurable | Unsubscribe, Handling: Supported, Example: "d",
		Text: "creates or resumes the durable subscription of this name; on UNSUBSCRIBE, deletes it",
	},
	{Name: "activemq.subscriptionName", Brokers: ActiveMQ | Artemis, AliasOf: "durable-subscription-name"},
	{Name: "activemq.subcriptionName", Brokers: ActiveMQ, AliasOf: "durable-subscription-name"},
	{Name: "durable-subscriber-name", Brokers: Artemis, AliasOf: "durable-subscription-name"},
	DurableReplaced,
	DurableNameOnQueue,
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
		Name: "durable", Brokers: RabbitMQ, Scope: SubscribeDurable | Unsubscribe, Handling: Supported, Example: "true",
		Text: "creates or resumes a durable subscription, named by its destination and `id`; on UNSUBSCRIBE, deletes it",
	},
	{
		Name: "durable", Brokers: RabbitMQ, Scope: SubscribeTopic | SubscribeReplay, Handling: Warned, Example: "true",
		Text: "as in RabbitMQ, the subscription is not durable if `auto-delete` or `exclusive` is true",
	},
	NoDurableDeleted,
	{
		Name: "durable", Brokers: RabbitMQ, Scope: SubscribeBoundConsumer, Handling: Refused, OffValue: "false", Example: "true",
		Text: "the destination is bound to a NATS consumer, which is already durable",
	},
	{
		Name: "durable", Brokers: RabbitMQ, Scope: SubscribeResponder | SubscribeReply | SubscribeUser, Handling: Refused,
		Example: "true", Text: "messages to this destination are not stored, so use `/queue`",
	},
	{
		Name: "persistent", Brokers: RabbitMQ, Scope: SubscribeDurable | Unsubscribe, Handling: Supported, Example: "true",
		Text: "the old spelling of `durable`; on SUBSCRIBE, `auto-delete` must be false",
	},
	{
		Name: "persistent", Brokers: RabbitMQ, Scope: SubscribeTopic | SubscribeReplay, Handling: Warned, OffValue: "false", Example: "true",
		Text: "as in RabbitMQ, the subscription is durable only if `auto-delete` is false",
	},
	{
		Name: "x-queue-name", Brokers: RabbitMQ, Scope: SubscribeTopic, Handling: Supported, Example: "q",
		Text: "the subscriptions of one user that give the same name share the messages, which are stored until the last one leaves",
	},
	{
		Name: "x-queue-name", Brokers: RabbitMQ, Scope: SubscribeDurable | Unsubscribe, Handling: Supported, Example: "q",
		Text: "names the durable subscription instead of the destination and `id`",
	},
	QueueNameOverridden,
	UnstorableNamedQueue,
	{
		Name: "x-queue-name", Brokers: RabbitMQ, Scope: SubscribeReplay, Handling: Refused, Example: "q",
		Text: "subscribers can share stored messages only through a durable subscription",
	},
}

// topicQueueRules are about the queue that RabbitMQ creates for a subscription to a topic or an exchange.
var topicQueueRules = slices.Concat(
	forEach(Rule{
		Brokers: RabbitMQ, Scope: SubscribeTopic | SubscribeReplay, Handling: Supported, OffValue: "false", Example: "true",
		Text: "makes the subscription non-durable, even if `durable` is true",
	}, "auto-delete", "exclusive"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: SubscribeDurable | SubscribeBoundConsumer, Handling: Warned, OffValue: "false", Example: "true",
		Text: "the durable subscription outlasts the connection, and other connections can attach to it",
	}, "auto-delete", "exclusive"),
	[]*Rule{
		{
			Name: "x-expires", Brokers: RabbitMQ, Scope: SubscribeDurable, Handling: Supported, Example: "60000",
			Text: "deletes the durable subscription after this time without a subscriber",
		},
		{
			Name: "x-expires", Brokers: RabbitMQ, Scope: SubscribeTopic | SubscribeReplay, Handling: Warned, Example: "60000",
			Text: "the subscription is not durable, so it ends when its last subscriber leaves",
		},
		{
			Name: "x-queue-type", Brokers: RabbitMQ, Scope: SubscribeTopic | SubscribeDurable, Handling: Refused,
			Values: []string{"stream"}, Example: "stream",
			Text: "for a log that every subscriber reads in full, subscribe to `/topic-store/` without a durable name",
		},
		{
			Name: "x-queue-type", Brokers: RabbitMQ, Scope: subscribeAnyTopic, Handling: Warned, Example: "quorum",
			Text: "the server's settings decide how the messages of a topic are stored",
		},
	},
	forEach(Rule{
		Brokers: RabbitMQ, Scope: subscribeAnyTopic, Handling: Warned, Example: "60000",
		Text: "a subscription to a topic has no TTL of its own; use `expiration` on each SEND, or the setting `store.durable_max_age`",
	}, "x-message-ttl"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: subscribeAnyTopic, Handling: Warned, Example: "1000",
		Text: "only `store.max_bytes` and `limits.pending_bytes` limit the messages that wait for a topic's subscriber",
	}, "x-max-length", "x-max-length-bytes"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: subscribeAnyTopic, Handling: Warned, Example: "drop-head",
		Text: "a subscription to a topic has no length limit of its own",
	}, "x-overflow"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: SubscribeDurable | SubscribeVirtualTopic, Handling: Supported, Example: "dead",
		Text: "chooses the dead-letter queue for the messages that this subscriber fails to process",
	}, "x-dead-letter-exchange", "x-dead-letter-routing-key"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: SubscribeTopic | SubscribeReplay, Handling: Refused, Example: "dead",
		Text: "only a durable subscription to a topic can choose a dead-letter queue",
	}, "x-dead-letter-exchange", "x-dead-letter-routing-key"),
)
