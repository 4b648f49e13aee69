package broker

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/connector/config"
)

// verifiedServerVersions are the versions of nats-server whose files and internals natstomp has been tested with. A
// host application's go.mod can select another one. See docs/nats-server.md before you add a version.
var verifiedServerVersions = []string{"2.15.4"}

func (b *Broker) hasVerifiedServer() bool {
	return slices.Contains(verifiedServerVersions, b.serverVersion) && natsfields.Check() == nil
}

// hasKnownMinorVersion reports whether the server differs from a verified version at most in its patch number.
func (b *Broker) hasKnownMinorVersion() bool {
	prefix := strings.TrimRight(b.serverVersion, "0123456789")
	return slices.ContainsFunc(verifiedServerVersions, func(v string) bool { return strings.HasPrefix(v, prefix) })
}

// checkServerVersion warns about a server that is not verified. A cluster node refuses another minor version, with
// which it would be safe neither with the workarounds of package nodestore nor without them. It also refuses a server
// that lacks a private field, because it could not keep a damaged replica from leading.
func (b *Broker) checkServerVersion(isCluster bool) error {
	verified := strings.Join(verifiedServerVersions, " or ")
	mismatch := natsfields.Check()
	if isCluster && (mismatch != nil || !b.hasKnownMinorVersion()) {
		return errors.Join(fmt.Errorf("a cluster node cannot run with nats-server %s; select %s in go.mod", b.serverVersion, verified), mismatch)
	}
	if !b.hasVerifiedServer() {
		b.log.Warn("embedded NATS server version is not verified; natstomp may be much slower and need more memory",
			"version", b.serverVersion, "verified", verified, "missing_fields", mismatch)
	}
	return nil
}

// configureSync decides whether natstomp or the embedded server syncs the store, and sets the server's options
// accordingly. It returns true if natstomp must run its own fsync.Syncer.
func (b *Broker) configureSync(opts *server.Options) (useSyncer bool) {
	switch durability := b.cfg.Embedded.Durability; {
	case !b.hasVerifiedServer():
		// Make the server sync every write, even for durability "os", which normally syncs once a second. Without
		// SyncAlways, the server syncs neither the metadata of streams and consumers nor compacted block files. A power
		// cut could then lose far more than the last second of messages.
		opts.SyncAlways, opts.SyncInterval = durability != config.DurabilityMemory, time.Second
	case !fsync.SupportedOnThisOS:
		opts.SyncAlways, opts.SyncInterval = durability == config.DurabilityFsync, time.Second
	case b.Durability() != config.DurabilityMemory && fsync.RefusesSyncAttribute(filepath.Join(b.storeDir, dataformat.FileName)):
		b.log.Warn("cannot use chattr +S in the data directory; syncing every write separately, which is slower", "path", b.storeDir)
		opts.SyncAlways, opts.SyncInterval = true, time.Second
	default:
		opts.SyncAlways, opts.SyncInterval = false, compactionInterval
		return true
	}
	return false
}
