// Package cluster lets a node work with the other natstomp nodes on the same NATS server or cluster.
//
// Start with group.go, in which the nodes discover each other and send requests to all nodes. lock.go and lease.go
// exclude other nodes, and stream_update.go changes a stream's configuration under a lock.
//
// The other files report on the nodes of the embedded cluster. Every node publishes a short report each second, and
// keeps the latest report of each other node (monitor.go). The state of the cluster is computed from those reports
// (status.go). It is therefore available at once, even without a quorum. links.go finds missing links and wrong clocks,
// and stopped.go the streams without a leader. The nodes also exchange the state of their replicas, in order to find
// replicas that differ (compare.go) or have lost messages in a crash (crash_check.go). rebalance.go moves replicas and
// leaders between the nodes while that makes progress (progress.go), and remove.go removes a node.
// slow_disk.go keeps a node with a slow disk from leading.
//
// This package is not a supported API and may change in any release.
package cluster
