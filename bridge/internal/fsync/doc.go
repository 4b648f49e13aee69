// Package fsync puts on disk what the embedded JetStream has written (DESIGN section 4.3). JetStream can sync each write of its
// own, singly, acks too; here it only writes, and all who wait for a stream share one sync of what has changed in it:
//
//	PubAck → Syncer.Wait → fdatasync of the message blocks that changed → RECEIPTs
//
// Besides, a Syncer puts everything on disk that changed while nobody waited, each second: JetStream itself never syncs what a stream
// or a consumer is, and a power cut would take them whole.
//
// syncer.go has who waits, stream.go and dir.go what has changed, aio_linux.go the sync of many files at once, rewrite_linux.go the
// blocks that JetStream writes anew. A stream's files are laid out in nats-server's server/filestore.go.
// What file systems do with them in a power cut was tried: test/powercut.
package fsync
