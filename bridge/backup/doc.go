// Package backup writes the streams of a running server to one file, and restores them. It uses the snapshot and
// restore requests of JetStream, so it works in the same way on one node, on a cluster and on external NATS. Start with
// node.go.
//
// A backup is a ZIP file with snapshots, followed by a manifest (file.go). [Node.Create] takes these steps (create.go):
//
//  1. Save a snapshot of each stream, one after the other, while clients keep working.
//  2. Save what has changed meanwhile, in passes over all streams (moment.go, changes.go). From here on, the output
//     goes to a spool (spool.go).
//  3. Make all nodes hold back their changes (hold.go), and run a last pass. It also reads the positions of the durable
//     subscriptions (consumers.go), and finds the transactions that are committed but not applied.
//  4. Save the redo stream, send the spool, and add the state of each stream and the manifest.
//
// [Directory.Create] makes a backup from the data directory of a stopped node (offline.go).
//
// [Node.Restore] takes these steps (restore.go):
//
//  1. Store the file and check all of it. The file is not trusted, so the settings of streams are built from a list of
//     known fields (plan.go, stream_config.go).
//  2. Make sure that no messages would be overwritten (existing.go).
//  3. Make all nodes disconnect their clients and refuse new ones (pause.go).
//  4. Send each snapshot to JetStream (transfer.go), without the entries that step 1 has rejected (snapshot.go). The
//     redo stream comes last, because recovery applies its records as soon as it finds them.
//  5. Wait for the replicas. Then make all nodes read the streams again and accept clients.
//
// If step 4 or 5 fails, the restored streams are deleted again.
//
// The package also applies the steps of package dataformat, because both need snapshots. A restore converts the
// snapshots as it reads them. The streams of a server are rewritten (migrate_streams.go, rewrite*.go), by
// [Node.MigrateDirectory] on a single node and by a [Migrator] on shared NATS.
//
// This package is not a supported API and may change in any release.
package backup
