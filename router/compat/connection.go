package compat

// AnotherHost applies to a client that may expect its own virtual host.
var AnotherHost = &Rule{
	Name: "host", Brokers: RabbitMQ, Scope: Connect, Handling: Warned, Example: "staging",
	Condition: "the value is not in `destinations.hosts`; if that list is empty, only a value that differs from the first one " +
		"that the node received, where the profile `activemq` ignores all values, " +
		"and the default profile ignores `/`, `localhost` and values with a dot or a colon",
	Text: "the client is in the default host, and shares its destinations with other clients; " +
		"to keep it apart, add its virtual host to `destinations.hosts`",
}

var connectionRules = []*Rule{
	{
		Name: "host", Brokers: RabbitMQ, Scope: Connect, Handling: Supported, Example: "/",
		Text: "selects a virtual host from `destinations.hosts`, or with `/` the default host",
	},
	AnotherHost,
	{
		Name: "request-id", Brokers: ActiveMQ | Artemis, Scope: Connect, Handling: Supported, Example: "7",
		Text: "CONNECTED returns the value in `response-id`",
	},
}
