package compat

var connectionRules = []*Rule{
	{
		Name: "request-id", Brokers: ActiveMQ | Artemis, Scope: Connect, Handling: Supported, Example: "7",
		Text: "CONNECTED returns the value in `response-id`",
	},
}
