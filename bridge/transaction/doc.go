// Package transaction provides atomic operations that span several JetStream streams, or that combine publishes with
// acks. JetStream's own atomic batches cover only publishes to one stream. The package stores each COMMIT, and moves
// messages to their dead-letter queues or to other queues.
//
// Start with commit.go, where [Log.Commit] chooses between a batch and a redo record. The messages of a [Transaction]
// for one stream are called a part. A commit with a redo record takes these steps:
//
//  1. Make sure that the transaction can be applied. Build and validate the messages, and reserve room for them in
//     their queues (part.go). Check that no other transaction has consumed the messages that it acks (input.go,
//     claim.go). Check that there is room for its deduplication IDs (dedup_ids.go).
//  2. Write the whole transaction as a redo record to the stream natstomp_redo (record.go). The PubAck of that write is
//     the commit point.
//  3. Apply it: send the acks, and store each part followed by a marker with the record's ID (apply.go). A part is a
//     fast batch on a single node, and an atomic batch otherwise. The client need not wait for the disk sync of a fast
//     batch.
//  4. A little later, add the record's ID to the finished list (finished.go). Then delete the record, and after that
//     the markers (cleanup.go).
//
// On a single node, small transactions that arrive together take these steps as one (merge.go).
//
// If a node fails after step 2, any node that finds the record (recover.go) stores what is missing (resume.go). A part
// with a marker is finished. A fast batch without a marker may have stopped halfway, so recovery searches the stream
// for its last message. Where a marker is not enough, a progress note beside the record says how much of a part is
// stored. If recovery cannot rule out that a message was already stored and consumed, it flags the new copy as
// redelivered. After a power cut, even a part with a marker may have a gap (gap.go).
//
// A part can still fail in step 3, for example because a native publisher has filled the queue. The transaction then
// waits and is retried, and other transactions to that queue are rejected meanwhile (waiting.go).
//
// On external NATS, the consumer of a queue can forget its deliveries and acks. Steps 2 and 4 then take further
// precautions (memory_consumer.go).
//
// deadletter.go builds the transactions that move messages to dead-letter queues. mover.go builds the transactions for
// two operator actions: moving messages to another queue (move.go), and returning dead letters to their queues
// (redrive.go). It also moves the expired messages that no subscription reaches (expiry.go). skipped.go stores copies
// of the messages that external NATS has skipped.
//
// This package is not a supported API and may change in any release.
package transaction
