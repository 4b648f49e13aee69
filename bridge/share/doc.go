// Package share keeps one user from using up what all users depend on: the limits on queues and durable subscriptions,
// and the time of the goroutines that serve all clients.
//
// Start with owner.go, which implements limits.user_share. The user who causes a queue or a durable subscription to be
// created is its owner. The owner is recorded in the metadata of the JetStream stream or consumer, so all nodes see it,
// also after a restart. An empty string stands for no owner, to which no share applies. That is the case for the host
// application, for operators, and for clients whose names are not verified.
//
// scheduler.go limits the time that each user's selectors take, and turns.go lets owners take turns.
//
// This package is not a supported API and may change in any release.
package share
