package compat

import "slices"

const (
	// createsQueue is every frame that can create an ordinary queue.
	createsQueue = SubscribeQueue | SendQueue
	// usesOtherQueue is every other frame whose destination starts with /queue, except for those of session queues.
	usesOtherQueue = SubscribeBrowser | SubscribeBoundQueue | SubscribeVirtualTopic | SendBoundQueue
	usesAnyQueue   = createsQueue | usesOtherQueue
)

// The rows about queue arguments that depend on the queue, the client's permissions or other headers.
var (
	ArgumentDiffers = &Rule{
		Name: "any queue argument", Brokers: RabbitMQ, Scope: createsQueue | SubscribeVirtualTopic, Handling: Warned,
		Condition: "the queue exists with another value, or the server's settings override the value",
		Text: "the queue has another value, from its creation or from the server's settings; " +
			"`natstomp queues show` lists the values, and `natstomp queues set` changes them",
	}
	ArgumentKeepsMore = &Rule{
		Name: "any queue argument", Brokers: RabbitMQ, Handling: Refused,
		Scope:     createsQueue | usesSessionQueue | SubscribeDurable | SubscribeVirtualTopic | SubscribeBoundQueue | SendBoundQueue,
		Condition: "the queue's arguments, its bound stream or the server's settings would delete messages that the argument keeps",
		Text: "the queue would delete messages that this header keeps; " +
			"remove the header, or change the queue with `natstomp queues set`, in the server's settings or in its bound stream",
	}
	ArgumentNotPermitted = &Rule{
		Name: "any queue argument", Brokers: RabbitMQ, Scope: createsQueue | SubscribeDurable | SubscribeVirtualTopic, Handling: Warned,
		Condition: "the client lacks a permission that the argument needs",
		Text: "limits, expiry and priorities need permission to write to the queue, and also to read it if it is under `/queue/dlq/`; " +
			"a dead-letter target needs permission to read the queue and to write to the target; grant those, or use `queues.settings`",
	}
	DiscardedDeadLetters = &Rule{
		Name: "x-dead-letter-exchange", Brokers: RabbitMQ, Scope: createsQueue, Handling: Refused,
		Condition: "the frame also has a length limit that drops messages",
		Text:      "overflowing messages are not dead-lettered, so set `x-overflow` to `reject-publish`",
	}
	ExpiryTargetNotPermitted = &Rule{
		Name: "x-dead-letter-exchange", Brokers: RabbitMQ, Scope: createsQueue, Handling: Refused,
		Condition: "the frame also has a TTL or an expiry time, and the client may not use the target",
		Text: "expired messages would be deleted; a dead-letter target needs permission to read the queue and to write to the target, " +
			"and cannot be a session queue",
	}
	InvalidDeadLetterTarget = &Rule{
		Name: "x-dead-letter-exchange", Brokers: RabbitMQ, Scope: createsQueue | SubscribeDurable | SubscribeVirtualTopic, Handling: Refused,
		Condition: "the exchange and the routing key do not lead to exactly one other ordinary queue",
		Text: "dead letters must go to exactly one other ordinary queue; leave `x-dead-letter-exchange` empty and name the queue in " +
			"`x-dead-letter-routing-key`, or bind the exchange to one queue in `destinations.exchanges`",
	}
	TransientQueue = &Rule{
		Name: "durable", Brokers: RabbitMQ, Scope: createsQueue, Handling: Warned, Example: "false",
		Condition: "the value is `false`",
		Text:      "every queue is durable and can be shared; use `auto-delete` or `x-expires` to have it deleted, or `/temp-queue`",
	}
)

// maxPriorityOfNewQueue is a queue argument that the table lists with the other priorities.
var maxPriorityOfNewQueue = &Rule{
	Name: "x-max-priority", Brokers: RabbitMQ, Scope: SendQueue, Handling: Supported, Example: "10",
	Text: "makes a new queue deliver messages with a higher `priority` first; the value is the highest priority, up to 255",
}

var queueArgumentRules = slices.Concat(
	forEach(Rule{
		Brokers: RabbitMQ, Scope: createsQueue, Handling: Warned, Values: []string{"0"}, Example: "0",
		Text: "a queue always stores messages, so 0 is ignored; use a topic to reach only the current subscribers",
	}, "x-max-length", "x-max-length-bytes"),
	[]*Rule{
		{
			Name: "x-message-ttl", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, Example: "60000",
			Text: "makes each message of a new queue expire after this time; a queue with a dead-letter target moves it there",
		},
		{
			Name: "x-max-length", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, Example: "100",
			Text: "limits the number of messages in a new queue",
		},
		{
			Name: "x-max-length-bytes", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, Example: "1000000",
			Text: "limits the total size of the bodies in a new queue",
		},
		{
			Name: "x-overflow", Brokers: RabbitMQ, Scope: usesAnyQueue, Handling: Refused, Values: []string{"reject-publish-dlx"},
			Example: "reject-publish-dlx", Text: "overflowing messages are not dead-lettered, so use `reject-publish`",
		},
		{
			Name: "x-overflow", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, Example: "reject-publish",
			Text: "chooses whether a new queue drops its oldest messages at its length limit, or rejects new ones",
		},
		{
			Name: "x-expires", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, Example: "60000",
			Text: "deletes a new queue after this time without a consumer",
		},
		{
			Name: "auto-delete", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, OffValue: "false", Example: "true",
			Text: "deletes a new queue after its last consumer leaves",
		},
		{
			Name: "x-dead-letter-exchange", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, Example: "dlx",
			Text: "chooses the dead-letter queue of a new queue, together with the routing key",
		},
		{
			Name: "x-dead-letter-routing-key", Brokers: RabbitMQ, Scope: createsQueue, Handling: Supported, Example: "dead",
			Text: "names the dead-letter queue of a new queue if `x-dead-letter-exchange` is empty",
		},
		DiscardedDeadLetters, ExpiryTargetNotPermitted, InvalidDeadLetterTarget,
		ArgumentKeepsMore, ArgumentDiffers, ArgumentNotPermitted,
		{
			Name: "x-queue-type", Brokers: RabbitMQ, Scope: usesAnyQueue, Handling: Refused, Values: []string{"stream"}, Example: "stream",
			Text: "the consumers of a queue share its messages, so use `/topic-store/` to let each reader receive all of them",
		},
		{
			Name: "x-queue-type", Brokers: RabbitMQ, Scope: usesAnyQueue, Handling: Warned, OffValue: "classic", Example: "quorum",
			Text: "there is one type of queue, and the server's settings decide whether it is replicated",
		},
		{
			Name: "x-queue-name", Brokers: RabbitMQ, Scope: subscribeAnyQueue | SubscribeBrowser, Handling: Warned, Example: "q",
			Text: "the destination names the queue, as in RabbitMQ, so you can remove the header",
		},
		{
			Name: "exclusive", Brokers: RabbitMQ, Scope: usesAnyQueue, Handling: Refused, OffValue: "false", Example: "true",
			Text: "every client with permission can use the queue; for a private one, list it in `queues.sessions` or use " +
				"`/temp-queue`, and for one consumer at a time, use `x-single-active-consumer`",
		},
		{
			Name: "durable", Brokers: RabbitMQ, Scope: usesAnyQueue &^ Send, Handling: Implied, Example: "true",
			Text: "every queue is durable",
		},
		{
			Name: "persistent", Brokers: RabbitMQ, Scope: usesAnyQueue &^ Send, Handling: Implied, Example: "true",
			Text: "every queue is durable",
		},
		TransientQueue,
	},
	forEach(Rule{
		Brokers: RabbitMQ, Scope: usesOtherQueue, Handling: Warned, Example: "1",
		Text: "queue arguments do not apply to a browser, a bound queue or the queue of a virtual topic",
	}, "x-message-ttl", "x-max-length", "x-max-length-bytes", "x-overflow", "x-expires", "auto-delete"),
	forEach(Rule{
		Brokers: RabbitMQ, Scope: usesOtherQueue &^ SubscribeVirtualTopic, Handling: Warned, Example: "1",
		Text: "queue arguments do not apply to a browser or a bound queue",
	}, "x-dead-letter-exchange", "x-dead-letter-routing-key"),
)

// queueArguments holds the headers for IsQueueArgument.
var queueArguments = func() map[string]bool {
	names := map[string]bool{maxPriorityOfNewQueue.Name: true, TransientQueue.Name: true}
	for _, r := range queueArgumentRules {
		if r.Handling == Supported {
			names[r.Name] = true
		}
	}
	return names
}()

// IsQueueArgument reports whether header describes the queue that a SEND or SUBSCRIBE creates. It does not allocate.
func IsQueueArgument(header []byte) bool { return queueArguments[string(header)] }
