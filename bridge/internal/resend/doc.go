// Package resend sends items to NATS in order, and sends them again until NATS confirms them or their deadline passes.
// An item is anything that must arrive: a publish to a stream, a topic message with a receipt, or an ack.
//
// A [Sender] keeps the unconfirmed items in a queue. Normally it transmits each new item immediately, without waiting
// for earlier ones. After a temporary error or a missing response it holds back new items and retries only the oldest
// item, with backoff. Once that item is confirmed, the Sender transmits the others in order. After a reconnect it
// transmits all unconfirmed items again, because those in flight may have been lost with the old link.
//
// A Sender has no goroutine. One [Scheduler] per node drives the retries and deadlines of all Senders.
//
// Start with sender.go. scheduler.go has the Scheduler, and core_publisher.go uses a Sender for topic messages.
package resend
