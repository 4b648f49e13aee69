// Package queue implements /queue destinations. Each queue is a JetStream work-queue stream with one consumer that all
// subscribers share. The package creates, limits, expires, deletes and lists queues. Package stream moves their
// messages, package dispatch adds selectors, groups and priorities, and package transaction moves dead letters.
//
// Start with manager.go. The other files are grouped as follows:
//
//   - Using a queue: create.go, subscribe.go (also browsing), wildcard.go and dead_letter.go (the choice of a target).
//   - Its configuration: settings.go (from the configuration file), arguments.go (from the client that creates it) and
//     overrides.go (from an operator, through edit.go). stream_config.go turns them into JetStream's settings.
//   - Limits: length.go (one queue), total.go (the size of all queues), table.go and owner.go (their number).
//   - Expiry and deletion: delete.go; usage.go and activity.go find out whether any node uses the queue.
//   - Startup and shutdown: new_limits.go and recover.go. Restarts of external NATS servers: memory_consumer.go.
//   - What operators see: monitor.go and the other monitor files, and watch.go (the events of messages).
//
// This package is not a supported API and may change in any release.
package queue
