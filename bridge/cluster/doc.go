// Package cluster reports on the nodes of the embedded cluster, and removes nodes that are gone for good.
//
// Every node publishes a short report each second, and keeps the latest report of each other node. The state of the
// cluster is computed from those reports. It is therefore available at once, even without a quorum. The nodes also
// exchange the state of their replicas, in order to find replicas that differ.
//
// This package is not a supported API and may change in any release.
package cluster
