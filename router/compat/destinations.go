package compat

var destinationTypeRules = forEach(Rule{
	Brokers: Artemis, Scope: Subscribe, Handling: Refused, Example: "MULTICAST",
	Text: "use the prefix `/queue` or `/topic` to choose the destination type",
}, "subscription-type", "destination-type")

// UnknownPrefix applies to a destination such as /queues/orders, which is often a typo.
var UnknownPrefix = &Rule{
	Name: "unknown prefix", Brokers: ActiveMQ | Artemis, Scope: Send, Handling: Warned, Example: "/shop/orders",
	Condition: "a connection first sends to a name that has a slash but no known prefix",
	Text:      "`destinations.default_pattern` decides the type of this destination; start it with `/queue` or `/topic` instead",
}

// Destinations lists the rows for destination forms and special names.
var Destinations = []*Rule{UnknownPrefix}
