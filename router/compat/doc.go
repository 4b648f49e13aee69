// Package compat holds a table of the headers and destination forms used by clients of ActiveMQ Classic, ActiveMQ
// Artemis and RabbitMQ. The table says what natstomp does with each. The table also has natstomp's own headers where
// they depend on the kind of destination. It drives the parser, the compatibility warnings and
// docs/reference/compatibility.md.
//
// Choose the Handling of a new row in this order:
//
//  1. If natstomp can do what the header or destination means, it is Supported.
//  2. If ignoring it cannot lose, misroute or expose a message, it is Warned.
//  3. Otherwise it is Refused.
//
// The table never changes at run time, so all functions are safe for concurrent use.
//
// Start with compat.go, which defines a row. Each of the other files holds the rows of one subject.
//
// This package is not a supported API and may change in any release.
package compat
