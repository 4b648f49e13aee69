package compat

// These rows concern NACK and dead-letter queues.
var (
	NackWithoutRedelivery = &Rule{
		Name: "NACK", Brokers: RabbitMQ, Scope: Nack, Handling: Warned, Example: "/topic/a",
		Condition: "the NACK asks for a redelivery, but the message is not from a queue or a durable subscription, " +
			"and `destinations.redeliver_topics` has not kept it",
		Text: "the message is not redelivered, so use a queue or a durable subscription",
	}
	NoSharedDeadLetterQueue = &Rule{
		Name: "/queue/" + ActiveMQDeadLetterQueue, Brokers: ActiveMQ, Scope: SubscribeQueue | SubscribeBrowser, Handling: Warned,
		Example:   "/queue/" + ActiveMQDeadLetterQueue,
		Condition: "no `dead_letter_queue` setting names this queue",
		Text:      "no dead letters arrive here unless you set `profile` to `activemq`, or `queues.dead_letter_queue` to `ActiveMQ.DLQ`",
	}
	sharedDeadLetterQueue = &Rule{
		Name: "/queue/" + ActiveMQDeadLetterQueue, Brokers: ActiveMQ, Scope: SubscribeQueue | SubscribeBrowser, Handling: Supported,
		Example: "/queue/" + ActiveMQDeadLetterQueue,
		Text:    "with the profile `activemq`, it receives the dead letters of all queues and durable subscriptions",
	}
)

// ActiveMQDeadLetterQueue is the name of the queue to which ActiveMQ moves all dead letters.
const ActiveMQDeadLetterQueue = "ActiveMQ.DLQ"
