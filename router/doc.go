// Package router maps a STOMP destination to a [Route], which consists of a messaging pattern, a channel and a NATS
// subject, and maps subjects back to destinations. It implements only the destination grammar. It opens no connections,
// checks no permissions and has no mutable state.
//
// A destination is a path. Its first segment selects the pattern. The remaining segments, joined with dots, form the
// channel:
//
//	/topic/a/b = /topic/a.b = /events/a/b  ->  Events, channel a.b, subject a.b
//	/queue/a/b                             ->  Queues, channel a.b, subject stomp.queue.a.b
//	/reply/r1                              ->  Reply, name r1, no subject
//
// A [Binding] changes the subject of a Route, but not its pattern or channel. In a virtual host, the channel starts
// with the token of that [Host].
//
// docs/reference/destinations.md describes the grammar for users. Every Router has three properties, which the tests
// check:
//
//   - Pattern and Channel, which determine the permissions, come from the same tokens as Subject. Two spellings of a
//     channel therefore always get the same authorization decision.
//   - Routes that differ in pattern or channel never share a subject, unless bindings assign them the same subject.
//   - A subject is safe to write to a NATS protocol line. It has at most 1,024 bytes (2,052 for a dead-letter queue)
//     and contains no spaces, control characters or empty tokens. It contains a wildcard only if Route.Wildcard is
//     true.
//
// Package connector parses the destination of each SEND and SUBSCRIBE. Package bridge uses the resulting Route, and
// calls [Router.DeliveryDestination] and [Router.IsReserved] for the messages of wildcard subscriptions.
//
// Start with router.go for the types, and parse.go for the grammar. subject.go converts subjects back to destinations.
//
// This package is not a supported API and may change in any release.
package router
