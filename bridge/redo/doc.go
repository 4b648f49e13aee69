// Package redo makes operations atomic that span several JetStream streams, or that combine publishes with acks.
// JetStream's own atomic batches cover only publishes to one stream. The package is used for a COMMIT that sends to
// several streams or combines SENDs with ACKs, for moving a message to its dead-letter queue, and for redriving it.
//
// It works like a redo log. [Log.Commit] takes a [Transaction] through these steps:
//
//  1. Check that it can succeed: the queues exist and have room, and no other transaction has consumed the messages it
//     acks (input.go).
//  2. Write the whole transaction as a redo record to the stream natstomp_redo (record.go). The PubAck of that write is
//     the commit point.
//  3. Apply it: send the acks, and store the messages in one atomic batch per stream (apply.go). Each batch includes a
//     marker with the record's ID, and JetStream rejects a second batch with the same marker.
//  4. A little later, delete the record, and after that the markers (recover.go).
//
// If a node fails after step 2, any node that finds the record repeats step 3, and the markers prevent duplicates. The
// exception is stored topics, whose live subscribers can receive a message twice.
//
// deadletter.go and redrive.go build transactions that move messages to and from dead-letter queues.
//
// This package is not a supported API and may change in any release.
package redo
