// Package stream publishes to and consumes from JetStream streams, and keeps doing so in order across NATS outages. It
// does not deal with destinations: packages queue and storedtopic decide which streams exist and how they are
// configured.
//
// A node has one [Client], which holds the shared state and owns the goroutines, and one [Stream] for each stream that
// it uses. Start with client.go and stream.go, or with subscription.go and requeue.go for a delivery. config.go has the
// settings that all streams share, and binding.go finds the streams and consumers of destinations.bindings.
//
// # Publishing
//
// A publisher reserves space in the stream's [PublishWindow] (window.go) and calls [Stream.Publish] with one message or
// an atomic batch (publish.go). The stream's resend.Sender transmits it and retries until the PubAck arrives
// (puback.go) or the publish timeout expires. Wherever a retry could store a message twice, the message carries an ID,
// so that JetStream drops the duplicate. [Client.NewCorePublisher] gives the same ordering to messages that are not
// stored.
//
// # Consuming
//
// A [Subscription] reads a queue or a durable subscription through a [Consumer] that it shares with other subscribers
// (subscription.go). An [OrderedReader] replays a stream through a private consumer without acks
// (ordered.go). Both run the same pull loop (pull.go), which chooses a kind of pull (pull_state.go) and requests only
// as much as the receiver has credit for (pull_budget.go). Readers of large backlogs take turns (bulk.go), and so do
// the subscriptions of one consumer (round_robin.go and rotation.go). One that is alone needs fewer pulls (linger.go).
//
// A Subscription to a dispatched queue gets its messages from package dispatch instead of pulling (dispatched.go). An
// operator can pause either kind (pause.go).
//
// Acks and nacks go through the Client (ack.go), which may hold back a queue's newest acks (held_ack.go and
// settle.go). It also keeps the due times of delayed messages and retries (postpone.go). When a Subscription stops, it
// cancels its pulls and requeues all unacked messages in stream order (requeue.go). A pull that cannot be canceled is
// watched until it ends (abandoned_pull.go).
//
// # Reading without a consumer
//
// A work queue allows no second consumer, so a [Browser] reads a queue by sequence number (browse.go and cursor.go).
// newest.go finds the newest messages in the same way.
//
// # Failures
//
// If a stream disappears, it is recreated and the loss is reported (stream.go). If a server may have forgotten its
// delivery counts, a [Watermark] makes sure that repeated deliveries are still flagged (watermark.go). A consumer in
// memory can forget its deliveries altogether (memory_consumer.go). Calls of the JetStream API are retried with
// [Client.Retry] (api.go).
//
// # Connections and links
//
// Publishes use the broker's data connection. Pulls, acks and API calls use its control connection. A link is the
// period from one connect to the next disconnect of such a connection, and its number is called the generation.
// Anything in flight when a link breaks may be lost.
//
// This package is not a supported API and may change in any release.
package stream
