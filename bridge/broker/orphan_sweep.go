package broker

import (
	"runtime"
	"strings"
)

// About 30 seconds after its start, a cluster node's server deletes the consumers that the cluster's metadata does not
// list. A restore creates the consumers of a stream first, and adds them to the metadata after its last message. A
// sweep in between deletes durable subscriptions, or their positions. See TestSweepDeletesRestoredConsumer in
// test/natsserver.

// BeginRestore protects the consumers of the streams that any node restores, until end is called. A migration needs no
// such call.
func (b *Broker) BeginRestore() (end func()) {
	b.restoreCount.Add(1)
	return func() { b.restoreCount.Add(-1) }
}

func (b *Broker) isRestoringStreams() bool {
	return b.restoreCount.Load() > 0 || b.DataFormat().IsMigrating
}

// stopSweepDuringRestore does not return if format is the warning before such a deletion and a restore is running.
//
// The server has no way to cancel its sweep. The sweep has a goroutine of its own and holds no lock, so it can end
// here. The server also skips it when the cluster has no leader, and real orphans then stay until the next start.
func (l *serverLogAdapter) stopSweepDuringRestore(format string) {
	if strings.HasPrefix(format, "Detected orphaned durable consumer") && l.isRestoring() {
		l.log.Debug("skipped the search for orphaned consumers, because streams are being restored")
		runtime.Goexit()
	}
}
