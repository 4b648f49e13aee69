// Package durable lets operators list, inspect, purge and delete durable subscriptions. The queues of virtual topics
// are durable subscriptions too. Package bridge creates the subscriptions and attaches clients to them.
//
// Each subscription is a JetStream consumer whose metadata holds its name and owner (consumer.go). JetStream reports
// the size of the backlog, but not its age. The age comes from the first stored message after the consumer's ack floor
// (list.go).
//
// This package is not a supported API and may change in any release.
package durable
