// Package dispatch implements selectors, message groups, message priorities, and exclusive and prioritized consumers
// for queues.
//
// The subscriptions of a plain queue pull from the queue's JetStream consumer. Once one of them needs a feature of this
// package, they all get their messages from a dispatcher instead. The dispatcher pulls from the same JetStream
// consumer, keeps a window of waiting messages, and passes each message on with its ack subject. Acks, nacks and
// transactions still go straight to JetStream. Losing a dispatcher therefore loses no messages: JetStream redelivers
// its window after the ack wait.
//
// Start with node.go. The parts are:
//
//   - A [Node] knows which queues are dispatched, tells the other nodes, and competes with them for the lease that
//     allows one node to dispatch a queue (node.go).
//   - A [Link] connects one subscription to the dispatcher, which may run on another node (link.go).
//   - The dispatcher serves the links (dispatcher.go), fills its window from JetStream (window.go), and returns the
//     window when it is asked to or stops (flush.go).
//   - A new dispatcher looks for the messages that other clients may still hold (missing.go).
//   - The chooser decides which consumer gets which message (chooser.go), and keeps groups in order (groups.go). It is
//     a data structure without goroutines, clocks or NATS.
//
// # Switching
//
// The mode is not stored. A subscription turns it on when its options need a dispatcher, or when it receives a message
// that has a group. Nodes announce their dispatched queues to each other on _natstomp.dispatch.notice. Every
// subscription of the queue then cancels its pulls and opens a [Link]. The nodes that have subscriptions compete for a
// lease, and the winner runs the dispatcher.
//
// # Delivery
//
// The dispatcher pulls messages into its window, and reports progress for them so that JetStream does not redeliver
// them. Links send it their credit. The chooser, a data structure without goroutines or NATS, pairs messages with
// subscriptions. Each message is passed on with its JetStream ack subject, so acks, nacks, dead letters and
// transactions work as on a plain queue. Deliveries are numbered. A link that notices a gap joins again, and the
// dispatcher requeues the lost messages.
//
// # The window
//
// The window holds about 512 messages while all consumers are busy. It grows to queues.dispatch_window if a consumer is
// idle or the queue has priorities. If the window is full and a consumer is still idle, the dispatcher makes room. Of
// the messages that no consumer wants, it sets the older half aside (set_aside.go). It then pulls more messages.
//
// # Order
//
// The dispatcher does not see acks. Instead, each link periodically reports the messages that its client still holds. A
// stored message that is neither in the window nor held is missing, and later messages of its group wait for it. If
// JetStream's delivery numbers have a gap, some messages went to a previous dispatcher or a native client. The
// dispatcher then scans that part of the stream for missing messages. An exclusive queue is treated as one group.
//
// The scan also finds two kinds of message that no client holds. Each node remembers the messages that its clients have
// nacked with a delay, and reports them on request. A shared stream also keeps acked messages. The dispatcher
// recognizes those by counting: once it has seen as many unacked messages as JetStream reported at its start, the rest
// are acked. It stops waiting for any other missing message after twice the ack wait.
//
// # Single nodes
//
// Timers are the main cost of an idle queue, so a single node does with fewer. It takes no lease. A link without
// messages reports every 30 s instead of every 2 s, and a dispatcher without messages wakes up only when its pull
// expires. That pull is as short as elsewhere: it cannot be canceled, so moves and deletions have to wait for its end.
// If another node connects to the embedded server, the dispatchers restart and work as they do in a cluster.
//
// # Failure
//
// A dispatcher has no state that must survive it. After a crash, another node takes the lease when it expires, and
// JetStream redelivers the window after the ack wait. A dispatcher that could not report progress in time stops without
// nacking, because its messages may already belong to other clients.
//
// This package is not a supported API and may change in any release.
package dispatch
