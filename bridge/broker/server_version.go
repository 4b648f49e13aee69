package broker

import (
	"cmp"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector/config"
)

// verifiedServerVersion is the minor version of nats-server that package fsync has been verified against. That package
// depends on the server's file layout and write order. A host application's go.mod can select another version.
//
// Before changing this constant, review the assumptions about nats-server in docs/architecture.md and run the power cut
// tests in test/powercut.
const verifiedServerVersion = "2.15"

// isVerifiedVersion reports whether a version such as "2.15.3" belongs to verifiedServerVersion.
func isVerifiedVersion(version string) bool {
	return strings.HasPrefix(version, verifiedServerVersion+".")
}

// configureSync decides whether natstomp or the embedded server syncs the store, and sets the server's options
// accordingly. It returns true if natstomp must run its own fsync.Syncer.
func (b *Broker) configureSync(opts *server.Options, o Options) (useSyncer bool) {
	durability := b.cfg.Embedded.Durability
	version := cmp.Or(o.serverVersion, server.VERSION)
	isVerified := isVerifiedVersion(version)
	if !isVerified {
		o.Logger.Warn("embedded NATS server version is not verified; syncing every write separately, which is slower",
			"version", version, "verified", verifiedServerVersion)
	}
	switch {
	case !isVerified:
		// Make the server sync every write, even for durability "os", which normally syncs once a second. Without
		// SyncAlways, the server syncs neither the metadata of streams and consumers nor compacted block files. A power
		// cut could then lose far more than the last second of messages.
		opts.SyncAlways, opts.SyncInterval = durability != config.DurabilityMemory, time.Second
	case !fsync.SupportedOnThisOS:
		opts.SyncAlways, opts.SyncInterval = durability == config.DurabilityFsync, time.Second
	case b.Durability() != config.DurabilityMemory && fsync.RefusesSyncAttribute(filepath.Join(b.storeDir, storeFormatFile)):
		o.Logger.Warn("cannot use chattr +S in the data directory; syncing every write separately, which is slower", "path", b.storeDir)
		opts.SyncAlways, opts.SyncInterval = true, time.Second
	default:
		opts.SyncAlways, opts.SyncInterval = false, compactionInterval
		return true
	}
	return false
}
