// Package nodestore prepares the data directory of a node before its NATS server starts. It finds damaged files, keeps
// the name of a cluster node, and prevents a directory from being used both by a single node and by a cluster.
//
// Start with name.go, which names the node, and damage.go, which finds the damaged files. blocks.go checks message
// blocks, and file_list.go notices missing files. replica.go and consumers.go prepare the data of a cluster node,
// and stream_config.go that of a single node. copy.go turns the former into the latter, for a backup.
// leftovers.go removes what a crash has left of a creation or deletion, and unloaded.go finds what NATS cannot load.
// positions.go restores the position of a durable subscription, tombstones.go keeps a crash from deleting a message,
// and removals.go keeps it from bringing one back.
package nodestore
