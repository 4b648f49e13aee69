// Package memlimit limits the memory of the process, including that of its subscriptions.
//
// Start with guard.go. The [Guard] keeps the process below memory_limit. Near the limit it pauses publishers,
// and if that does not help, it asks the server to close the connections that hold the most queued data. budget.go
// reserves memory for large frames.
//
// subscriptions.go enforces limits.selector_bytes for each connection, and keeps the subscriptions of all connections
// within their part of memory_limit. overlap.go limits how many of a user's topic subscriptions can match the same
// message.
package memlimit
