// Package bridge maps STOMP destinations to NATS. It publishes the messages of SEND frames, delivers messages to
// subscriptions, and creates and deletes the JetStream streams and consumers behind them.
//
// The package does not deal with client connections or permissions. Its caller receives deliveries through small
// interfaces such as [TopicReceiver] and [stream.Receiver]. No method waits for a client. Methods that may wait for
// NATS say so in their documentation.
//
// The files are organized by destination:
//
//	/topic           topic.go (SENDs that are not stored), package livetopic (subscriptions, x-group),
//	                 stored_topics*.go (topics that are also stored in a stream)
//	/topic-store     topic_stream*.go, durable.go (durable subscriptions, also on /topic)
//	/queue           queue.go (lookup, SUBSCRIBE), queue_config.go (stream and consumer settings), queue_create.go,
//	                 queue_recover.go (startup and shutdown), queue_delete.go (expiry and eviction),
//	                 queue_owner.go (limits.user_share); packages queuetable and queueusage;
//	                 session_queue.go and package sessionqueue (queues that share one stream)
//	bindings         binding.go
//	/command, /query package rpc, which also handles /reply
//
// send.go stores SENDs for all of these, and bridge.go has the life cycle and the counters. Package stream has the code
// that is common to all streams: publishing, pulling, acks, delays and outages. Package browse reads a queue without
// consuming it, package message converts between STOMP and NATS messages, and package broker owns the connections. See
// docs/architecture.md for an overview.
//
// This package is not a supported API and may change in any release.
package bridge
