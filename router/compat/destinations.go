package compat

var destinationTypeRules = forEach(Rule{
	Brokers: Artemis, Scope: Subscribe, Handling: Refused, Example: "MULTICAST",
	Text: "use the prefix `/queue` or `/topic` to choose the destination type",
}, "subscription-type", "destination-type")

// Destinations lists the rows for destination forms and special names.
var Destinations = []*Rule{}
