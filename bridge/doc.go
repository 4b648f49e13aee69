// Package bridge maps STOMP destinations to NATS. A [Bridge] starts and stops the parts that serve each kind of
// destination, and passes each stored SEND to one of them. Start with bridge.go, and then send.go.
//
// The packages below this directory are the product's subjects, followed by the layers that they are built on:
//
//	queue         /queue: creating, limiting, expiring and listing queues
//	dispatch      selectors, groups and priorities on a queue
//	sessionqueue  queues that share one stream
//	topic         live /topic and /user messages
//	storedtopic   replays and durable subscriptions
//	rpc           /command, /query and reply addresses
//	transaction   COMMIT, dead letters and moves
//	backup        backup and restore
//	storecheck    the periodic check of the streams
//	cluster       the other nodes
//	stream        JetStream: publishing, pulling, acks and outages
//	broker        the NATS server and the connections to it
//	message       STOMP and NATS headers
//	share         each user's share of limits and of time
//	warning       warnings for operators
//
// No part knows the Bridge. Packages transaction, backup and storecheck are its clients instead.
//
// None of these packages deals with client connections or permissions. Callers receive deliveries through small
// interfaces such as [topic.Receiver] and [stream.Receiver]. No method waits for a client. Methods that may wait for
// NATS say so in their documentation. See docs/architecture.md for an overview.
//
// This package is not a supported API and may change in any release.
package bridge
