// Package topic delivers the live messages of /topic and /user destinations over core NATS, which stores nothing.
// Package storedtopic adds replay and durable subscriptions.
//
// Start with hub.go. Subscribers of the same subject share one NATS subscription, whose messages fanout.go delivers to
// them. Each member of an x-group has its own NATS subscription (group.go). sender.go publishes, and pacer.go keeps
// publishers from outrunning the node. user.go carries the messages for one user or session.
//
// This package is not a supported API and may change in any release.
package topic
