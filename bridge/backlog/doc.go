// Package backlog deletes the messages of durable subscriptions: those that are acked, and those that exceed
// store.max_bytes.
//
// The stream has limits retention. With interest retention, each replica would decide for itself whether a consumer
// needs a message, and a replica that learns of a consumer late would lose that consumer's messages.
//
// A [Trimmer] therefore works in rounds. A round lists the consumers (consumer.go), and purges each subject up to the
// lowest ack floor of the consumers that read it (sweep.go). Acked messages above an unacked one stay.
//
// JetStream can only make room by deleting the oldest messages of a stream, whoever needs them. The stream is therefore
// configured to reject messages instead, and is larger than store.max_bytes by a reserve (see [Configure]). The Trimmer
// makes room while the reserve takes the new messages:
//
//  1. It polls the size of the stream, more often as the stream fills up (trimmer.go).
//  2. When the stream is over its limit, it deletes the acked messages.
//  3. If that is not enough, it estimates the backlog of each owner. It treats the oldest messages of the largest
//     backlog as acked by that owner, and deletes those that no other owner needs (drop.go).
//
// If publishers are faster than these steps, the Trimmer slows down those that send the most (throttle.go).
//
// Each node runs its own Trimmer without coordination, because deleting a message twice has no effect.
//
// [Purge] discards the whole backlog of one subscription for an operator (purge.go).
//
// This package is not a supported API and may change in any release.
package backlog
