// Package broker connects natstomp to NATS. It either runs an embedded nats-server with JetStream or connects to an
// external server, and provides one connection for each [Role]. It also saves the delivery watermarks, which identify
// the messages that may have been delivered before a restart.
//
// Start with broker.go. The other files are grouped as follows:
//
//   - Connections: conn.go, request.go, fast_batch.go, flush.go, barrier.go, reconnect_guard.go, permission_errors.go
//     and pause.go.
//   - The JetStream API: api.go, stream_list.go, undelivered.go and buckets.go.
//   - The embedded server: embedded.go, server_version.go, jetstream_lock.go, readahead.go and inspect.go.
//   - Its store: group_commit.go, disk.go, disk_alarm.go, damage.go, health.go, incomplete_batch.go, watermarks.go,
//     store_scan.go, block_size.go, copy_store.go and lock_unix.go.
//   - A cluster of embedded servers: cluster.go, cluster_options.go, raft_journal.go, node_requests.go,
//     heartbeats.go, yield_leaders.go and fast_failover.go.
//   - Which nodes may join it: members.go, identity.go, admission.go and greeting.go.
//   - The replicas of a cluster node after a crash: cluster_hold.go, cluster_gaps.go and cluster_verdict.go.
//   - An external server: external.go, conn_group.go and jetstream_probe.go.
//
// This package is not a supported API and may change in any release.
package broker
