// Package broker connects natstomp to NATS. It either runs an embedded nats-server with JetStream or connects to an
// external server, and provides one connection for each [Role]. It also saves the delivery watermarks, which identify
// the messages that may have been delivered before a restart.
//
// The files are grouped as follows:
//
//   - Connections: conn.go, request.go, flush.go, reconnect_guard.go and permission_errors.go.
//   - The embedded server: embedded.go, server_version.go, jetstream_lock.go and readahead.go.
//   - Its store: group_commit.go, disk.go, incomplete_batch.go, watermarks.go and lock_unix.go.
//   - An external server: external.go, conn_group.go and jetstream_probe.go.
//
// This package is not a supported API and may change in any release.
package broker
