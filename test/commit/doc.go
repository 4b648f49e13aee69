// Package commit tests that a transaction is either refused without any effect or applied completely and exactly once,
// even if its queues are full or its messages are at a size limit. The tests use only STOMP, the admin API and a native
// NATS client. Tests that kill the server during a COMMIT are in test/soak and test/cluster.
package commit
