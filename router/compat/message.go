package compat

import "slices"

// MessageHeaders lists the rows for the headers that other brokers add to a MESSAGE. Their scope is Message. The Text
// of a Supported row says when natstomp adds the header.
var MessageHeaders = slices.Concat(addedHeaders, absentHeaders, absentDeadLetterHeaders)

var addedHeaders = slices.Concat(
	added(AllBrokers, "on every MESSAGE", "destination"),
	added(AllBrokers, "on every MESSAGE; with `headers.jms`, it stays the same for the life of the message", "message-id"),
	added(AllBrokers, "on every MESSAGE; with `headers.jms`, only if the SEND had it", "content-length"),
	added(ActiveMQ|Artemis, "with `headers.jmsx_user_id`, as the name of the logged-in sender", "JMSXUserID"),
	added(AllBrokers, "if the SUBSCRIBE had an `id`", "subscription"),
	added(AllBrokers, "in the ack modes `client` and `client-individual`", "ack"),
	added(ActiveMQ|Artemis, "on every MESSAGE; it is the sender's value, or else the time of storage or arrival", "timestamp"),
	added(ActiveMQ|Artemis, "on a stored message that expires, and as 0 on other messages with the profile `activemq`", "expires"),
	added(ActiveMQ|Artemis, "as 4 with the profile `activemq`, unless the sender set a priority", "priority"),
	added(AllBrokers, "as `true` on a redelivery, and as `false` on other messages with the profile `rabbitmq`", "redelivered"),
	added(ActiveMQ, "as `end` on the empty MESSAGE that ends a browse", "browser"),
	added(ActiveMQ, "on a dead letter; with `headers.jms`, also after a virtual topic or a SEND to a list", "original-destination"),
	added(ActiveMQ, "on a dead letter, with the value of `x-dead-letter-reason`", "dlqDeliveryFailureCause"),
	added(ActiveMQ, "on a dead letter, with the `expires` that the message had, or 0", "originalExpiration"),
	added(RabbitMQ, "on a dead letter", "x-first-death-queue", "x-first-death-reason"),
	added(RabbitMQ, "on deliveries from queues and durable subscriptions; unlike on RabbitMQ, the first delivery counts as 1", "x-delivery-count"),
	added(RabbitMQ, "if the SUBSCRIBE had `x-stream-offset`; it equals `x-seq`, so the offsets of one topic can have gaps", "x-stream-offset"),
)

var absentHeaders = slices.Concat(
	absent(ActiveMQ|Artemis, "consumers receive only the sender's value; to give it a default, use `headers.message_defaults`", "persistent"),
	absent(Artemis, "turn on `headers.jmsx_user_id` and read `JMSXUserID`", "_AMQ_VALIDATED_USER"),
	absent(RabbitMQ, "as on RabbitMQ, consumers receive only the sender's value, which `headers.verify_user_id` verifies", "user-id"),
	absent(RabbitMQ, "as on RabbitMQ, consumers receive only the sender's value", "amqp-message-id"),
	absent(ActiveMQ|Artemis, "read `x-delivery-count`", "JMSXDeliveryCount"),
	absent(ActiveMQ, "let the consumer remember which values of `JMSXGroupID` it has seen", "JMSXGroupFirstForConsumer"),
	absent(Artemis, "consumers receive the group headers under the names that the sender used", "_AMQ_GROUP_ID", "_AMQ_GROUP_SEQUENCE"),
	absent(ActiveMQ, "a delayed message is not a separate job, so identify it by `x-seq`", "scheduledJobId"),
	absent(Artemis, "browse the queue and read `x-due`", "_AMQ_SCHED_DELIVERY"),
	absent(ActiveMQ, "read `timestamp`", "JMSActiveMQBrokerInTime", "JMSActiveMQBrokerOutTime"),
	absent(Artemis, "read `timestamp`", "ingress-timestamp", "_AMQ_INGRESS_TIMESTAMP"),
	absent(RabbitMQ, "read `timestamp`, which is in milliseconds unless the sender set it", "timestamp_in_ms"),
	absent(ActiveMQ, "let the sender add a header that names the transaction", "JMSXProducerTXID"),
	absent(ActiveMQ, "all nodes serve the same destinations, so a message has no path through brokers", "JMSActiveMQBrokerPath"),
	absent(RabbitMQ, "all nodes serve the same destinations, so a message has no path through brokers", "x-routed-by"),
	absent(ActiveMQ, "natstomp never converts a body", "transformation-error"),
	absent(Artemis, "read the prefix of `destination`", "destination-type"),
	absent(Artemis, "read `x-seq`, which stays the same on a redelivery", "amqMessageId"),
	absent(Artemis, "read `content-length`", "_AMQ_LARGE_SIZE"),
	absent(Artemis, "to skip a connection's own messages, subscribe with `no-local`", "__AMQ_CID"),
)

var absentDeadLetterHeaders = slices.Concat(
	absent(ActiveMQ, "read `persistent`, which a dead letter keeps", "originalDeliveryMode"),
	absent(Artemis, "read `originalExpiration`", "_AMQ_ACTUAL_EXPIRY"),
	absent(Artemis, "read `x-dead-letter-from`", "_AMQ_ORIG_ADDRESS", "_AMQ_ORIG_QUEUE", "_AMQ_ORIG_ROUTING_TYPE"),
	absent(Artemis, "let the sender add a header that identifies the message", "_AMQ_ORIG_MESSAGE_ID"),
	absent(RabbitMQ, "read `x-dead-letter-reason` and `x-dead-letter-from`", "x-death"),
	absent(RabbitMQ, "read `x-dead-letter-reason`", "x-last-death-reason"),
	absent(RabbitMQ, "read `x-dead-letter-from`", "x-first-death-exchange", "x-last-death-queue", "x-last-death-exchange"),
)

func added(brokers Brokers, when string, names ...string) []*Rule {
	return forEach(Rule{Brokers: brokers, Scope: Message, Handling: Supported, Text: when}, names...)
}

func absent(brokers Brokers, advice string, names ...string) []*Rule {
	return forEach(Rule{Brokers: brokers, Scope: Message, Handling: Absent, Text: advice}, names...)
}

// ForeignUserID refuses a SEND that claims to come from another user.
var ForeignUserID = &Rule{
	Name: "user-id", Brokers: RabbitMQ, Scope: Send, Handling: Refused, Example: "root",
	Condition: "clients must log in, `headers.verify_user_id` is on, and the value is not the sender's user name",
	Text:      "it must be the name of the logged-in user (see `headers.verify_user_id`)",
}

// senderIdentityRules are the SEND rows of the headers by which a broker vouches for the sender.
var senderIdentityRules = []*Rule{
	ForeignUserID,
	{
		Name: "user-id", Brokers: RabbitMQ, Scope: Send, Handling: Forwarded, Example: "ann",
		Text: "subscribers receive the header unchanged",
	},
	{
		Name: "JMSXUserID", Brokers: ActiveMQ | Artemis, Scope: Send, Handling: Warned, Example: "ann",
		Text: "subscribers do not receive your value; `headers.jmsx_user_id` gives them the verified name instead",
	},
	{Name: "_AMQ_VALIDATED_USER", Brokers: Artemis, AliasOf: "JMSXUserID"},
}
