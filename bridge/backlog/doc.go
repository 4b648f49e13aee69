// Package backlog keeps the stream of durable topics within store.max_bytes, at the expense of the users who fill it.
//
// A subscription's backlog is the stored messages that it has not acked. JetStream can only make room by deleting the
// oldest messages of a stream, whoever needs them. The stream is therefore configured never to delete a message, and
// is larger than store.max_bytes by a reserve (see [Configure]). A [Trimmer] makes room while the reserve takes the new
// messages:
//
//  1. It polls the size of the stream, more often as the stream fills up (trimmer.go).
//  2. JetStream reports a backlog only in messages, not in bytes. Once the stream is half full, the Trimmer reads the
//     headers of the stored messages and records their sizes in a ledger (ledger.go).
//  3. When the stream is over its limit, the Trimmer repeatedly selects the oldest messages of the owner with the
//     largest backlog, until they make enough room (plan.go).
//  4. It deletes the selected messages that no other subscription needs (drop.go). It acks the rest on behalf of the
//     owner's subscriptions, so that the messages stay for the others (advance.go).
//
// If publishers are faster than these steps, the Trimmer slows down those that send the most (throttle.go).
//
// [Purge] uses the acks of step 4 to discard the whole backlog of one subscription for an operator (purge.go).
//
// Each node runs its own Trimmer without coordination. Nodes that see the same state select the same messages, and
// dropping a message twice has no effect.
//
// This package is not a supported API and may change in any release.
package backlog
