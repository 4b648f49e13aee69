// Package operator implements the operations behind the admin API and the web UI: listing and closing connections,
// inspecting and managing queues, explaining the policy, and keeping a history of statistics. It combines the state of
// this node with that of the other nodes, which it queries over NATS. Package admin provides the HTTP layer.
//
// Start with operator.go, which has [Operator] and the requests between nodes. Most other files hold the operations on
// one kind of object, such as queues.go, durables.go and nodes.go. peek.go searches messages, and watch.go follows
// the events of a queue.
package operator
