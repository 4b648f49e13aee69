package compat

// AnotherHost applies to a client that may expect its own virtual host.
var AnotherHost = &Rule{
	Name: "host", Brokers: RabbitMQ, Scope: Connect, Handling: Warned, Example: "staging",
	Condition: "the value differs from the first `host` value that the node received",
	Text: "natstomp has no virtual hosts, so all clients share the same destinations; " +
		"to keep them apart, run separate installations, each with its own NATS account",
}

var connectionRules = []*Rule{
	AnotherHost,
	{
		Name: "request-id", Brokers: ActiveMQ | Artemis, Scope: Connect, Handling: Supported, Example: "7",
		Text: "CONNECTED returns the value in `response-id`",
	},
}
