package compat

// AnotherHost applies to a client that may expect its own virtual host.
var AnotherHost = &Rule{
	Name: "host", Brokers: RabbitMQ, Scope: Connect, Handling: Warned, Example: "staging",
	Condition: "the value is not in `destinations.hosts`, and is not refused; if that list is empty, only in the default profile, " +
		"for a value that differs from the first one that the node received, and is neither `/` nor `localhost` and has no dot or colon",
	Text: "the client is in the default host, and shares its destinations with other clients; " +
		"to keep it apart, add its virtual host to `destinations.hosts`, " +
		"but note that its queues and durable subscriptions stay in the default host with their messages",
}

// MalformedHeartbeat applies to a client that asks for heart-beats in vain.
var MalformedHeartbeat = &Rule{
	Name: "heart-beat", Scope: Connect, Handling: Warned, Example: "5000",
	Condition: "the value is malformed, and `headers.dialect` does not refuse it",
	Text:      "the connection has no heart-beats; send two whole numbers of milliseconds, such as `10000,10000`",
}

var connectionRules = []*Rule{
	{
		Name: "host", Brokers: RabbitMQ, Scope: Connect, Handling: Supported, Example: "/",
		Text: "selects a virtual host from `destinations.hosts`, or with `/` the default host",
	},
	AnotherHost,
	MalformedHeartbeat,
	{
		Name: "request-id", Brokers: ActiveMQ | Artemis, Scope: Connect, Handling: Supported, Example: "7",
		Text: "CONNECTED returns the value in `response-id`",
	},
}
