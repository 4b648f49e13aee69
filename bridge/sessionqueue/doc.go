// Package sessionqueue implements session queues, which are cheap enough to give one to every browser. The behavior is
// described in docs/reference/session-queues.md. Start with node.go.
//
// All session queues share one stream, in which each has a subject. The stream has no consumer. A queue has only one
// subscriber, so the subscriber's node can do a consumer's work in memory: it remembers how far it has delivered, and
// which messages are unacked or requeued (queue.go).
//
// JetStream republishes each stored message over core NATS, together with the sequence of the previous message on its
// subject. The node delivers such a copy directly if it is the next message and the subscriber has room. Otherwise it
// drops the copy and reads the stream later (deliver.go). An ack removes the message from the stream (ack.go), and
// a nack stores its delay there (retries.go).
//
// A queue has no goroutine. Work that waits for NATS is a task, and a few workers run the tasks of all queues in turn
// (task.go).
//
// A node asks the others before it accepts a subscriber (subscription.go). It also lists the stream's subjects
// periodically, to find messages whose copies were lost and to empty abandoned queues (sweep.go). The same list keeps
// each queue within its length limit (length.go), and bounds the number of queues (names.go).
//
// This package is not a supported API and may change in any release.
package sessionqueue
