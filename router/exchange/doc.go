// Package exchange implements RabbitMQ-style exchanges, which forward a message to other destinations based on its
// routing key. It only computes the destinations; the caller publishes the message. See docs/reference/destinations.md.
//
// Start with exchange.go. overlap.go compares destinations, for which it must follow exchanges too.
//
// This package is not a supported API and may change in any release.
package exchange
