package compat

import "slices"

const (
	usesSessionQueue = SubscribeSessionQueue | SendSessionQueue
	// aSessionQueue starts the advice about a session queue. It names the setting, because the author of a client may
	// not know that the queue is a session queue.
	aSessionQueue = "a session queue (see `queues.sessions`) "
)

// ManySessionNames suggests session queues for the queues of Spring's user destinations.
var ManySessionNames = &Rule{
	Name: "/queue/<name>-user<id>", Scope: createsQueue, Handling: Warned, Example: "/queue/replies-user4kq0z1xw",
	Condition: "clients have used 50 such names on the node, or half of the queues that the user may create, and they are not session queues",
	Text: "if these queues are needed only while their session lasts, as with Spring's user destinations, add a pattern such as " +
		"`*-user*` to `queues.sessions`; new queues then cost far less and do not count towards `limits.queues`",
}

// DurableSessionQueue applies to a subscriber that expects its queue to remain.
var DurableSessionQueue = &Rule{
	Name: "durable", Brokers: RabbitMQ, Scope: SubscribeSessionQueue, Handling: Refused, Example: "true",
	Condition: "`durable` or `persistent` is `true`, and the frame has no `auto-delete`, `exclusive` or `x-expires`",
	Text:      aSessionQueue + "is emptied 30 s after its subscriber has gone, so use an ordinary queue to keep the messages",
}

// sessionQueueRules holds the rows in which session queues differ from ordinary queues.
var sessionQueueRules = slices.Concat(
	[]*Rule{
		{
			Name: "selector", Brokers: ActiveMQ | Artemis, Scope: SubscribeSessionQueue, Handling: Refused, Example: "a = 1",
			Text: aSessionQueue + "delivers every message to its only subscriber, so use one queue for each kind of message",
		},
		{
			Name: "x-priority", Brokers: RabbitMQ, Scope: SubscribeSessionQueue, Handling: Refused, Example: "5",
			Text: aSessionQueue + "has only one subscriber, so use an ordinary queue for consumers with priorities",
		},
		{
			Name: "x-max-priority", Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Refused, Example: "10",
			Text: aSessionQueue + "delivers messages in the order of their arrival, so use an ordinary queue for priorities",
		},
		{
			Name: "JMSXGroupID", Brokers: ActiveMQ | Artemis, Scope: SendSessionQueue, Handling: Refused, Example: "g",
			Text: aSessionQueue + "has no message groups; its only subscriber receives all messages in order, so remove the header",
		},
	},
	forEach(Rule{
		Brokers: AllBrokers, Scope: SendSessionQueue, Handling: Refused, OffValue: "0", Example: "1000",
		Text: aSessionQueue + "cannot delay messages, so use an ordinary queue",
	}, "x-delay", "AMQ_SCHEDULED_TIME"),
	[]*Rule{
		{
			Name: "activemq.exclusive", Brokers: ActiveMQ, Scope: SubscribeSessionQueue, Handling: Implied, Example: "true",
			Text: "a session queue has only one subscriber; a second one gets an ERROR instead of waiting to take over",
		},
		{
			Name: "exclusive", Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Implied, Example: "true",
			Text: "a session queue has only one subscriber, but every client with permission can send to it",
		},
		{
			Name: "auto-delete", Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Implied, Example: "true",
			Text: "a session queue is emptied 30 s after its subscriber has gone",
		},
	},
	[]*Rule{DurableSessionQueue},
	forEach(Rule{
		Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Warned, Example: "10000",
		Text: aSessionQueue + "has no expiry time of its own; it is emptied 30 s after its subscriber has gone",
	}, "x-expires"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Warned, Example: "60000",
		Text: aSessionQueue + "has no TTL of its own, so use `expiration` on each SEND",
	}, "x-message-ttl"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Warned, Example: "1",
		Text: aSessionQueue + "has the limits of `queues.session_max_length`, `queues.session_overflow` and `queues.session_max_bytes`",
	}, "x-max-length", "x-max-length-bytes", "x-overflow"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Refused, Example: "dead",
		Text: aSessionQueue + "discards the messages that an ordinary queue would dead-letter, so use an ordinary queue",
	}, "x-dead-letter-exchange", "x-dead-letter-routing-key"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: usesSessionQueue, Handling: Warned, OffValue: "classic", Example: "quorum",
		Text: aSessionQueue + "has no type, and the server's settings decide whether it is replicated",
	}, "x-queue-type"),
)
