// Package fsync syncs the files of the embedded JetStream server to disk, using group commit. JetStream can sync by
// itself, but then it syncs every message and every ack separately. With this package JetStream only writes, and all
// publishers that wait for the same stream share one sync:
//
//	PubAck → Syncer.NotifyWhenSynced → fdatasync of the journal or of the changed blocks → RECEIPTs
//
// A [Syncer] also syncs all other changes once a second. JetStream does not otherwise sync the configuration of streams
// and consumers, so a power cut could remove them entirely. On Linux, inotify tells the Syncer which streams have
// changed, so that it does not have to look at the idle ones.
//
// Start with syncer.go and round.go, which manage the waiters. background.go and watch_linux.go find the changed
// streams, and stream.go and dir.go find the changed files. missing_files.go handles streams whose files are not found
// or were deleted. aio_linux.go syncs many files at once. rewrite_linux.go protects compacted blocks, and settings.go
// changed settings.
//
// journal.go lets the appends to many streams, and the acks in notes.go, share one disk write. checkpoint.go frees its
// files again. After a crash, journal_replay.go completes the blocks, and gaps.go examines them.
//
// A cluster node has no Syncer, because its Raft logs hold every confirmed change. A [LogSyncer] lets those logs share
// the journal (log_syncer.go and raft_log.go).
//
// The package depends on the file layout in nats-server's server/filestore.go, so package broker uses a Syncer only
// with a verified server version. The tests in test/powercut check how real file systems behave in a power cut.
package fsync
