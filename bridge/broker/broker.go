package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/connector/config"
)

// ErrNotReady is returned while NATS cannot be used.
var ErrNotReady = errors.New("NATS is not available")

// Options holds the settings of a Broker that are not in the nats section of the configuration.
type Options struct {
	// Logger receives warnings and errors of the server and of the connections. Required.
	Logger *slog.Logger
	// MaxPayload is the maximum size of a message in bytes, including headers. Required.
	MaxPayload int
	// MemoryLimit is memory_limit in bytes, or 0. It determines the size of block files.
	MemoryLimit int64
	// Cluster makes the embedded server part of a cluster, if it is enabled.
	Cluster config.Cluster
	// IsClientPortOptional keeps the embedded server's port for native clients closed, unless it has a login.
	IsClientPortOptional bool
	// RequiresLogin refuses an external server, and any port of the embedded server, that needs no login.
	RequiresLogin bool
	// AllowInsecure allows such a port on an address that other machines can reach, unless RequiresLogin is set.
	AllowInsecure bool
	// HasClientCA means that STOMP clients have certificates. A certificate alone is then no login for the embedded
	// server, whose authority might accept theirs.
	HasClientCA bool

	// serverVersion replaces server.VERSION in tests.
	serverVersion string
}

// Broker holds natstomp's connections to NATS, and the embedded server if there is one. It is safe for concurrent use.
type Broker struct {
	// DataConn carries publishes and their acknowledgements, and topic subscriptions.
	DataConn *Conn
	// ControlConn carries pull requests, queue deliveries and their acks.
	ControlConn *Conn
	// WildcardConn carries subscriptions whose subject starts with a wildcard. They can match a lot of traffic, which
	// must not slow down the other connections.
	WildcardConn *Conn
	// JS is the JetStream API on ControlConn.
	JS jetstream.JetStream
	// beforeAPIRequest is set by BeforeAPIRequests.
	beforeAPIRequest atomic.Pointer[func(subject string)]
	afterListStreams atomic.Pointer[func(context.Context, []*jetstream.StreamInfo)]
	// SystemConn is connected to the system account, which manages the cluster. It is nil unless IsCluster is true.
	SystemConn *nats.Conn
	// StoreGaps lists, by stream and in ascending order, the sequences just before which a power cut may have lost
	// messages. It is set at startup, and only after an unclean stop of a single node. See fsync.FindGaps.
	StoreGaps map[string][]uint64
	// DamagedFiles lists the damaged files that Start has found in the store directory, at most one for each stream,
	// durable subscription or Raft group.
	DamagedFiles []nodestore.Damage
	// UncheckedGroups lists the Raft groups of a cluster node that has started after a crash. Only a comparison with
	// the other nodes can show whether they lack a file. See RecordComparison.
	UncheckedGroups []string

	// unloadedStreams are the names of the damaged streams that must not be recreated. See CheckRecreatable.
	unloadedStreams []string

	cfg             Config
	log             *slog.Logger
	srv             *server.Server
	serverVersion   string
	stopStoreScans  func() // set together with srv
	serverLog       *serverLogAdapter
	restoreCount    atomic.Int32         // see BeginRestore
	hasClientPort   bool                 // the embedded server listens on nats.embedded.listen
	simulatedAddr   net.Addr             // replaces that port in tests; see package network
	expiriesAtStart map[string]time.Time // see embeddedExpiries
	storeDirLock    *dirLock
	storeDir        string
	dataFormat      atomic.Pointer[dataformat.State] // see DataFormat
	hadStoredData   bool                             // see HadStoredData
	disk            *diskMonitor                     // nil unless messages are stored in files
	isStoreInRAM    bool                             // the store directory is on a RAM file system such as tmpfs
	syncer          *fsync.Syncer                    // nil if natstomp does not sync the store itself
	ackLog          *ackLog                          // nil unless syncer has a journal
	replayedNotes   []fsync.Note                     // from the replay of the journal until replayAcks
	streamsToRepair map[string]time.Time             // the result of nodestore.PrepareAfterCrash
	removalsMu      sync.Mutex                       // keeps SaveRemovals from replacing a list with an older one
	watermarksMu    sync.Mutex
	watermarks      DeliveryWatermarks    // guarded by watermarksMu once Start has returned
	recordedStreams []string              // guarded by watermarksMu; the names passed to RecordStream
	cluster         *embeddedCluster      // nil unless the embedded server is part of a cluster
	replicaCount    atomic.Int32          // the replica count for new streams; 0 until ProbeJetStream has succeeded
	lastProbeErr    atomic.Pointer[error] // why ProbeJetStream has not succeeded yet; may be nil
	connClosed      chan error            // see reportClosed

	// These fields are only used in a cluster.
	diskFailed       context.Context // done when the server cannot go on without its disk; the cause says why
	failDisk         context.CancelCauseFunc
	raftJournal      raftJournal
	stopDiskWatchdog func()

	// These fields are only set for an external NATS server.
	external      *externalNATS
	connGroup     *connGroup
	requiresLogin bool
}

// Start starts the embedded server and connects to it, or creates the connections to an external NATS server. It fails
// if the store directory or the client port is in use, if a cluster node has a damaged file, if the embedded server is
// not ready within 30 seconds, or if the settings for an external server are invalid. An external server that is down
// is not an error: see ProbeJetStream.
func Start(ctx context.Context, cfg Config, o Options) (*Broker, error) {
	b := &Broker{
		cfg: cfg, log: o.Logger, serverVersion: cmp.Or(o.serverVersion, server.VERSION), connClosed: make(chan error, 1),
		DataConn: newConn(cfg.PublishTimeout), ControlConn: newConn(cfg.PublishTimeout), WildcardConn: newConn(cfg.PublishTimeout),
	}
	b.diskFailed, b.failDisk = context.WithCancelCause(context.Background())
	if cfg.External() {
		b.requiresLogin = o.RequiresLogin
		if err := b.startExternal(); err != nil {
			// A broker that failed to start has stored no data, so a shutdown error can be ignored.
			_, _ = b.shutdown(startTimeout)
			return nil, err
		}
		return b, nil
	}
	opts, err := b.prepareEmbedded(ctx, o)
	if err == nil {
		err = b.startEmbedded(ctx, opts, o)
	}
	if err == nil {
		err = b.connectEmbedded(opts)
	}
	if err == nil && !b.IsCluster() {
		err = b.checkLoaded(ctx, o.Cluster)
	}
	if err == nil {
		b.dropIncompleteBatches(ctx)
		b.repeatRemovals()
		err = b.replayAcks()
	}
	if err != nil {
		// A broker that failed to start has stored no data, so a shutdown error can be ignored.
		_, _ = b.shutdown(startTimeout)
		if b.storeDirLock != nil {
			err = errors.Join(err, b.storeDirLock.release())
		}
		return nil, err
	}
	return b, nil
}

// conns returns the connections, indexed by role.
func (b *Broker) conns() [numRoles]*Conn {
	return [...]*Conn{DataRole: b.DataConn, ControlRole: b.ControlConn, WildcardRole: b.WildcardConn}
}

// ConnsByRole returns the three connections. The keys are "data" for Broker.DataConn, "control" for Broker.ControlConn
// and "wide" for Broker.WildcardConn.
func (b *Broker) ConnsByRole() map[string]*Conn {
	return map[string]*Conn{DataRole.String(): b.DataConn, ControlRole.String(): b.ControlConn, WildcardRole.String(): b.WildcardConn}
}

// writeBufferSize is how many bytes a connection buffers before it writes to the embedded server. The buffer should
// hold all the SENDs that a client has in flight. With a smaller buffer, each stream gets only one or two messages at a
// time, which lowers throughput.
const writeBufferSize = 256 << 10

func (b *Broker) connectEmbedded(serverOpts *server.Options) error {
	// Reusing a reply subject for the next request is faster, but a second PubAck for the old request would then
	// complete the new request. A NATS config file can cause a second PubAck, by adding an account that has a stream of
	// the same name. A leader change in a cluster can also cause a second PubAck.
	b.DataConn.requests.canReuseReplySubjects = b.cfg.Embedded.ConfigFile == "" && !b.IsCluster()
	for r, c := range b.conns() {
		provider := &readAheadProvider{srv: b.srv, buffersWrites: Role(r) == ControlRole}
		opts := append(b.commonOptions(Role(r)), nats.InProcessServer(provider), nats.WriteBufferSize(writeBufferSize))
		nc, err := nats.Connect("", append(opts, loginOption(serverOpts, internalUser))...)
		if err == nil && b.hasVerifiedServer() {
			provider.bypassPipe(nc)
		}
		if err == nil && b.IsCluster() {
			c.barrier, err = newBarrier(nc, b.reachableNodeCount)
		}
		if err == nil {
			err = c.start(nc)
		}
		if err != nil {
			return fmt.Errorf("connecting to the embedded NATS server (%s connection): %w", Role(r), err)
		}
	}
	js, err := jetstream.New(b.ControlConn.Conn, jetstream.WithClientTrace(&jetstream.ClientTrace{RequestSent: b.AnnounceAPIRequest}))
	b.JS = newLockedJetStream(js, b.syncStream, func(stream string) {
		if b.syncer != nil {
			b.syncer.ForgetStream(stream)
		}
	})
	if !b.IsCluster() {
		b.JS = deletionRecorder{b.JS, b.storeDir}
	}
	if err != nil || !b.IsCluster() {
		return err
	}
	return b.connectCluster(serverOpts)
}

// internalInboxPrefix starts the inboxes of all connections, even if a NATS CLI context has another prefix. Stored
// messages arrive at these inboxes, and most NATS users may subscribe to the usual ones, "_INBOX.>". The second
// underscore keeps them from matching a topic such as "*.inbox.*".
const internalInboxPrefix = "_natstomp._inbox"

// NewPublicInbox returns a unique subject for the replies of other applications, which may lack the permission to
// publish to natstomp's internal subjects. It starts with the inbox prefix of the NATS CLI context, or with "_INBOX".
func (b *Broker) NewPublicInbox() string {
	inbox := nats.NewInbox()
	if b.IsExternal() && b.external.settings.InboxPrefix != "" {
		return b.external.settings.InboxPrefix + "." + strings.TrimPrefix(inbox, nats.InboxPrefix)
	}
	return inbox
}

// commonOptions returns the options that apply to every connection. The reconnect buffer of nats.go is disabled, so
// that a publish during an outage fails instead of being queued.
func (b *Broker) commonOptions(r Role) []nats.Option {
	return []nats.Option{
		nats.Name("natstomp-" + r.String()),
		nats.CustomInboxPrefix(internalInboxPrefix),
		nats.MaxReconnects(-1),
		nats.ReconnectBufSize(-1),
		nats.ClosedHandler(b.reportClosed),
		nats.ErrorHandler(func(_ *nats.Conn, sub *nats.Subscription, err error) {
			if b.connGroup != nil && isAuthError(err) {
				b.connGroup.recordFailure(r, err)
				return
			}
			if denials := b.conns()[r].denials; denials != nil && errors.Is(err, nats.ErrPermissionViolation) && !denials.recordDenial(err) {
				return
			}
			subject := ""
			if sub != nil {
				subject = sub.Subject
			}
			b.log.Error("NATS connection error", "role", r.String(), "subject", subject, "err", err)
		}),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err != nil {
				b.log.Warn("disconnected from NATS", "role", r.String(), "err", err)
			}
		}),
	}
}

// isAuthError reports whether err means that the server rejected the credentials.
func isAuthError(err error) bool {
	return errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) || errors.Is(err, nats.ErrAuthRevoked) ||
		errors.Is(err, nats.ErrAccountAuthExpired)
}

// CheckReady returns nil if all connections are up and ProbeJetStream has succeeded. Otherwise it returns an error that
// wraps ErrNotReady.
func (b *Broker) CheckReady() error {
	if err := b.checkConnected(); err != nil {
		return err
	}
	if !b.IsShared() || b.Replicas() > 0 {
		return nil
	}
	switch err := b.lastProbeErr.Load(); {
	case err != nil && b.IsCluster():
		return *err
	case err != nil && errors.Is(*err, ErrOpenNATS):
		return fmt.Errorf("%w: %w", ErrNotReady, *err)
	}
	return fmt.Errorf("%w: waiting for JetStream", ErrNotReady)
}

// checkConnected returns nil if all connections are up, and a cluster node reaches the majority of the nodes.
// Otherwise it returns an error that wraps ErrNotReady.
func (b *Broker) checkConnected() error {
	for _, nc := range b.conns() {
		if nc.IsConnected() {
			continue
		}
		if b.connGroup != nil {
			if connectErr := b.connGroup.lastError(); connectErr != nil {
				// Format the cause with %s instead of wrapping it. Otherwise callers could mistake a network error of
				// the NATS connection for an error of the STOMP client's connection.
				return fmt.Errorf("%w: %s is %s: %s", ErrNotReady, nc.Opts.Name, nc.Status(), connectErr.Error())
			}
		}
		return fmt.Errorf("%w: %s is %s", ErrNotReady, nc.Opts.Name, nc.Status())
	}
	return b.checkMajority()
}

// IsExternal reports whether the broker uses an external NATS server instead of the embedded server.
func (b *Broker) IsExternal() bool { return b.external != nil }

// Durability returns how safely a confirmed message is stored, for example "fsync". The value is announced to clients
// in the CONNECTED frame. In a cluster and for an external server it may be empty until ProbeJetStream has succeeded.
func (b *Broker) Durability() string {
	switch {
	case b.isStoreInRAM && !b.IsCluster():
		return config.DurabilityMemory
	case !b.IsShared():
		return b.cfg.Embedded.Durability
	case b.Replicas() == 0:
		return ""
	case b.IsCluster() && !b.isStoreInRAM:
		return config.DurabilityFsync + ";r=" + strconv.Itoa(b.Replicas())
	}
	return "nats;r=" + strconv.Itoa(b.Replicas())
}

// Storage returns the storage type for new streams.
func (b *Broker) Storage() jetstream.StorageType {
	if !b.IsExternal() && b.cfg.Embedded.Durability == config.DurabilityMemory {
		return jetstream.MemoryStorage
	}
	return jetstream.FileStorage
}

// ServerVersion returns the version of the NATS server, or "" while disconnected.
func (b *Broker) ServerVersion() string { return b.DataConn.ConnectedServerVersion() }

// ServerName returns the name of the NATS server, or "" while disconnected.
func (b *Broker) ServerName() string { return b.DataConn.ConnectedServerName() }

// ExternalURLs returns the comma-separated URLs of the external NATS servers without credentials. It returns "" for the
// embedded server.
func (b *Broker) ExternalURLs() string {
	if !b.IsExternal() {
		return ""
	}
	return strings.Join(b.external.redactedURLs(), ",")
}

// OnReconnect registers f to be called each time a connection to an external server is established. The first call may
// happen before OnReconnect returns. f runs on any goroutine and must not block.
func (b *Broker) OnReconnect(f func(Role)) {
	if b.connGroup != nil {
		b.connGroup.setOnConnect(f)
	}
}

// NativeClientAddress returns the host:port on which the embedded server accepts native NATS clients, or "" if that
// port is disabled.
func (b *Broker) NativeClientAddress() string {
	if b.simulatedAddr != nil {
		return b.simulatedAddr.String()
	}
	if !b.hasClientPort || b.srv.Addr() == nil {
		return ""
	}
	return b.srv.Addr().String()
}

// StoreDir returns the absolute path of the store directory, or "" for an external NATS server.
func (b *Broker) StoreDir() string { return b.storeDir }

// Stop closes the connections, stops the embedded server and saves the watermarks (the highest delivered sequence of
// each stream). The field watermarks.WasCleanShutdown records whether this is a clean stop. The caller must have
// stopped using the connections.
//
// Stop returns when the server is down, or after timeout. The server can take a long time to save its state if it has
// many durable subscriptions or a busy disk. After a timeout the server and the lock on its store remain until the
// process exits, and the stop is recorded as unclean.
func (b *Broker) Stop(timeout time.Duration, watermarks DeliveryWatermarks) error {
	isHealthy := !b.IsExternal() && b.checkFailure() == nil
	serverStopped, syncErr := b.shutdown(timeout)
	// Without a file list, the next start repeats an unfinished comparison.
	if isHealthy && serverStopped && syncErr == nil && (len(b.UncheckedGroups) == 0 || b.cluster.wasCompared.Load()) {
		if err := nodestore.SaveFileList(b.storeDir); err != nil {
			b.log.Warn("failed to list the files of the data directory; the next start cannot detect missing files", "err", err)
		}
	}
	switch {
	case b.IsExternal():
		return nil
	case b.IsCluster() && !serverStopped:
		b.log.Warn("timed out waiting for the embedded NATS server to stop")
		return nil
	case b.IsCluster():
		return b.storeDirLock.release()
	}
	b.watermarksMu.Lock()
	watermarks.MaxDeliveredSeqByStream = withStreams(watermarks.MaxDeliveredSeqByStream, b.recordedStreams)
	b.watermarksMu.Unlock()
	if syncErr != nil {
		b.log.Error("failed to sync the data directory; recent writes may not be on disk", "err", syncErr)
		watermarks.WasCleanShutdown = false
	}
	if !serverStopped {
		b.log.Warn("timed out waiting for the embedded NATS server to stop; more messages will be marked as redelivered after the next start")
		watermarks.WasCleanShutdown = false
		return writeWatermarks(b.storeDir, watermarks)
	}
	err := writeWatermarks(b.storeDir, watermarks)
	return errors.Join(err, b.storeDirLock.release())
}

// shutdown closes the connections and stops the embedded server. It reports whether the server stopped within the
// timeout. An error means that the store may not be completely on disk.
func (b *Broker) shutdown(timeout time.Duration) (serverStopped bool, syncErr error) {
	for _, c := range b.conns() {
		c.Close()
	}
	if b.stopDiskWatchdog != nil {
		defer b.stopDiskWatchdog()
	}
	if b.IsCluster() {
		b.stopGreetings()
		b.SystemConn.Close()
		b.cluster.barrierConn.Close()
	}
	if b.srv == nil {
		return true, nil
	}
	serverStopped = b.stopServer(timeout)
	if b.syncer != nil {
		syncErr = b.syncer.Stop()
	}
	if serverStopped && b.raftJournal.syncer != nil {
		syncErr = b.raftJournal.syncer.Stop()
	}
	return serverStopped, syncErr
}

// stopServer shuts the embedded server down and reports whether it stopped within the timeout.
func (b *Broker) stopServer(timeout time.Duration) bool {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if b.ackLog != nil {
			b.closeAckLog()
		}
		b.srv.Shutdown()
		b.srv.WaitForShutdown()
		b.stopStoreScans()
		if b.IsCluster() {
			b.cluster.lameDuckWG.Wait()
			b.cluster.hold.wg.Wait()
		}
	}()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-stopped:
		return true
	case <-timer.C:
		return false
	}
}

func absoluteStoreDir(dir string) (string, error) {
	path, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("nats.embedded.store_dir %q: %w", dir, err)
	}
	return path, nil
}
