package compat

import "slices"

var propertyRules = slices.Concat(
	forEach(Rule{
		Brokers: AllBrokers, Scope: Send, Handling: Forwarded, Example: "a", Text: "subscribers receive the header unchanged",
	}, "content-type", "correlation-id", "type"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: Send, Handling: Forwarded, Example: "a", Text: "subscribers receive the header unchanged",
	}, "amqp-message-id", "app-id", "content-encoding"),
	[]*Rule{
		{
			Name: "reply-to", Brokers: AllBrokers, Scope: Send, Handling: Supported, Example: "/temp-queue/r",
			Text: "names the destination for replies, and creates it if it is temporary",
		},
		{
			Name: "persistent", Brokers: AllBrokers, Scope: Send, Handling: Forwarded, Example: "true",
			Text: "queues and durable subscriptions store every message, regardless of the value",
		},
		{
			Name: "priority", Brokers: AllBrokers, Scope: Send, Handling: Forwarded, Example: "4",
			Text: "the priority affects the order of delivery only in a queue with `x-max-priority` or the setting `max_priority`",
		},
		{
			Name: "timestamp", Brokers: AllBrokers, Scope: Send, Handling: Forwarded, Example: "1234",
			Text: "subscribers receive the header unchanged",
		},
		{
			Name: "transformation", Brokers: ActiveMQ, Scope: Send | Subscribe, Handling: Warned, Example: "jms-map-json",
			Text: "the header only chooses the format of statistics replies; convert other bodies in your application",
		},
		{
			Name: "amq-msg-type", Brokers: ActiveMQ, Scope: Send, Handling: Forwarded, Example: "text",
			Text: "with `headers.jms`, the value `bytes` gives the MESSAGE a `content-length` even if the SEND had none",
		},
		{
			Name: "_AMQ_LVQ_NAME", Brokers: Artemis, Scope: Send, Handling: Warned, Example: "price",
			Text: "a message does not replace an older one; to read only the last value, use `x-start` with `/topic-store`",
		},
	},
	forEach(Rule{
		Brokers: AllBrokers, Scope: Send, Handling: Warned, Example: "a",
		Text: brokerHeaderAdvice,
	}, "message-id", "subscription", "redelivered", "ack"),
	forEach(Rule{
		Brokers: ActiveMQ, Scope: Send, Handling: Forwarded, Example: "2",
		Text: "with `headers.jms`, it becomes the matching STOMP header",
	}, "JMSCorrelationID", "JMSType", "JMSPriority", "JMSExpiration", "JMSTimestamp", "JMSDeliveryMode", "JMSReplyTo"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: Send, Handling: Warned, Example: "1", Text: brokerHeaderAdvice,
	}, "x-delivery-count", "x-stream-offset"),
	forEach(Rule{
		Scope: Send, Handling: Warned, Example: "1", Text: brokerHeaderAdvice,
	}, "x-seq", "x-dead-letter-from", "x-dead-letter-reason"),
	forEach(Rule{
		Scope: Send, Handling: Warned, Example: "1",
		Text: "natstomp sets this header on requests and replies, so subscribers receive your value only with `headers.dialect`",
	}, "x-deadline", "x-executed", "x-error", "x-error-code", "x-error-text"),
	forEach(Rule{
		Brokers: AllBrokers, Scope: Send, Handling: Warned, Example: "a",
		Text: "this header belongs to CONNECT or CONNECTED, so subscribers receive it only with `headers.dialect`",
	}, "login", "heart-beat", "session", "server"),
	forEach(Rule{
		Brokers: AllBrokers, Scope: Send, Handling: Warned, Example: "a",
		Text: "this header holds a secret, so subscribers do not receive it",
	}, "passcode"),
	senderIdentityRules,
)

const brokerHeaderAdvice = "only the broker sets this header, so subscribers do not receive your value; use a header with another name"

var schedulingRules = slices.Concat(
	[]*Rule{
		{
			Name: "expires", Brokers: ActiveMQ | Artemis, Scope: sendAnyQueue | SendTopic, Handling: Supported, Example: "4000000000000",
			Text: "the time at which a stored message expires, in milliseconds since the Unix epoch",
		},
		{
			Name: "expiration", Brokers: RabbitMQ, Scope: sendAnyQueue | SendTopic, Handling: Supported, Example: "60000",
			Text: "the time to live of a stored message, in milliseconds",
		},
	},
	forEach(Rule{
		Brokers: AllBrokers, Scope: SendTopicStore, Handling: Warned, OffValue: "0", Example: "4000000000000",
		Text: "all messages of a stored topic expire after `store.max_age`",
	}, "expires", "expiration"),
	[]*Rule{
		{
			Name: "x-delay", Brokers: RabbitMQ, Scope: SendQueue | Nack, Handling: Supported, Example: "1000",
			Text: "delays the delivery, or the redelivery after a NACK, by this many milliseconds",
		},
		{Name: "AMQ_SCHEDULED_DELAY", Brokers: ActiveMQ | Artemis, AliasOf: "x-delay"},
		{
			Name: "AMQ_SCHEDULED_TIME", Brokers: Artemis, Scope: SendQueue, Handling: Supported, Example: "1900000000000",
			Text: "delays the delivery until this time, in milliseconds since the Unix epoch",
		},
		{Name: "_AMQ_SCHED_DELIVERY", Brokers: Artemis, AliasOf: "AMQ_SCHEDULED_TIME"},
	},
	forEach(Rule{
		Brokers: AllBrokers, Scope: SendBoundQueue, Handling: Refused, OffValue: "0", Example: "1000",
		Text: "messages to a bound queue cannot be delayed (see `destinations.bindings`)",
	}, "x-delay", "AMQ_SCHEDULED_TIME"),
	forEach(Rule{
		Brokers: AllBrokers, Scope: Send &^ sendAnyQueue, Handling: Refused, OffValue: "0", Example: "1000",
		Text: "delayed delivery works only on `/queue` destinations",
	}, "x-delay", "AMQ_SCHEDULED_TIME"),
	[]*Rule{
		{
			Name: "AMQ_SCHEDULED_PERIOD", Brokers: ActiveMQ, Scope: SendQueue, Handling: Supported, Example: "1000",
			Text: "the time between two deliveries in milliseconds, and also before the first one if there is no delay",
		},
		{
			Name: "AMQ_SCHEDULED_PERIOD", Brokers: ActiveMQ, Scope: Send &^ SendQueue, Handling: Warned, OffValue: "0", Example: "1000",
			Text: "the message is delivered once and without a delay; schedules work only on ordinary queues",
		},
		{
			Name: "AMQ_SCHEDULED_REPEAT", Brokers: ActiveMQ, Scope: SendQueue, Handling: Supported, Example: "5",
			Text: "the number of further deliveries, up to 100; it needs a period or a delay",
		},
		{
			Name: "AMQ_SCHEDULED_REPEAT", Brokers: ActiveMQ, Scope: Send &^ SendQueue, Handling: Refused, OffValue: "0", Example: "5",
			Text: "only a message to an ordinary queue can be repeated; send it to such a queue, or send it again",
		},
		{
			Name: "AMQ_SCHEDULED_CRON", Brokers: ActiveMQ, Scope: Send, Handling: Refused, OffValue: "0", Example: "0 * * * *",
			Text: "send each message from your own scheduler, or use `AMQ_SCHEDULED_PERIOD` with `AMQ_SCHEDULED_REPEAT`",
		},
		{Name: "x-dedup-id", Scope: sendAnyQueue, Handling: Supported, Example: "7", Text: "discards later messages with the same ID"},
		{Name: "_AMQ_DUPL_ID", Brokers: Artemis, AliasOf: "x-dedup-id"},
		{
			Name: "x-dedup-id", Scope: Send &^ sendAnyQueue, Handling: Warned, Example: "7",
			Text: "deduplication works only on `/queue` destinations",
		},
	},
)
