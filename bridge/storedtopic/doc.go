// Package storedtopic stores topics in JetStream streams, and serves the subscriptions that read those streams: replays
// and durable subscriptions. The queues of virtual topics are durable subscriptions too.
//
// There are three streams (stream.go). STORE holds /topic-store. TOPICS holds the topics of destinations.stored_topics,
// and DURABLE_TOPICS holds any other topic while it has durable subscriptions. The last two capture the topics'
// ordinary subjects, so they also store the messages of native publishers, and live subscriptions (package topic) work
// as on any other topic.
//
// Start with manager.go. The other files are grouped as follows:
//
//   - Which topics are stored: subjects.go changes the subjects of the streams, and subject_index.go is each node's
//     copy.
//   - Replays: replay.go.
//   - Durable subscriptions: durable.go creates and deletes them, durable_id.go names them, durable_stream.go finds
//     their stream, and durable_limit.go counts them. Each is a JetStream consumer whose metadata holds its name and
//     owner (durable_consumer.go). requeue.go requeues their unacked messages at startup.
//   - What operators do with them: durable_admin.go, durable_list.go and durable_purge.go. durable_loss.go reports
//     the messages that they lose to retention and expiry.
//   - Deleting the messages that no subscription needs: trim.go and the other trim files. retention.go hands that job
//     from JetStream to the trimmer for STORE and TOPICS, and room.go admits SENDs to a nearly full stream.
//   - Finding the messages that a restarted external NATS server has skipped: checkpoint.go and skipped.go.
//
// This package is not a supported API and may change in any release.
package storedtopic
