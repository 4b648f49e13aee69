// Package shares tests limits.user_share end to end: one user must not be able to use up the queues, the durable
// subscriptions, the connections or another resource that has a share.
package shares
