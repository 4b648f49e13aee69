// Package shares tests limits.user_share end to end: one user must not be able to use up the queues, the dead-letter
// queues or the durable subscriptions that all users share.
package shares
