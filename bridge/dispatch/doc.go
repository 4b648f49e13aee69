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
//   - A new dispatcher looks for the messages that other clients may still hold (missing.go, postponed.go).
//   - The chooser decides which consumer gets which message (chooser.go), and keeps groups in order (groups.go). It is
//     a data structure without goroutines, clocks or NATS.
//
// This package is not a supported API and may change in any release.
package dispatch
